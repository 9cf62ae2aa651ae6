//! A daemon's wall clock jumps. No decision depends on it: the lease and the probes use monotonic time, and
//! observations from before a jump are repeated.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::daemons::{DaemonCluster, MEMBER_NAMES};
use super::{epochs, leaders, other_members, prepare_cluster, wait_for_notice, wait_for_single_failover};
use fleet::inject::wall_clock::WallClock;

const HOUR_SECS: i64 = 3600;
const DETECT_TIMEOUT: Duration = Duration::from_secs(20);

/// Starts a cluster in which each daemon has its own wall clock with the given offset.
async fn with_clocks(offsets: [i64; 3]) -> Result<(DaemonCluster, [WallClock; 3])> {
    let mut cluster = prepare_cluster(&[]).await?;
    let clocks = [WallClock::new(offsets[0])?, WallClock::new(offsets[1])?, WallClock::new(offsets[2])?];
    for (member, clock) in clocks.iter().enumerate() {
        for (name, value) in clock.env()? {
            cluster.set_member_env(member, name, &value);
        }
        cluster.start_member(member, None)?;
    }
    Ok((cluster, clocks))
}

/// Waits until the daemon has detected the jump.
async fn wait_for_tilt(cluster: &mut DaemonCluster, member: usize) -> Result<()> {
    cluster.member(member).process.wait_log(DETECT_TIMEOUT, "the wall clock jumped").await?;
    wait_for_notice(cluster, "tilt: the loop or the clock jumped").await
}

/// Waits for the failover and checks that it was one run under one epoch.
async fn wait_for_failover_in_one_epoch(cluster: &mut DaemonCluster, leader: usize) -> Result<()> {
    wait_for_single_failover(cluster, leader).await?;
    let journal = cluster.check_journals_agree().await?;

    ensure!(epochs(&journal)?.len() == 1, "{:?}", epochs(&journal)?);
    Ok(())
}

/// Tests a jump of the leader's clock before an outage.
async fn jump_before_outage(offset: i64) -> Result<()> {
    let (mut cluster, clocks) = with_clocks([0; 3]).await?;
    let leader = cluster.wait_until_settled().await?;
    clocks[leader].set(offset)?;
    wait_for_notice(&cluster, &format!("{0} is no longer the leader: the clock of {0} is 1", MEMBER_NAMES[leader]))
        .await?;
    let next = cluster.wait_for_leader_among(&other_members(leader)).await?;
    let hand_over = cluster.command(next, &["hand-over", MEMBER_NAMES[leader]]).run(DETECT_TIMEOUT).await?;
    ensure!(
        hand_over.status.code() == Some(3) && hand_over.stderr.contains("those of the other members"),
        "{hand_over:?}"
    );
    cluster.lose_region().await?;
    wait_for_failover_in_one_epoch(&mut cluster, next).await
}

/// Tests a jump of the leader's clock during a run, while the DNS change propagates.
async fn jump_during_run(offset: i64) -> Result<()> {
    let (mut cluster, clocks) = with_clocks([0; 3]).await?;
    let leader = cluster.wait_until_settled().await?;
    cluster.regions.moto.set_delay("route53_insync", Duration::from_secs(3)).await?;
    cluster.lose_region().await?;
    cluster
        .wait_for_status(leader, "the run to have changed something", |status| {
            ensure!(status.run.as_ref().is_some_and(|run| run.past_no_return), "{:?}", status.run);
            Ok(())
        })
        .await?;
    clocks[leader].set(offset)?;
    wait_for_tilt(&mut cluster, leader).await?;
    wait_for_failover_in_one_epoch(&mut cluster, leader).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_clock_jumped_forward_hands_over() -> Result<()> {
    jump_before_outage(HOUR_SECS).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn leader_with_clock_jumped_back_hands_over() -> Result<()> {
    jump_before_outage(-HOUR_SECS).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn run_completes_once_despite_forward_clock_jump() -> Result<()> {
    jump_during_run(HOUR_SECS).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn run_completes_once_despite_backward_clock_jump() -> Result<()> {
    jump_during_run(-HOUR_SECS).await
}

/// One follower's clock is set forward and the other's back. Then one of them takes over.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn follower_with_jumped_clock_can_take_over() -> Result<()> {
    let (mut cluster, clocks) = with_clocks([0; 3]).await?;
    let old = cluster.wait_until_settled().await?;
    let followers = other_members(old);
    for (member, offset) in followers.iter().zip([HOUR_SECS, -HOUR_SECS]) {
        clocks[*member].set(offset)?;
        cluster.member(*member).process.wait_log(DETECT_TIMEOUT, "the wall clock jumped").await?;
    }
    ensure!(cluster.wait_for_leader().await? == old, "the lead is not counted by that clock");
    cluster.kill9(old);
    let new = cluster.wait_for_leader_among(&followers).await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, new).await?;
    let journal = cluster.check_journals_agree().await?;
    ensure!(leaders(&journal) == [MEMBER_NAMES[old], MEMBER_NAMES[new]], "{:?}", leaders(&journal));
    epochs(&journal).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn members_started_with_skewed_clocks_fail_over() -> Result<()> {
    let (mut cluster, _clocks) = with_clocks([HOUR_SECS, 0, -HOUR_SECS]).await?;
    let leader = cluster.wait_until_settled().await?;
    let since: Vec<_> = cluster.membership(leader).await?.members.iter().map(|member| member.since).collect();
    let skew = since.iter().max().zip(since.iter().min()).map(|(last, first)| last.since(*first));
    ensure!(skew > Some(Duration::from_secs(3600)), "their clocks are not apart: {since:?}");
    cluster.lose_region().await?;
    wait_for_failover_in_one_epoch(&mut cluster, leader).await
}

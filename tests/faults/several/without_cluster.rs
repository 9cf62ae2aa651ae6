//! etcd is gone in an outage, and a person fails over.

use anyhow::{Result, ensure};
use kernel::model::{Decision, Entry, HoldReason};

use super::{PATIENCE, epochs, is_done_once, is_told, see_the_outage, team};
use crate::fleet::eventually;
use crate::fleet::process::Finished;
use crate::fleet::proxy::Mode;
use crate::fleet::team::{NAMES, Team};

async fn by_hand(team: &Team, place: usize) -> Result<Finished> {
    let verb = ["failover", "regional-outage", "--yes", "--without-cluster", "--allow-data-loss", "5m"];
    team.verb(place, &verb).run(PATIENCE).await
}

/// A run has begun on the member that is given.
async fn begun(edits: &[crate::fleet::team::Edit]) -> Result<(Team, usize)> {
    let mut team = team(edits).await?;
    let place = team.leader().await?;
    (0..3).for_each(|node| team.etcd.kill9(node));
    for name in NAMES {
        is_told(&team, &format!("{name} cannot use the state store")).await?;
    }
    team.world.kill_primary();
    see_the_outage(&mut team, &[0, 1, 2]).await?;
    let plain = team.verb((place + 1) % 3, &["failover", "regional-outage", "--yes"]).run(PATIENCE).await?;
    ensure!(plain.stderr.contains("--without-cluster"), "{plain:?}");
    let done = by_hand(&team, place).await?;
    ensure!(done.status.success() && !done.stderr.contains("not told"), "{done:?}");
    let second = by_hand(&team, (place + 1) % 3).await?;
    ensure!(second.stderr.contains(&format!("{} leads without the cluster already", NAMES[place])), "{second:?}");
    Ok((team, place))
}

async fn is_known_to_all(team: &mut Team) -> Result<()> {
    let leader = team.leader().await?;
    team.status(leader, "the run to count", |status| {
        let decision = &status.scenarios[0].decision;
        ensure!(matches!(decision, Some(Decision::Hold(HoldReason::AlreadyRun { .. }))), "{decision:?}");
        Ok(())
    })
    .await?;
    for place in 0..3 {
        is_done_once(team, place).await?;
    }
    let journal = team.one_journal().await?;
    ensure!(journal.iter().filter(|record| matches!(record.entry, Entry::RunStarted { .. })).count() == 1);
    epochs(&journal).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_learns_of_the_run_and_does_not_repeat_it() -> Result<()> {
    let (mut team, place) = begun(&[]).await?;
    is_done_once(&mut team, place).await?;
    let journal = std::fs::read_to_string(format!("{}.apart", team.local(place).display()))?;
    let incident = journal.split('"').find(|word| word.starts_with("INC-")).unwrap_or_default();
    let early = team.verb(place, &["report", incident]).run(PATIENCE).await?;
    ensure!(early.stderr.contains("until etcd is back"), "{early:?}");
    (0..3).try_for_each(|node| team.etcd.launch_again(node))?;
    is_known_to_all(&mut team).await?;
    for verb in [["report", incident], ["replay", incident], ["audit", "verify"]] {
        let done = team.verb(place, &verb).run(PATIENCE).await?;
        ensure!(done.status.success(), "{verb:?}: {done:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_run_outlives_a_crash_and_goes_on_in_an_empty_cluster() -> Result<()> {
    let gate = (
        "[plans.failover.steps.promote]\n",
        "[plans.failover.steps.gate]\nwait = \"15s\"\n[plans.failover.steps.promote]\nafter = [\"gate\"]\n",
    );
    let (mut team, place) = begun(&[gate]).await?;
    team.kill9(place);
    for member in 0..3 {
        team.cut(member, Mode::Refuse).await?;
    }
    (0..3).try_for_each(|node| team.etcd.launch_again(node))?;
    team.etcd.healthy(0).await?;
    team.etcd.ctl(&["del", "--prefix", "/shop/"]).await?;
    team.life(place, None)?;
    eventually(PATIENCE, "the run to go on", async || {
        let again = by_hand(&team, place).await?;
        ensure!(
            again.stderr.contains("leads without the cluster") && again.stderr.contains("no new run was started"),
            "{again:?}"
        );
        Ok(())
    })
    .await?;
    for member in 0..3 {
        team.cut(member, Mode::Pass).await?;
    }
    is_known_to_all(&mut team).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn while_the_member_that_ran_it_is_away_the_others_pause_even_after_a_restart() -> Result<()> {
    let (mut team, place) = begun(&[]).await?;
    is_done_once(&mut team, place).await?;
    (0..3).for_each(|member| team.kill9(member));
    (0..3).try_for_each(|node| team.etcd.launch_again(node))?;
    super::others(place).into_iter().try_for_each(|other| team.life(other, None))?;
    is_told(&team, &format!("paused: {} led without the cluster", NAMES[place])).await?;
    let leader = team.leader().await?;
    see_the_outage(&mut team, &[leader]).await?;
    ensure!(team.member(leader).client.runs().await?.is_empty());
    team.life(place, None)?;
    is_done_once(&mut team, leader).await?;
    let leader = team.leader().await?;
    let resumed = team.verb(leader, &["resume"]).run(PATIENCE).await?;
    ensure!(resumed.stdout.contains("resumed"), "{resumed:?}");
    is_known_to_all(&mut team).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_alone_has_lost_etcd_sends_people_to_another() -> Result<()> {
    let mut team = team(&[]).await?;
    let place = (team.leader().await? + 1) % 3;
    team.cut(place, Mode::Refuse).await?;
    is_told(&team, "cannot use the state store").await?;
    let refused = by_hand(&team, place).await?;
    ensure!(refused.status.code() == Some(3) && refused.stderr.contains("can still use etcd"), "{refused:?}");
    Ok(())
}

//! Leadership when a member exits, freezes or is partitioned.

use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::Signal;

use super::daemons::{DaemonCluster, MEMBER_NAMES};
use super::{
    chat_subjects, epochs, leaders, prepare_cluster, start_cluster, wait_for_notice, wait_for_single_failover,
};
use fleet::inject::proxy::Mode;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn three_daemons_fail_over_once_and_keep_one_journal() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    let journal = cluster.check_journals_agree().await?;
    ensure!(leaders(&journal) == [MEMBER_NAMES[leader]], "{:?}", leaders(&journal));
    ensure!(epochs(&journal)?.len() == 1);
    // The followers replicate the run.
    for member in (0..3).filter(|member| *member != leader).collect::<Vec<_>>() {
        cluster
            .wait_for_status(member, "the run in the copy", |status| {
                ensure!(status.epoch.0 == 1, "epoch {}", status.epoch);
                Ok(())
            })
            .await?;
    }
    let start_notices = chat_subjects(&cluster)
        .iter()
        .filter(|subject| subject.contains("run ") && subject.contains("started"))
        .count();
    ensure!(start_notices == 1, "three daemons tell it once: {:#?}", chat_subjects(&cluster));
    Ok(())
}

/// Removes the leader with `remove_leader`, then checks that another member takes over and fails over.
async fn check_takeover(remove_leader: impl AsyncFnOnce(&mut DaemonCluster, usize) -> Result<()>) -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let old = cluster.wait_for_leader().await?;
    remove_leader(&mut cluster, old).await?;
    let followers: Vec<usize> = (0..3).filter(|member| *member != old).collect();
    let new = cluster.wait_for_leader_among(&followers).await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, new).await?;
    let journal = cluster.check_journals_agree().await?;
    ensure!(leaders(&journal) == [MEMBER_NAMES[old], MEMBER_NAMES[new]], "{:?}", leaders(&journal));
    epochs(&journal).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_leader_is_replaced() -> Result<()> {
    check_takeover(async |cluster, leader| {
        cluster.kill9(leader);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn leader_resigns_on_graceful_shutdown() -> Result<()> {
    check_takeover(async |cluster, leader| {
        ensure!(cluster.etcd.value("/shop/leader").await? == MEMBER_NAMES[leader]);
        cluster.member(leader).shut_down().await?;
        cluster.members[leader] = None;
        // Without a resignation, the lease would last for more than half of its TTL after the exit.
        let holder = cluster.etcd.value("/shop/leader").await?;
        ensure!(holder != MEMBER_NAMES[leader], "it still holds the lease");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn frozen_leader_is_replaced_and_steps_down_on_resume() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let old = cluster.wait_for_leader().await?;
    cluster.member(old).process.signal(Signal::STOP)?;
    let followers: Vec<usize> = (0..3).filter(|member| *member != old).collect();
    let new = cluster.wait_for_leader_among(&followers).await?;
    cluster.member(old).process.signal(Signal::CONT)?;
    ensure!(cluster.wait_for_leader().await? == new, "it does not take the lead back");
    wait_for_notice(&cluster, &format!("{} is no longer the leader", MEMBER_NAMES[old])).await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, new).await
}

/// Partitions the leader from etcd only, in the given mode, and checks the takeover.
async fn check_takeover_after_partition(mode: Mode) -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let old = cluster.wait_for_leader().await?;
    cluster.set_etcd_links(old, mode).await?;
    let followers: Vec<usize> = (0..3).filter(|member| *member != old).collect();
    let new = cluster.wait_for_leader_among(&followers).await?;
    // The old leader detects by itself that it may not act.
    cluster
        .wait_for_status(old, "it to have stepped down", |status| {
            let members = status.members.clone().unwrap();
            ensure!(members.term.is_none(), "{members:?}");
            Ok(())
        })
        .await?;
    wait_for_notice(&cluster, &format!("{} is no longer the leader", MEMBER_NAMES[old])).await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, new).await?;
    cluster.set_etcd_links(old, Mode::Pass).await?;
    // The old leader catches up after the partition heals.
    cluster
        .wait_for_status(old, "the run in its copy", |status| {
            ensure!(status.epoch.0 == 1, "epoch {}", status.epoch);
            Ok(())
        })
        .await?;
    ensure!(cluster.wait_for_leader().await? == new);
    let journal = cluster.check_journals_agree().await?;
    ensure!(leaders(&journal) == [MEMBER_NAMES[old], MEMBER_NAMES[new]], "{:?}", leaders(&journal));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn blackholed_leader_is_replaced() -> Result<()> {
    check_takeover_after_partition(Mode::Blackhole).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn leader_losing_store_responses_is_replaced() -> Result<()> {
    check_takeover_after_partition(Mode::DropResponses).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn leader_with_refused_connections_is_replaced() -> Result<()> {
    check_takeover_after_partition(Mode::Refuse).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn leader_with_trickling_responses_is_replaced() -> Result<()> {
    check_takeover_after_partition(Mode::Drip).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn leader_reaching_one_etcd_node_continues() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    for node in 0..2 {
        cluster.set_etcd_link(leader, node, Mode::Blackhole).await?;
    }
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    ensure!(leaders(&cluster.check_journals_agree().await?) == [MEMBER_NAMES[leader]]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn partitioned_follower_is_reported_and_changes_nothing() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    let follower = (leader + 1) % 3;
    cluster.set_etcd_links(follower, Mode::Refuse).await?;
    wait_for_notice(&cluster, &format!("{} cannot use the state store", MEMBER_NAMES[follower])).await?;
    cluster.lose_region().await?;
    wait_for_single_failover(&mut cluster, leader).await?;
    cluster.set_etcd_links(follower, Mode::Pass).await?;
    cluster
        .wait_for_status(follower, "it to reach the store", |status| {
            let members = status.members.clone().unwrap();
            ensure!(members.trouble.is_none() && members.members.len() == 3, "{members:?}");
            Ok(())
        })
        .await?;
    ensure!(leaders(&cluster.check_journals_agree().await?) == [MEMBER_NAMES[leader]]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn no_failover_without_peer_votes() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    for member in (0..3).filter(|member| *member != leader) {
        cluster.set_peer_link(member, Mode::Blackhole).await?;
    }
    cluster.lose_region().await?;
    wait_for_notice(&cluster, "cannot evaluate the condition").await?;
    let status = cluster.wait_for_status(leader, "the votes to be gone", |status| {
        ensure!(status.vantages.iter().filter(|vantage| vantage.silent).count() == 2, "{:?}", status.vantages);
        Ok(())
    });
    status.await?;
    ensure!(cluster.member(leader).client.runs().await?.is_empty());
    for member in (0..3).filter(|member| *member != leader) {
        cluster.set_peer_link(member, Mode::Pass).await?;
    }
    wait_for_single_failover(&mut cluster, leader).await
}

/// The leader cannot open any new connection or file. It continues while its open ones suffice, and hands over once it
/// has no verdicts. It is not killed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn leader_out_of_file_descriptors_does_not_block_failover() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let old = cluster.wait_for_leader().await?;
    let pid = rustix::process::Pid::from_raw(cluster.member(old).process.pid());
    let open = std::fs::read_dir(format!("/proc/{}/fd", cluster.member(old).process.pid()))?.count() as u64;
    let limit = rustix::process::Rlimit { current: Some(open.saturating_sub(1)), maximum: Some(open) };
    rustix::process::prlimit(pid, rustix::process::Resource::Nofile, limit)?;
    cluster.lose_region().await?;
    // Wait for the failover under any leader. The old one can no longer probe, but the others can.
    wait_for_single_failover(&mut cluster, (old + 1) % 3).await?;
    epochs(&cluster.check_journals_agree().await?).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn reload_during_run_changes_neither_leader_nor_run() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    cluster.regions.moto.set_delay("route53_insync", Duration::from_secs(3)).await?;
    cluster.lose_region().await?;
    cluster
        .wait_for_status(leader, "the run", |status| {
            ensure!(status.run.is_some());
            Ok(())
        })
        .await?;
    cluster.configure(&[("rto = \"5m\"", "rto = \"6m\"")])?;
    for member in 0..3 {
        cluster.member(member).process.signal(Signal::HUP)?;
    }
    wait_for_single_failover(&mut cluster, leader).await?;
    let journal = cluster.check_journals_agree().await?;
    ensure!(leaders(&journal) == [MEMBER_NAMES[leader]], "{:?}", leaders(&journal));
    ensure!(epochs(&journal)?.len() == 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn configuration_drift_is_reported() -> Result<()> {
    let mut cluster = prepare_cluster(&[]).await?;
    cluster.set_member_env(1, "FAILOVERD__POLICY__COOL_DOWN", "7m");
    (0..3).try_for_each(|member| cluster.start_member(member, None))?;
    cluster.wait_for_leader().await?;
    let drift_message = |local: &str, other: &str| format!("{other} has another configuration than {local} (policy)");
    let [a, b, c] = MEMBER_NAMES;
    for (member, expected) in [(0, vec![drift_message(a, b)]), (1, vec![drift_message(b, a), drift_message(b, c)])] {
        cluster
            .wait_for_status(member, "the difference to be told", |status| {
                let differences = status.members.clone().unwrap().differences;
                ensure!(differences == expected, "{differences:?}");
                Ok(())
            })
            .await?;
    }
    Ok(())
}

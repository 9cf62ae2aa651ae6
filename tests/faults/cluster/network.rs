//! Loss of individual packets between the daemons and the store. A proxy cannot simulate this, because TCP's reaction
//! is part of the fault.

use anyhow::{Context, Result, ensure};
use kernel::model::{JournalEntry, JournalRecord};

use super::daemons::{DaemonCluster, MEMBER_NAMES};
use super::{WAIT_TIMEOUT, epochs, leaders, other_members, start_regions, wait_for_notice, wait_for_single_failover};
use fleet::eventually;
use fleet::inject::netns::{Direction, NamespacedNetwork};
use fleet::servers::etcd::Etcd;

const BOTH_DIRECTIONS: &[Direction] = &[Direction::ToStore, Direction::FromStore];

/// Starts a cluster with each daemon in its own network. Returns it with the leader's index.
async fn start_in_separate_networks() -> Result<(DaemonCluster, usize)> {
    let (regions, etcd, netns) = tokio::try_join!(start_regions(), Etcd::start(3), NamespacedNetwork::start(3))?;
    let mut cluster = DaemonCluster::prepare(regions, etcd, Some(netns)).await?;
    let leader = cluster.start().await?;
    Ok((cluster, leader))
}

/// Waits until the journal shows the run as done by any member, and checks that nothing was done twice.
async fn wait_for_failover_by_any_member(cluster: &mut DaemonCluster) -> Result<Vec<JournalRecord>> {
    let is_run_end = |record: &JournalRecord| matches!(&record.entry, JournalEntry::RunEnded { .. });
    let member = eventually(WAIT_TIMEOUT, "the run to end", async || {
        let has_end = |member: &usize| cluster.records(*member).is_ok_and(|copy| copy.iter().any(is_run_end));
        (0..3).find(has_end).context("no copy says so")
    })
    .await?;
    wait_for_single_failover(cluster, member).await?;
    let journal = cluster.check_journals_agree().await?;
    let started = journal.iter().filter(|record| matches!(record.entry, JournalEntry::RunStarted { .. })).count();
    ensure!(started == 1, "{started} runs");
    epochs(&journal)?;
    Ok(journal)
}

/// Checks that the drop rule matched some packets.
async fn ensure_packets_dropped(cluster: &DaemonCluster) -> Result<()> {
    let lost = cluster.netns()?.dropped_packets().await?;
    ensure!(lost > 0, "no packet was lost");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn failover_completes_once_with_packet_loss_on_all_members() -> Result<()> {
    let (mut cluster, _) = start_in_separate_networks().await?;
    cluster.netns()?.set_packet_loss(25, BOTH_DIRECTIONS, &[0, 1, 2]).await?;
    cluster.lose_region().await?;
    wait_for_failover_by_any_member(&mut cluster).await?;
    ensure_packets_dropped(&cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn failover_completes_once_with_packet_loss_on_leader() -> Result<()> {
    let (mut cluster, leader) = start_in_separate_networks().await?;
    cluster.netns()?.set_packet_loss(30, BOTH_DIRECTIONS, &[leader]).await?;
    cluster.lose_region().await?;
    wait_for_failover_by_any_member(&mut cluster).await?;
    ensure_packets_dropped(&cluster).await
}

/// Drops all packets in one direction. Established connections report no error.
async fn check_one_way_partition(direction: Direction) -> Result<()> {
    let (mut cluster, old) = start_in_separate_networks().await?;
    cluster.netns()?.set_packet_loss(100, &[direction], &[old]).await?;
    let new = cluster.wait_for_leader_among(&other_members(old)).await?;
    cluster
        .wait_for_status(old, "it to have stepped down", |status| {
            let members = status.members.clone().context("it is one of several")?;
            ensure!(members.term.is_none(), "{members:?}");
            Ok(())
        })
        .await?;
    wait_for_notice(&cluster, &format!("{} is no longer the leader", MEMBER_NAMES[old])).await?;
    cluster.lose_region().await?;
    let journal = wait_for_failover_by_any_member(&mut cluster).await?;
    ensure!(leaders(&journal) == [MEMBER_NAMES[old], MEMBER_NAMES[new]], "{:?}", leaders(&journal));
    ensure_packets_dropped(&cluster).await?;
    cluster.netns()?.set_packet_loss(100, &[], &[]).await?;
    cluster
        .wait_for_status(old, "the run in its copy", |status| {
            ensure!(status.epoch.0 == 1, "epoch {}", status.epoch);
            Ok(())
        })
        .await?;
    ensure!(cluster.wait_for_leader().await? == new, "it does not take the lead back");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_dropped_outbound_packets_is_replaced() -> Result<()> {
    check_one_way_partition(Direction::ToStore).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn leader_with_dropped_inbound_packets_is_replaced() -> Result<()> {
    check_one_way_partition(Direction::FromStore).await
}

/// The leader keeps renewing its lease but can neither probe nor act.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn leader_reaching_only_the_store_hands_over() -> Result<()> {
    let (mut cluster, old) = start_in_separate_networks().await?;
    cluster.netns()?.close_gateways(old).await?;
    cluster.member(old).process.wait_log(WAIT_TIMEOUT, "is no longer the leader: all of its probes").await?;
    let new = cluster.wait_for_leader_among(&other_members(old)).await?;
    cluster.lose_region().await?;
    let journal = wait_for_failover_by_any_member(&mut cluster).await?;
    ensure!(leaders(&journal) == [MEMBER_NAMES[old], MEMBER_NAMES[new]], "{:?}", leaders(&journal));
    Ok(())
}

//! Loss of individual packets between the daemons and the store. A proxy cannot simulate this, because TCP's reaction
//! is part of the fault.

use anyhow::{Context, Result, ensure};
use kernel::model::{JournalEntry, JournalRecord};

use super::{WAIT_TIMEOUT, epochs, leaders, other_members, wait_for_notice};
use crate::fleet::daemon_cluster::{DaemonCluster, MEMBER_NAMES};
use crate::fleet::eventually;
use crate::fleet::inject::netns::Direction;
use crate::fleet::kube::Kube;

const BOTH_DIRECTIONS: &[Direction] = &[Direction::ToStore, Direction::FromStore];

/// Starts a cluster with each daemon in its own network. Returns it with the leader's index.
async fn start_in_separate_networks() -> Result<(DaemonCluster, usize)> {
    let mut cluster =
        DaemonCluster::prepare_namespaced(env!("CARGO_BIN_EXE_failoverd"), Kube::fake().await?, &[]).await?;
    (0..3).try_for_each(|member| cluster.start_member(member, None))?;
    let leader = cluster.wait_until_settled().await?;
    Ok((cluster, leader))
}

/// Waits until the journal shows the run as done by any member, and checks that nothing was done twice.
async fn wait_for_failover_by_any_member(cluster: &DaemonCluster) -> Result<Vec<JournalRecord>> {
    eventually(WAIT_TIMEOUT, "the run to be done", async || {
        let copies = (0..3).map(|member| cluster.records(member)).collect::<Result<Vec<_>>>()?;
        let is_run_end = |record: &&JournalRecord| matches!(&record.entry, JournalEntry::RunEnded { .. });
        copies.iter().flatten().find(is_run_end).map(drop).context("no copy says so")
    })
    .await?;
    let journal = cluster.check_journals_agree().await?;
    let ends: Vec<&JournalEntry> = journal
        .iter()
        .map(|record| &record.entry)
        .filter(|entry| matches!(entry, JournalEntry::RunEnded { .. }))
        .collect();
    ensure!(ends.len() == 1 && format!("{ends:?}").contains("Done"), "{ends:?}");
    let started = journal.iter().filter(|record| matches!(record.entry, JournalEntry::RunStarted { .. })).count();
    ensure!(started == 1, "{started} runs");
    eventually(WAIT_TIMEOUT, "the world to be as a failover leaves it", async || {
        let differences = cluster.world.differences().await?;
        ensure!(differences.is_empty(), "{differences:?}");
        Ok(())
    })
    .await?;
    let promoted = cluster.world.moto.calls_of("PromoteReadReplica").await?;
    let promoted = promoted.iter().filter(|call| call.executed).count();
    ensure!(promoted == 1, "promoted {promoted} times");
    // Each epoch may write its own marker to the DNS record, but only once.
    let routed = cluster.world.moto.calls_of("ChangeResourceRecordSets").await?;
    let routed = routed.iter().filter(|call| call.executed).count();
    let granted = epochs(&journal)?.len();
    ensure!((1..=granted.max(1)).contains(&routed), "the record was set {routed} times under {granted} epochs");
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
    cluster.world.kill_primary();
    wait_for_failover_by_any_member(&cluster).await?;
    ensure_packets_dropped(&cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn failover_completes_once_with_packet_loss_on_leader() -> Result<()> {
    let (mut cluster, leader) = start_in_separate_networks().await?;
    cluster.netns()?.set_packet_loss(30, BOTH_DIRECTIONS, &[leader]).await?;
    cluster.world.kill_primary();
    wait_for_failover_by_any_member(&cluster).await?;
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
    cluster.world.kill_primary();
    let journal = wait_for_failover_by_any_member(&cluster).await?;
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
    cluster.world.kill_primary();
    let journal = wait_for_failover_by_any_member(&cluster).await?;
    ensure!(leaders(&journal) == [MEMBER_NAMES[old], MEMBER_NAMES[new]], "{:?}", leaders(&journal));
    Ok(())
}

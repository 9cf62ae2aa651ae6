//! Checks the history of clients that write continuously to the target of the DNS record. No acknowledged write is lost
//! (the standby is synchronous), and clients never see two writable primaries.

use anyhow::{Result, ensure};
use rustix::process::Signal;

use super::{WAIT_TIMEOUT, epochs, start_cluster, wait_for_single_failover};
#[cfg(feature = "crash-points")]
use super::{leaders, start_with_crash_point};
use crate::fleet::daemon_cluster::DaemonCluster;
use crate::fleet::history::{Clients, Side};

/// Stops the clients and checks that no write was lost and that there was never more than one primary.
async fn check_history(cluster: &DaemonCluster, clients: Clients) -> Result<()> {
    clients.wait_for_writes(Side::Backup, 50, WAIT_TIMEOUT).await?;
    let history = clients.stop().await?;
    history.check_single_primary()?;
    let lost = history.lost_on(&cluster.world.backup.db).await?;
    ensure!(lost.is_empty(), "acknowledged, and lost: {lost:?}");
    epochs(&cluster.check_journals_agree().await?).map(drop)
}

#[cfg(feature = "crash-points")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_write_lost_if_leader_dies_between_promotion_and_routing() -> Result<()> {
    let mut cluster = start_with_crash_point("done:apply:promote").await?;
    let clients = Clients::start(&cluster.world).await?;
    clients.wait_for_writes(Side::Primary, 200, WAIT_TIMEOUT).await?;
    let initial_target = cluster.world.alias_target().await?;
    cluster.world.kill_primary();
    cluster.member(0).process.wait_exit(WAIT_TIMEOUT).await?;
    cluster.members[0] = None;
    ensure!(cluster.world.alias_target().await? == initial_target, "the record moved before the run got there");
    let new = cluster.wait_for_leader_among(&[1, 2]).await?;
    wait_for_single_failover(&mut cluster, new).await?;
    ensure!(leaders(&cluster.check_journals_agree().await?).last().is_some_and(|last| last != "a"));
    check_history(&cluster, clients).await
}

/// The old primary is only frozen, and resumes after the failover.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn no_write_lost_if_old_primary_resumes_after_failover() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let leader = cluster.wait_for_leader().await?;
    let clients = Clients::start(&cluster.world).await?;
    clients.wait_for_writes(Side::Primary, 200, WAIT_TIMEOUT).await?;
    cluster.world.primary.db.sigstop()?;
    cluster.world.primary.app.kill9();
    cluster.world.primary.cache.kill9();
    wait_for_single_failover(&mut cluster, leader).await?;
    clients.wait_for_writes(Side::Backup, 50, WAIT_TIMEOUT).await?;
    cluster.world.primary.db.sigcont()?;
    check_history(&cluster, clients).await
}

/// The leader is frozen during its successor's failover and resumes under load.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make faults"]
async fn no_write_lost_if_leader_freezes_during_outage() -> Result<()> {
    let mut cluster = start_cluster(&[]).await?;
    let old = cluster.wait_for_leader().await?;
    let clients = Clients::start(&cluster.world).await?;
    clients.wait_for_writes(Side::Primary, 200, WAIT_TIMEOUT).await?;
    cluster.member(old).process.signal(Signal::STOP)?;
    cluster.world.kill_primary();
    let followers: Vec<usize> = (0..3).filter(|member| *member != old).collect();
    let new = cluster.wait_for_leader_among(&followers).await?;
    wait_for_single_failover(&mut cluster, new).await?;
    cluster.member(old).process.signal(Signal::CONT)?;
    check_history(&cluster, clients).await
}

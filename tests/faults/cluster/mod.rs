//! Three daemons on a three-node etcd cluster protect a declared service, to which clients write all the time: one
//! leads, another can take over, and two never act at once.

mod certificates;
mod clocks;
mod daemons;
mod disks;
mod etcd_auth;
mod leadership;
mod network;
mod operators;
mod provisioning;
mod region;
mod standalone;
mod store;
mod takeover;
mod upgrade;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fleet::daemon::WAIT_TIMEOUT;
use fleet::eventually;
use fleet::servers::etcd::Etcd;
use fleet::two_way::Regions;
use fleet::two_way::pairs::RedisPair;
use fleet::two_way::regions::sees_outage;
use kernel::model::{Epoch, Health, IncidentId, JournalEntry, JournalRecord};
use kernel::report::view::StatusView;

use self::daemons::DaemonCluster;
use crate::fixture::Edit;

/// The scenario of the first failover.
const FAILOVER: &str = "shop@us-west-2";

/// Starts the service on Redis, the database that leaves most of the machine to the daemons.
async fn start_regions() -> Result<Regions> {
    Regions::start(Box::new(RedisPair::start_durable().await?), Vec::new()).await
}

async fn start_cluster(edits: &[Edit]) -> Result<DaemonCluster> {
    let mut cluster = prepare_cluster(edits).await?;
    cluster.start().await?;
    Ok(cluster)
}

/// Prepares a cluster without starting any daemon.
async fn prepare_cluster(edits: &[Edit]) -> Result<DaemonCluster> {
    let (regions, etcd) = tokio::try_join!(start_regions(), Etcd::start(3))?;
    let cluster = DaemonCluster::prepare(regions, etcd, None).await?;
    cluster.configure(edits)?;
    Ok(cluster)
}

/// Returns the open incident.
fn incident(status: &StatusView) -> Result<IncidentId> {
    status.scenarios.iter().find_map(|scenario| scenario.incident.clone()).context("no incident is open")
}

/// Waits until each of the given members sees that the primary is down. The application may be seen first, and a
/// command to fail over would then be checked like a planned move.
async fn wait_for_outage(cluster: &mut DaemonCluster, members: &[usize]) -> Result<()> {
    for member in members {
        cluster
            .wait_for_status(*member, "the outage to be seen", |status| {
                ensure!(sees_outage(status), "{:?}", status.scenarios);
                let primary = status.probes.iter().find(|probe| probe.name.as_str() == "shop-redis-us-east-1");
                ensure!(primary.is_some_and(|probe| probe.health == Health::Down), "{primary:?}");
                Ok(())
            })
            .await?;
    }
    Ok(())
}

/// Returns the indexes of the other members.
fn other_members(member: usize) -> Vec<usize> {
    (0..3).filter(|other| *other != member).collect()
}

/// Returns the subjects of the notices that the chat has received.
fn chat_subjects(cluster: &DaemonCluster) -> Vec<String> {
    cluster.regions.notices().iter().filter_map(|notice| notice["subject"].as_str().map(str::to_owned)).collect()
}

/// Waits for a notice whose subject contains `fragment`.
async fn wait_for_notice(cluster: &DaemonCluster, fragment: &str) -> Result<()> {
    eventually(WAIT_TIMEOUT, &format!("{fragment:?} to be told"), async || {
        let subjects = chat_subjects(cluster);
        subjects.iter().find(|subject| subject.contains(fragment)).map(drop).with_context(|| format!("{subjects:#?}"))
    })
    .await
}

/// Returns the leaders recorded in the journal, in order.
fn leaders(journal: &[JournalRecord]) -> Vec<String> {
    let leader = |record: &JournalRecord| match &record.entry {
        JournalEntry::LeaderChanged { member, .. } => Some(member.to_string()),
        _ => None,
    };
    journal.iter().filter_map(leader).collect()
}

/// Returns the granted epochs, after checking that they strictly increase.
fn epochs(journal: &[JournalRecord]) -> Result<Vec<Epoch>> {
    let granted = |record: &JournalRecord| match &record.entry {
        JournalEntry::RunStarted { epoch, .. } | JournalEntry::RunTakenUp { epoch, .. } => Some(*epoch),
        JournalEntry::LeaderChanged { epoch, .. } => *epoch,
        _ => None,
    };
    let epochs: Vec<Epoch> = journal.iter().filter_map(granted).collect();
    ensure!(epochs.is_sorted_by(|previous, next| previous < next), "{epochs:?}");
    Ok(epochs)
}

/// Waits for the failover. Fails unless the standby was promoted once, has the traffic, takes the clients' writes, and
/// lacks no more of the earlier ones than was predicted.
async fn wait_for_single_failover(cluster: &mut DaemonCluster, member: usize) -> Result<()> {
    let run = cluster.wait_for_failover(member).await?;
    let regions = &mut cluster.regions;
    regions.check_traffic(regions.active).await?;
    let promotions = regions.database.role_changes(regions.active).await?;
    ensure!(promotions == 1, "{promotions} promotions");
    regions.wait_for_writes(Duration::ZERO).await?;
    regions.check_loss(&run).await.map(drop)
}

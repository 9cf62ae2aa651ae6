//! Three daemons on a three-node etcd cluster: one leads, another can take over, and two never act at once.

mod certificates;
mod clocks;
mod disks;
mod etcd_auth;
mod history;
mod leadership;
mod network;
mod operators;
mod provisioning;
mod region;
mod standalone;
mod store;
#[cfg(feature = "crash-points")]
mod takeover;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kernel::model::{Epoch, JournalEntry, JournalRecord, Truth};
use serde_json::Value;

use crate::fleet::daemon_cluster::{DaemonCluster, Edit, MEMBER_NAMES};
use crate::fleet::eventually;
use crate::fleet::kube::Kube;

/// Upper bound for any wait, even on a loaded machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

async fn start_cluster(edits: &[Edit]) -> Result<DaemonCluster> {
    DaemonCluster::start(env!("CARGO_BIN_EXE_failoverd"), Kube::fake().await?, edits).await
}

/// Prepares a cluster without starting any daemon.
async fn prepare_cluster(edits: &[Edit]) -> Result<DaemonCluster> {
    DaemonCluster::prepare(env!("CARGO_BIN_EXE_failoverd"), Kube::fake().await?, edits).await
}

/// Starts a healthy cluster led by its first member, which exits or stops at the crash point `point`.
#[cfg(feature = "crash-points")]
async fn start_with_crash_point(point: &str) -> Result<DaemonCluster> {
    let mut cluster = prepare_cluster(&[]).await?;
    cluster.start_member(0, Some(point))?;
    cluster.start_member(1, None)?;
    cluster.start_member(2, None)?;
    let leader = cluster.wait_until_settled().await?;
    if leader != 0 {
        let output = cluster.command(leader, &["hand-over", MEMBER_NAMES[0]]).run(WAIT_TIMEOUT).await?;
        ensure!(output.status.success(), "{output:?}");
    }
    ensure!(cluster.wait_for_leader().await? == 0, "the first one leads");
    Ok(cluster)
}

/// Waits until each of the given members sees that the primary is down.
async fn wait_for_outage(cluster: &mut DaemonCluster, members: &[usize]) -> Result<()> {
    for member in members {
        cluster
            .wait_for_status(*member, "the outage to be seen", |status| {
                ensure!(status.scenarios[0].truth == Truth::True, "{:?}", status.scenarios[0].truth);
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
    let subject_of = |body: &str| serde_json::from_str::<Value>(body).ok()?["subject"].as_str().map(str::to_owned);
    cluster.world.chat.recorded_requests().iter().filter_map(|request| subject_of(&request.body)).collect()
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

/// Waits for the failover and checks that each external change was made once.
async fn wait_for_single_failover(cluster: &mut DaemonCluster, member: usize) -> Result<()> {
    cluster.wait_for_failover(member).await?;
    for action in ["PromoteReadReplica", "ChangeResourceRecordSets"] {
        let calls = cluster.world.moto.calls_of(action).await?;
        let executed = calls.iter().filter(|call| call.executed).count();
        // The record is written a second time if it must carry a later epoch.
        let max_calls = if action == "PromoteReadReplica" { 1 } else { 2 };
        ensure!((1..=max_calls).contains(&executed), "{action} was carried out {executed} times: {calls:#?}");
    }
    Ok(())
}

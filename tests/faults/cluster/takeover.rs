//! The leader exits or freezes during a run. Its successor finishes the run from observed state, and the old leader's
//! in-flight calls change nothing.

use std::time::Duration;

use anyhow::{Result, ensure};
use kernel::model::{JournalEntry, JournalRecord};
use rustix::process::Signal;

use super::{WAIT_TIMEOUT, epochs, leaders, start_with_crash_point, wait_for_single_failover};
use crate::fleet::daemon_cluster::{DaemonCluster, MEMBER_NAMES};

/// Starts an outage in a cluster whose first member leads and will reach the crash point `point`.
async fn outage_at(point: &str) -> Result<DaemonCluster> {
    let mut cluster = start_with_crash_point(point).await?;
    cluster.world.kill_primary();
    Ok(cluster)
}

/// Returns true if leadership passed from the first member to another. On a stalled machine it may pass more than once.
fn leadership_moved(journal: &[JournalRecord]) -> bool {
    let names = leaders(journal);
    names.iter().any(|name| name == "a") && names.last().is_some_and(|name| name != "a")
}

async fn killed_at(point: &str) -> Result<()> {
    let mut cluster = outage_at(point).await?;
    cluster.member(0).process.wait_exit(WAIT_TIMEOUT).await?;
    cluster.members[0] = None;
    let new = cluster.wait_for_leader_among(&[1, 2]).await?;
    wait_for_single_failover(&mut cluster, new).await?;
    // The old leader restarts as a follower.
    cluster.start_member(0, None)?;
    ensure!(cluster.wait_for_leader().await? != 0);
    let journal = cluster.check_journals_agree().await?;
    ensure!(leadership_moved(&journal), "{point}: {:?}", leaders(&journal));
    let started = journal.iter().filter(|record| matches!(record.entry, JournalEntry::RunStarted { .. })).count();
    ensure!(started == 1, "{point}: {started} runs");
    epochs(&journal).map(drop)
}

macro_rules! killed_at {
    ($($(#[$more:meta])* $name:ident: $point:literal),* $(,)?) => {
        $(
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            $(#[$more])*
            async fn $name() -> Result<()> {
                killed_at($point).await
            }
        )*
    };
}

killed_at! {
    #[ignore = "make faults"]
    leader_killed_before_run_start_is_replicated: "before:run_started",
    #[ignore = "make faults"]
    leader_killed_after_run_start_is_replicated: "after:run_started",
    #[ignore = "make faults"]
    leader_killed_before_first_intent_is_replicated: "before:step_intent",
    #[ignore = "make faults"]
    leader_killed_after_intent: "after:step_intent:2",
    #[ignore = "make faults"]
    leader_killed_between_permit_and_call: "permitted:2",
    leader_killed_after_promotion: "done:apply:promote",
    #[ignore = "make faults"]
    leader_killed_after_route_change: "done:apply:route",
    #[ignore = "make faults"]
    leader_killed_before_run_end_is_replicated: "before:run_ended",
}

/// The leader freezes between a permit check and its call until a successor has finished the run. It then resumes and
/// makes the stale call.
async fn frozen_at(permit: u32) -> Result<()> {
    let mut cluster = outage_at(&format!("stop@permitted:{permit}")).await?;
    let new = cluster.wait_for_leader_among(&[1, 2]).await?;
    wait_for_single_failover(&mut cluster, new).await?;
    let promotions = executed_calls(&cluster, "PromoteReadReplica").await?;
    let changes = executed_calls(&cluster, "ChangeResourceRecordSets").await?;
    cluster.member(0).process.signal(Signal::CONT)?;
    cluster
        .wait_for_status(0, "it to follow another one", |status| {
            let members = status.members.clone().unwrap();
            ensure!(members.leader.as_ref().is_some_and(|leader| leader.as_str() != MEMBER_NAMES[0]), "{members:?}");
            Ok(())
        })
        .await?;
    // A graceful shutdown waits for the in-flight call to finish.
    let status = cluster.member(0).process.terminate(Duration::from_secs(40)).await?;
    ensure!(status.success(), "{status}");
    ensure!(executed_calls(&cluster, "PromoteReadReplica").await? == promotions, "promoted again");
    ensure!(executed_calls(&cluster, "ChangeResourceRecordSets").await? == changes, "the record was written again");
    let differences = cluster.world.differences().await?;
    ensure!(differences.is_empty(), "{differences:?}");
    let journal = cluster.check_journals_agree().await?;
    ensure!(leadership_moved(&journal), "{:?}", leaders(&journal));
    let epochs = epochs(&journal)?;
    ensure!(epochs.len() >= 2, "the run was taken over under an epoch of its own: {epochs:?}");
    Ok(())
}

async fn executed_calls(cluster: &DaemonCluster, action: &str) -> Result<usize> {
    Ok(cluster.world.moto.calls_of(action).await?.iter().filter(|call| call.executed).count())
}

macro_rules! frozen_at {
    ($($(#[$more:meta])* $name:ident: $permit:literal),* $(,)?) => {
        $(
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            $(#[$more])*
            async fn $name() -> Result<()> {
                frozen_at($permit).await
            }
        )*
    };
}

frozen_at! {
    #[ignore = "make faults"]
    leader_frozen_at_first_permit_changes_nothing_on_resume: 1,
    leader_frozen_at_second_permit_changes_nothing_on_resume: 2,
    #[ignore = "make faults"]
    leader_frozen_at_third_permit_changes_nothing_on_resume: 3,
    #[ignore = "make faults"]
    leader_frozen_at_fourth_permit_changes_nothing_on_resume: 4,
}

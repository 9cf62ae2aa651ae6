//! A region with twenty services fails, and the leader freezes while all their runs are active.

use anyhow::{Result, ensure};
use kernel::model::{JournalEntry, RunResult};
use rustix::process::Signal;

use super::{WAIT_TIMEOUT, epochs, other_members, start_cluster};
use crate::fleet::eventually;
use crate::fleet::services::services_config;

const SERVICES: usize = 20;

/// Returns the configuration of the services. Each plan posts to the chat that its service has moved.
fn config() -> String {
    let request = |service| format!(r#"url = {{ env = "CHAT_WEBHOOK" }}, body = "s{service} has moved.""#);
    // The leader must freeze during the wait. A post that is in flight then has an unknown outcome, and stops its run.
    services_config(SERVICES, "P0", "6s", request) + "[notify.critical]"
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn successor_finishes_twenty_runs_of_frozen_leader() -> Result<()> {
    let mut cluster = start_cluster(&[("[notify.critical]", config().leak())]).await?;
    let old = cluster.wait_for_leader().await?;
    cluster.world.kill_primary();
    cluster
        .wait_for_status(old, "all runs to be active", |status| {
            ensure!(status.runs.len() == SERVICES + 1, "{} runs", status.runs.len());
            Ok(())
        })
        .await?;
    cluster.member(old).process.signal(Signal::STOP)?;
    let new = cluster.wait_for_leader_among(&other_members(old)).await?;
    let done = async || {
        let runs = cluster.member(new).client.runs().await?;
        let done = runs.iter().filter(|run| run.result == Some(RunResult::Done)).count();
        let unfinished = runs.iter().find(|run| run.result != Some(RunResult::Done)).map(|run| &run.steps);
        ensure!(done == SERVICES + 1, "{done} of {} runs are done; one of the others: {unfinished:?}", runs.len());
        Ok(())
    };
    eventually(2 * WAIT_TIMEOUT, "all runs to be done", done).await?;
    cluster.member(old).process.signal(Signal::CONT)?;
    ensure!(cluster.wait_for_leader().await? == new, "it does not take the lead back");

    let journal = cluster.check_journals_agree().await?;
    let started = journal.iter().filter(|record| matches!(record.entry, JournalEntry::RunStarted { .. })).count();
    ensure!(started == SERVICES + 1, "{started} runs were begun");
    epochs(&journal)?;
    let requests = cluster.world.chat.recorded_requests();
    for service in 0..SERVICES {
        let text = format!("s{service} has moved.");
        let count = requests.iter().filter(|requests| requests.body == text).count();
        ensure!(count == 1, "{text} {count} times");
    }
    Ok(())
}

//! Faults with one real daemon in the full environment. Each fault must produce one clear message at every receiver,
//! and nothing may be lost.

mod aws;
mod declared_aws;
mod false_alarms;
mod kubernetes;
mod notifications;
mod own_failover;
mod readme_service;
mod upgrade;

use anyhow::{Context, Result, ensure};
use kernel::event::Command;
use kernel::model::StepName;
use kernel::report::view::RunView;
use serde_json::Value;

use crate::fixture::DaemonFixture;
use fleet::daemon::{Daemon, WAIT_TIMEOUT, stopped_step};
use fleet::eventually;
use fleet::world::World;

/// Waits until the run has stopped at `step` and every receiver has a page that contains all of `fragments`.
async fn wait_for_stop(rig: &DaemonFixture, daemon: &mut Daemon, step: &str, fragments: &[&str]) -> Result<RunView> {
    let run = daemon
        .wait_for_run("the run to be parked", |run| {
            stopped_step(run).is_some_and(|stopped| stopped.name.as_str() == step)
        })
        .await?;
    wait_for_page(rig, &[&["is stopped at step", step, run.id.as_str()], fragments].concat()).await?;
    Ok(run)
}

/// Waits until a page that contains all of `fragments` has reached both the chat and the SNS topic.
async fn wait_for_page(rig: &DaemonFixture, fragments: &[&str]) -> Result<()> {
    let matches_all = |subject: &str| fragments.iter().all(|needle| subject.contains(needle));
    eventually(WAIT_TIMEOUT, &format!("a page with {fragments:?} in the chat"), async || {
        let notices = rig.chat_notices();
        let is_match = |notice: &&Value| {
            notice["importance"] == "page" && matches_all(notice["subject"].as_str().unwrap_or_default())
        };
        notices.iter().find(is_match).map(drop).with_context(|| format!("{notices:#?}"))
    })
    .await?;
    let inbox = rig.world.inbox().await?;
    let mut messages = Vec::new();
    eventually(WAIT_TIMEOUT, &format!("a page with {fragments:?} from SNS"), async || {
        messages.extend(inbox.drain().await?);
        messages
            .iter()
            .find(|message| matches_all(&message.to_string()))
            .map(drop)
            .with_context(|| format!("{messages:#?}"))
    })
    .await
}

/// Sends `failoverd step retry`.
async fn retry(daemon: &Daemon, step: &str) -> Result<()> {
    let command = Command::StepRetry { run: None, all: false, step: StepName::new(step) };
    daemon.client.command(&command).await.map(drop).context("failoverd step retry")
}

/// Checks that nothing was promoted and that traffic still goes to the primary.
async fn ensure_unchanged(world: &World) -> Result<()> {
    ensure!(world.backup.db.is_in_recovery().await?, "the standby was promoted");
    ensure!(world.backup.cache.role().await? == "slave", "the cache was promoted");
    let target = world.alias_target().await?;
    ensure!(target.contains("primary-lb"), "the alias points to {target}");
    Ok(())
}

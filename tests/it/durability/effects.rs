//! Collects the effects of a failover, from the external systems and from the journal.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use failoverd::store::{audit, read_journal};
use kernel::journal::state::ledger::Ledger;
use kernel::model::RunResult;
use kernel::report::view::{RunView, StepStateView};
use serde_json::Value;

use crate::fixture::{Daemon, DaemonFixture, describe_run, is_finished_or_stopped};
use crate::fleet::kube::BACKUP_CONTEXT;
use crate::fleet::world::RECORD_NAME;

/// The observed effects by name. Two such maps are compared as a whole.
pub type ObservedEffects = BTreeMap<String, String>;

/// Collects everything that must be identical regardless of crashes. The daemon must have exited.
pub async fn collect_effects(fixture: &DaemonFixture, run: &RunView) -> Result<ObservedEffects> {
    let world = &fixture.world;
    let differences = world.differences().await?;
    ensure!(differences.is_empty(), "not as a failover leaves it: {differences:#?}");
    let mut effects = ObservedEffects::new();
    let (actual_marker, placeholder) = (format!("epoch={} run={}", run.epoch, run.id), "epoch=E run=RUN");
    let mut record =
        |name: &str, value: String| effects.insert(name.to_owned(), value.replace(&actual_marker, placeholder));
    let marker = world.moto.record(&world.zone, &format!("_failoverd.{RECORD_NAME}"), "TXT").await?;
    record("the mark in the zone", marker.context("there is no mark in the zone")?["ResourceRecords"].to_string());
    record("the mark on the deployment", annotations(fixture).await?);
    let commands: String = world.backup.cache.call(&["INFO", "commandstats"]).await?;
    let promotions = commands.lines().find_map(|line| line.strip_prefix("cmdstat_replicaof:calls="));
    record("REPLICAOF", promotions.and_then(|rest| rest.split(',').next()).unwrap_or("0").to_owned());
    record("PATCH of the deployment", fixture.patch_count().to_string());
    for (action, count) in executed_aws_calls(fixture).await? {
        // Messages are delivered at least once, so their count may vary.
        if action != "Publish" {
            record(&action, count.to_string());
        }
    }
    record("the run", format!("{:?}, plan {}", run.result, run.plan_hash.short()));
    record("the trigger", run.trigger.clone());
    for step in &run.steps {
        // A step found already done after a crash was started before it.
        let state = if step.state == StepStateView::AlreadyDone { StepStateView::Done } else { step.state };
        record(&format!("step {}", step.name), format!("{state:?}"));
    }
    Ok(effects)
}

/// Counts the executions of each mutating AWS call, regardless of the response that its caller got.
pub async fn executed_aws_calls(fixture: &DaemonFixture) -> Result<BTreeMap<String, usize>> {
    let mut counts = BTreeMap::new();
    for call in fixture.world.moto.calls().await?.into_iter().filter(|call| call.executed) {
        let action = call.action.unwrap_or_default();
        if !["Describe", "List", "Get"].iter().any(|read_prefix| action.starts_with(read_prefix)) {
            *counts.entry(action).or_default() += 1;
        }
    }
    Ok(counts)
}

async fn annotations(fixture: &DaemonFixture) -> Result<String> {
    let client = fixture.world.kube.client(BACKUP_CONTEXT).await?;
    let api: kube::Api<k8s_openapi::api::apps::v1::Deployment> = kube::Api::namespaced(client, "shop");
    let annotations = api.get("api").await?.metadata.annotations.unwrap_or_default();
    let annotation = |name: &str| annotations.get(name).cloned().unwrap_or_default();
    Ok(format!("epoch={} run={}", annotation("failoverd/epoch"), annotation("failoverd/run")))
}

/// Checks that the journal replays and its chain verifies, that exactly one run was started, that each outcome has an
/// intent, and that all notices of the run were delivered.
pub fn check_journal_and_notices(fixture: &DaemonFixture, notices: &[Value]) -> Result<()> {
    let records = read_journal(&fixture.state_path())?;
    let ledger = Ledger::from_records(&records)?;
    let second_replay = Ledger::from_records(&read_journal(&fixture.state_path())?)?;
    ensure!(serde_json::to_vec(&ledger)? == serde_json::to_vec(&second_replay)?, "the journal replays to two states");
    ensure!(audit(&fixture.state_path())?.records == records.len() as u64, "the audit does not cover the journal");
    let runs: Vec<_> = ledger
        .runs
        .values()
        .filter(|run| {
            run.has_changes() || !was_aborted_by_stall(run.abort.as_ref().map(|abort| abort.cause.to_string()).as_ref())
        })
        .collect();
    ensure!(runs.len() == 1, "these runs were begun: {:?}", runs.iter().map(|run| &run.id).collect::<Vec<_>>());
    ensure!(
        fixture.undelivered_subjects()?.is_empty(),
        "notices were left in the outbox: {:?}",
        fixture.undelivered_subjects()?
    );
    for kind in ["incident_opened", "run_started", "run_ended"] {
        ensure!(notices.iter().any(|notice| notice["kind"] == kind), "nobody was told of {kind}: {notices:#?}");
    }
    Ok(())
}

/// Returns true if the run was aborted because the test machine stalled. If it had changed nothing, another run starts,
/// and these tests ignore it.
fn was_aborted_by_stall(aborting_by: Option<&String>) -> bool {
    aborting_by.is_some_and(|by| by.contains("the loop stalled"))
}

/// Waits until the run is done and its notices are delivered, stops the daemon, and collects the effects.
pub async fn finish_and_collect(fixture: &DaemonFixture, daemon: &mut Daemon) -> Result<ObservedEffects> {
    let run = daemon
        .wait_for_run("the run to be over", |run| {
            is_finished_or_stopped(run) && !was_aborted_by_stall(run.aborting_by.as_ref())
        })
        .await?;
    ensure!(run.result == Some(RunResult::Done), "the run is not done: {}", describe_run(&run));
    // The primary is still down, but no second run starts.
    daemon.wait_for_hold("already_run").await?;
    daemon.shut_down().await?;
    let effects = collect_effects(fixture, &run).await?;
    check_journal_and_notices(fixture, &fixture.chat_notices())?;
    let inbox = fixture.world.inbox().await?;
    let messages = inbox.drain().await?;
    ensure!(
        messages.iter().any(|message| message["Subject"] == "shop: failed over to us-west-2"),
        "SNS has {messages:#?}"
    );
    Ok(effects)
}

/// Returns the effects of a failover without any crash.
pub async fn baseline_effects(fixture: &mut DaemonFixture) -> Result<ObservedEffects> {
    let mut daemon = fixture.start_outage().await?;
    finish_and_collect(fixture, &mut daemon).await
}

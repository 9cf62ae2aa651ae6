//! A hand-written plan on RDS, Route 53 and Kubernetes meets a crash, a shutdown, an edit, and lost responses.

use std::time::Duration;

use anyhow::{Result, ensure};
use failoverd::store::read_journal;
use fleet::aws::moto::{Fault, FaultKind, HOLD};
use fleet::daemon::{Daemon, WAIT_TIMEOUT, find_step};
use kernel::model::{Applied, JournalEntry};
use kernel::report::view::StepStateView;

use super::check_state_and_notices;
use crate::fixture::{DaemonFixture, Edit};

/// Short timeouts, so that a missing response is given up on quickly. The promotion of the real standby behind the
/// double must also end within one, on a busy machine.
const SHORT_TIMEOUTS: &[Edit] = &[
    ("replica_of = \"shop\" }\ntimeout = \"30s\"", "replica_of = \"shop\" }\ntimeout = \"8s\""),
    ("target_zone = \"Z1H1FL5HABSF5\" }\ntimeout = \"30s\"", "target_zone = \"Z1H1FL5HABSF5\" }\ntimeout = \"8s\""),
];

/// Waits for the failover, and checks that no second one starts although the primary is still down.
async fn finish(fixture: &DaemonFixture, mut daemon: Daemon) -> Result<()> {
    fixture.wait_for_failover(&mut daemon).await?;
    daemon.wait_for_hold("already_run").await?;
    daemon.shut_down().await?;
    ensure!(fixture.patch_count() == 1, "the deployment was patched {} times", fixture.patch_count());
    fixture.world.inbox().await?.wait_for(WAIT_TIMEOUT, "shop: failed over to us-west-2").await?;
    check_state_and_notices(&fixture.state_path(), &fixture.chat_notices())
}

/// Returns the outcomes that the journal has for the calls of a step.
fn outcomes(fixture: &DaemonFixture, name: &str) -> Result<Vec<Applied>> {
    let outcome = |entry| match entry {
        JournalEntry::StepApplied { step, outcome, .. } if step.as_str() == name => Some(outcome),
        _ => None,
    };
    Ok(read_journal(&fixture.state_path())?.into_iter().filter_map(|record| outcome(record.entry)).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crashes_after_promotion_and_routing_repeat_neither() -> Result<()> {
    let mut fixture = DaemonFixture::start(&[]).await?;
    let mut daemon = fixture.start_healthy(Some("done:apply:promote")).await?;
    fixture.world.kill_primary();
    daemon.wait_for_crash().await?;
    fixture.start_daemon(Some("done:apply:route"))?.wait_for_crash().await?;
    finish(&fixture, fixture.start_daemon(None)?).await
}

/// The daemon waits for the call that is in flight, and journals its outcome.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_resumes_after_clean_shutdown() -> Result<()> {
    let mut fixture = DaemonFixture::start(&[]).await?;
    let slow = Fault::new(FaultKind::Slow).action("PromoteReadReplica").duration(Duration::from_secs(2));
    fixture.world.moto.inject_fault(slow).await?;
    // It does not wait for RDS to finish, which never happens meanwhile.
    fixture.world.moto.set_delay("rds_promote", HOLD).await?;
    let mut daemon = fixture.start_outage().await?;
    daemon.wait_for_run("the call to be out", |run| find_step(run, "promote").state == StepStateView::Applying).await?;
    daemon.shut_down().await?;
    let outcomes = outcomes(&fixture, "promote")?;
    ensure!(matches!(outcomes[..], [Applied::Accepted { .. }]), "{outcomes:?}");
    fixture.world.moto.clear_faults().await?;
    fixture.world.moto.set_delay("rds_promote", Duration::ZERO).await?;
    finish(&fixture, fixture.start_daemon(None)?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_keeps_its_plan_across_config_changes() -> Result<()> {
    let mut fixture = DaemonFixture::start(&[]).await?;
    fixture.world.moto.set_delay("rds_promote", HOLD).await?;
    let mut daemon = fixture.start_outage().await?;
    daemon.wait_for_run("RDS to promote", |run| find_step(run, "promote").state == StepStateView::Verifying).await?;
    fixture.configure(&[
        ("replicas = 6", "replicas = 9"),
        ("dualstack.backup-lb.", "dualstack.other."),
        ("instance = \"shop-replica\", replica_of", "instance = \"other-replica\", replica_of"),
        ("subject = \"shop: failed over to us-west-2\"", "subject = \"another message\""),
    ])?;
    daemon.process.reload(WAIT_TIMEOUT, "configuration reloaded").await?;
    daemon.process.kill9();
    let mut daemon = fixture.start_daemon(None)?;
    // The step keeps polling until RDS has finished its pending change.
    daemon.wait_for_run("the run to go on", |run| find_step(run, "promote").state == StepStateView::Waiting).await?;
    fixture.world.moto.set_delay("rds_promote", Duration::ZERO).await?;
    finish(&fixture, daemon).await
}

/// The call was executed, but its response was lost or wrong. The daemon observes the result and sends nothing twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_outcome_is_observed_and_not_repeated() -> Result<()> {
    let mutations = [("PromoteReadReplica", "promote"), ("ChangeResourceRecordSets", "route")];
    for kind in [FaultKind::SuccessThenTimeout, FaultKind::SuccessThen500, FaultKind::SuccessThenReset] {
        let mut fixture = DaemonFixture::start(SHORT_TIMEOUTS).await?;
        for (action, _) in mutations {
            fixture.world.moto.inject_fault(Fault::new(kind).action(action).times(1)).await?;
        }
        let daemon = fixture.start_outage().await?;
        finish(&fixture, daemon).await?;
        for (action, step) in mutations {
            let calls = fixture.world.moto.calls_of(action).await?;
            ensure!(calls.len() == 1, "{kind:?}: {action} was sent again: {calls:#?}");
            let is_unknown = outcomes(&fixture, step)?.iter().any(|outcome| matches!(outcome, Applied::Unknown { .. }));
            ensure!(is_unknown, "{kind:?}: the outcome of {action} was known, so that this tested nothing");
        }
    }
    Ok(())
}

//! Two services in one region fail together and depend on the same database.

use anyhow::{Result, ensure};
use kernel::model::RunResult;

use crate::fixture::DaemonFixture;
use fleet::aws::moto::{Fault, FaultKind};
use fleet::daemon::{Daemon, WAIT_TIMEOUT, describe_run};
use fleet::eventually;

const BILLING: &str = r#"[scenarios.billing]
service = "billing"
severity = "P0"
when = { at_least = 2, of = ["api", "db", "cache"] }
confirm_for = "200ms"
rto = "1m"
plan = "billing"

[plans.billing.steps.promote]
rds.promote_read_replica = { region = "us-west-2", instance = "shop-replica", replica_of = "shop" }
timeout = "30s"
estimate = "2s"

[plans.billing.steps.moved]
after = ["promote"]
http.request = { url = { env = "CHAT_WEBHOOK" }, body = "billing has moved.", effect = "route" }
timeout = "10s"
estimate = "100ms"

[notify.critical]"#;

async fn start_fixture() -> Result<DaemonFixture> {
    DaemonFixture::start(&[("[notify.critical]", BILLING)]).await
}

/// Checks that both services fail over, and that their shared database is promoted once.
async fn assert_both_fail_over(fixture: &DaemonFixture, daemon: &Daemon) -> Result<()> {
    let done = async || {
        let runs = daemon.client.runs().await?;
        let done = runs.iter().filter(|run| run.result == Some(RunResult::Done)).count();
        ensure!(done == 2, "{:#?}", runs.iter().map(describe_run).collect::<Vec<_>>());
        Ok(())
    };
    eventually(WAIT_TIMEOUT, "both runs to be done", done).await?;
    let promotions = fixture.world.moto.calls_of("PromoteReadReplica").await?;
    ensure!(promotions.iter().filter(|call| call.executed).count() == 1, "{promotions:#?}");
    let moved = fixture.world.chat.recorded_requests().iter().filter(|seen| seen.body == "billing has moved.").count();
    ensure!(moved == 1, "told {moved} times");
    let differences = fixture.world.differences().await?;
    ensure!(differences.is_empty(), "{differences:#?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_services_with_one_database_promote_it_once() -> Result<()> {
    let mut fixture = start_fixture().await?;
    let daemon = fixture.start_outage().await?;
    assert_both_fail_over(&fixture, &daemon).await
}

/// Simulates all customers of a lost region calling the other region's API at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn temporary_throttling_delays_both_runs_but_stops_neither() -> Result<()> {
    let mut fixture = start_fixture().await?;
    let daemon = fixture.start_healthy(None).await?;
    let throttled = fixture.world.moto.inject_fault(Fault::new(FaultKind::Throttle).times(15)).await?;
    fixture.world.kill_primary();
    assert_both_fail_over(&fixture, &daemon).await?;
    ensure!(fixture.world.moto.fault_hits(throttled).await? == 15, "it was not throttled");
    Ok(())
}

const NEEDS_LEDGER: &str = r#"[scenarios.ledger]
service = "ledger"
severity = "P0"
when = "db"
confirm_for = "200ms"
rto = "1m"

[services.billing]
after = ["ledger"]

[scenarios.billing]"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dependency_without_plan_pages_and_needs_manual_failover() -> Result<()> {
    let mut fixture =
        DaemonFixture::start(&[("[notify.critical]", BILLING), ("[scenarios.billing]", NEEDS_LEDGER)]).await?;
    let mut daemon = fixture.start_outage().await?;
    let was_paged = async || {
        let notices = fixture.chat_notices();
        let is_page = |notice: &serde_json::Value| {
            let text = notice.to_string();
            notice["importance"] == "page" && text.contains("it waits for ledger, which cannot recover")
        };
        ensure!(notices.iter().any(is_page), "{notices:#?}");
        Ok(())
    };
    eventually(WAIT_TIMEOUT, "a page that says why", was_paged).await?;
    daemon.wait_for_run("the service that needs nobody to move", |run| run.result == Some(RunResult::Done)).await?;
    daemon.wait_for_hold("service_stuck").await?;
    ensure!(daemon.client.runs().await?.len() == 1, "billing did not wait");

    let manual = fixture.command(&["failover", "billing", "--yes"]).run(WAIT_TIMEOUT).await?;
    ensure!(manual.status.success(), "{}", manual.stderr);
    assert_both_fail_over(&fixture, &daemon).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dependency_cycle_is_rejected_at_startup() -> Result<()> {
    let cycle = ("[services.billing]", "[services.ledger]\nafter = [\"billing\"]\n\n[services.billing]");
    let fixture =
        DaemonFixture::start(&[("[notify.critical]", BILLING), ("[scenarios.billing]", NEEDS_LEDGER), cycle]).await?;
    let output = fixture.command(&["run"]).run(WAIT_TIMEOUT).await?;
    let expected = "`billing` waits for itself: billing after ledger after billing";
    ensure!(!output.status.success() && output.stderr.contains(expected), "{}", output.stderr);
    Ok(())
}

//! Two services of one region fall together, and need the same database.

use anyhow::{Result, ensure};
use kernel::model::RunResult;

use crate::fleet::eventually;
use crate::fleet::moto::{Fault, Kind};
use crate::rig::{Daemon, PATIENCE, Rig};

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

async fn start() -> Result<Rig> {
    Rig::start(&[("[notify.critical]", BILLING)]).await
}

/// Both services are failed over, and what they share was changed once.
async fn both_move(rig: &Rig, daemon: &Daemon) -> Result<()> {
    let done = async || {
        let runs = daemon.client.runs().await?;
        let done = runs.iter().filter(|run| run.result == Some(RunResult::Done)).count();
        ensure!(done == 2, "{:#?}", runs.iter().map(crate::rig::describe).collect::<Vec<_>>());
        Ok(())
    };
    eventually(PATIENCE, "both runs to be done", done).await?;
    let promoted = rig.world.moto.calls_of("PromoteReadReplica").await?;
    ensure!(promoted.iter().filter(|call| call.carried_out).count() == 1, "{promoted:#?}");
    let moved = rig.world.chat.seen().iter().filter(|seen| seen.body == "billing has moved.").count();
    ensure!(moved == 1, "told {moved} times");
    let differences = rig.world.differences().await?;
    ensure!(differences.is_empty(), "{differences:#?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_services_with_one_database_promote_it_once() -> Result<()> {
    let mut rig = start().await?;
    let daemon = rig.outage().await?;
    both_move(&rig, &daemon).await
}

/// As when all customers of a region that is lost call the API of the other one at the same time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_api_that_throttles_everything_for_a_while_delays_both_and_stops_neither() -> Result<()> {
    let mut rig = start().await?;
    let mut daemon = rig.life()?;
    daemon.healthy().await?;
    let throttled = rig.world.moto.fault(Fault::new(Kind::Throttle).times(15)).await?;
    rig.world.kill_primary();
    both_move(&rig, &daemon).await?;
    ensure!(rig.world.moto.fault_hits(throttled).await? == 15, "it was not throttled");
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
async fn a_service_whose_dependency_has_no_plan_says_so_and_moves_on_a_person_s_word() -> Result<()> {
    let mut rig = Rig::start(&[("[notify.critical]", BILLING), ("[scenarios.billing]", NEEDS_LEDGER)]).await?;
    let mut daemon = rig.outage().await?;
    let is_told = async || {
        let told = rig.told();
        let is_page = |notice: &serde_json::Value| {
            let text = notice.to_string();
            notice["importance"] == "page" && text.contains("it comes after ledger, which cannot be brought back")
        };
        ensure!(told.iter().any(is_page), "{told:#?}");
        Ok(())
    };
    eventually(PATIENCE, "a page that says why", is_told).await?;
    daemon.run("the service that needs nobody to move", |run| run.result == Some(RunResult::Done)).await?;
    daemon.holds("service_stuck").await?;
    ensure!(daemon.client.runs().await?.len() == 1, "billing did not wait");

    let by_hand = rig.verb(&["failover", "billing", "--yes"]).run(PATIENCE).await?;
    ensure!(by_hand.status.success(), "{}", by_hand.stderr);
    both_move(&rig, &daemon).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn services_that_wait_for_each_other_are_refused_at_the_start() -> Result<()> {
    let circle = ("[services.billing]", "[services.ledger]\nafter = [\"billing\"]\n\n[services.billing]");
    let rig = Rig::start(&[("[notify.critical]", BILLING), ("[scenarios.billing]", NEEDS_LEDGER), circle]).await?;
    let ended = rig.verb(&["run"]).run(PATIENCE).await?;
    let told = "`billing` waits for itself: billing after ledger after billing";
    ensure!(!ended.status.success() && ended.stderr.contains(told), "{}", ended.stderr);
    Ok(())
}

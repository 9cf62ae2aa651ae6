//! A region with twenty services fails, and each is failed over by its own concurrent run.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use kernel::model::{JournalEntry, RunResult};
use kernel::report::view::{StatusView, StepStateView};

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains};
use fleet::eventually;
use fleet::servers::http_app::MockResponse;
use fleet::services::services_config;

const SERVICES: usize = 20;

fn config(wait: &str) -> String {
    services_config(SERVICES, "P1", wait, |service| format!(r#"url = "HOOKS/s{service}", idempotent = true"#))
}

/// Returns the services that have a completed run.
async fn completed_services(shop: &Shop) -> Result<BTreeSet<String>> {
    let runs = shop.client()?.runs().await?;
    let completed = runs.iter().filter(|run| run.result == Some(RunResult::Done) && run.scenario.as_str() != "outage");
    Ok(completed.map(|run| run.scenario.to_string()).collect())
}

async fn wait_for_all_services(shop: &Shop) -> Result<()> {
    fleet::eventually(crate::operations::shop::SOON, "all services to be failed over", async || {
        let completed = completed_services(shop).await?;
        ensure!(completed.len() == SERVICES, "{completed:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn twenty_runs_survive_crash_without_duplicates() -> Result<()> {
    // The wait must exceed the lag of the gauges, which are refreshed at least once a second.
    let shop = Shop::open(ShopOptions { extra_config: &config("4s"), ..ShopOptions::default() }).await?;
    let mut daemon = shop.start().await?;
    // Hold the shop's own run, which is quick but must be counted too.
    shop.hooks.hold("/prepare");
    shop.break_api();
    shop.wait_for_status("all runs to be active", |status| status.runs.len() > SERVICES).await?;
    // The gauges lag behind the status.
    let counted = async || {
        let metrics = shop.get("/metrics").await?.1;
        let both = metrics.contains("failoverd_run_active 1") && metrics.contains("failoverd_runs_active 21");
        ensure!(both, "{metrics}");
        Ok(())
    };
    eventually(SOON, "the runs to be counted", counted).await?;
    shop.hooks.release("/prepare");
    daemon.kill9();
    drop(daemon);
    let _daemon = shop.start_unchecked().await?;
    wait_for_all_services(&shop).await?;
    let journal = shop.journal()?;
    let started = journal.iter().filter(|record| matches!(record.entry, JournalEntry::RunStarted { .. })).count();
    ensure!(started == SERVICES + 1, "{started} runs");
    let format: String = rusqlite::Connection::open(shop.state())?.query_row(
        "SELECT value FROM meta WHERE key = 'schema'",
        [],
        |row| row.get(0),
    )?;
    ensure!(format == "5", "an older version would not be told why it cannot read it: {format}");
    Ok(())
}

#[tokio::test]
async fn stopped_run_does_not_block_others() -> Result<()> {
    let shop = Shop::open(ShopOptions { extra_config: &config("100ms"), ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    for service in ["/s3", "/s7"] {
        shop.hooks.set_path(service, Some(MockResponse::status(400)));
    }
    shop.break_api();
    let is_stopped =
        |run: &kernel::report::view::RunView| run.steps.iter().any(|step| step.state == StepStateView::Parked);
    let status = shop
        .wait_for_status("two runs to be left", |status| status.runs.len() == 2 && status.runs.iter().all(is_stopped))
        .await?;
    let ids: Vec<&str> = status.runs.iter().map(|run| run.id.as_str()).collect();
    ensure!(completed_services(&shop).await?.len() == SERVICES - 2);
    assert_contains(
        &shop.run_ok(&["status"]).await?,
        &[&format!("failoverd step retry switch --run {}", ids[0]), ids[1]],
    );
    assert_contains(
        &shop.run_failing(3, &["step", "retry", "switch"]).await?,
        &["2 runs are active", ids[0], ids[1], "--all"],
    );
    for service in ["/s3", "/s7"] {
        shop.hooks.set_path(service, None);
    }
    shop.run_ok(&["step", "retry", "switch", "--all"]).await?;
    wait_for_all_services(&shop).await
}

#[tokio::test]
async fn recovery_before_first_change_aborts_all_runs() -> Result<()> {
    let shop = Shop::open(ShopOptions { extra_config: &config("2s"), ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    shop.break_api();
    shop.wait_for_status("all runs to be active", |status| status.runs.len() >= SERVICES).await?;
    shop.heal_api();
    // The shop's own run does not wait. If it has already made a change, it stops for an operator and stays active.
    let is_over = |status: &StatusView| status.runs.iter().all(|run| run.scenario.as_str() == "outage");
    shop.wait_for_status("the services' runs to be over", is_over).await?;
    let runs = shop.client()?.runs().await?;
    let service_runs: Vec<_> = runs.iter().filter(|run| run.scenario.as_str() != "outage").collect();
    ensure!(service_runs.iter().all(|run| run.result == Some(RunResult::Aborted)), "{service_runs:?}");
    let changed: usize = (0..SERVICES).map(|service| shop.hooks.request_count_for(&format!("/s{service}"))).sum();
    ensure!(changed == 0, "{changed} services were moved although their region was back");
    Ok(())
}

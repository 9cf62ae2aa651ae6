//! A region with twenty services falls: each is failed over by a run of its own, side by side.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use kernel::model::{Entry, RunResult};
use kernel::report::view::StepStateView;

use super::shop::{SOON, Shop, Sketch, has};
use crate::fleet::eventually;
use crate::fleet::http_app::Answer;
use crate::fleet::services::services;

const SERVICES: usize = 20;

fn config(wait: &str) -> String {
    services(SERVICES, "P1", wait, |service| format!(r#"url = "HOOKS/s{service}", idempotent = true"#))
}

/// The services whose newest run is over, and done.
async fn done(shop: &Shop) -> Result<BTreeSet<String>> {
    let runs = shop.client()?.runs().await?;
    let done = runs.iter().filter(|run| run.result == Some(RunResult::Done) && run.scenario.as_str() != "outage");
    Ok(done.map(|run| run.scenario.to_string()).collect())
}

async fn all_done(shop: &Shop) -> Result<()> {
    crate::fleet::eventually(super::shop::SOON, "all services to be failed over", async || {
        let done = done(shop).await?;
        ensure!(done.len() == SERVICES, "{done:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn twenty_runs_survive_a_kill_together_and_none_begins_twice() -> Result<()> {
    // Longer than the gauges may lag behind: what they say is refreshed once a second at least.
    let shop = Shop::open(Sketch { more: &config("4s"), ..Sketch::default() }).await?;
    let mut daemon = shop.start().await?;
    // The shop's own run is quick, and has to be counted too.
    shop.hooks.hold("/prepare");
    shop.break_api();
    shop.sees("all runs to be active", |status| status.runs.len() > SERVICES).await?;
    // The gauges follow the status.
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
    let _daemon = shop.up_again().await?;
    all_done(&shop).await?;
    let journal = shop.journal()?;
    let started = journal.iter().filter(|record| matches!(record.entry, Entry::RunStarted { .. })).count();
    ensure!(started == SERVICES + 1, "{started} runs");
    let format: String = rusqlite::Connection::open(shop.state())?.query_row(
        "SELECT value FROM meta WHERE key = 'schema'",
        [],
        |row| row.get(0),
    )?;
    ensure!(format == "2", "an older version would not be told why it cannot read it: {format}");
    Ok(())
}

#[tokio::test]
async fn one_that_waits_for_a_person_keeps_no_other_waiting() -> Result<()> {
    let shop = Shop::open(Sketch { more: &config("100ms"), ..Sketch::default() }).await?;
    let _daemon = shop.start().await?;
    for service in ["/s3", "/s7"] {
        shop.hooks.set_path(service, Some(Answer::status(400)));
    }
    shop.break_api();
    let stuck = |run: &kernel::report::view::RunView| run.steps.iter().any(|step| step.state == StepStateView::Parked);
    let status =
        shop.sees("two runs to be left", |status| status.runs.len() == 2 && status.runs.iter().all(stuck)).await?;
    let ids: Vec<&str> = status.runs.iter().map(|run| run.id.as_str()).collect();
    ensure!(done(&shop).await?.len() == SERVICES - 2);
    has(&shop.ok(&["status"]).await?, &[&format!("failoverd step retry switch --run {}", ids[0]), ids[1]]);
    has(&shop.fails(3, &["step", "retry", "switch"]).await?, &["2 runs are active", ids[0], ids[1], "--all"]);
    for service in ["/s3", "/s7"] {
        shop.hooks.set_path(service, None);
    }
    shop.ok(&["step", "retry", "switch", "--all"]).await?;
    all_done(&shop).await
}

#[tokio::test]
async fn a_region_that_comes_back_before_anything_was_changed_is_left_as_it_is() -> Result<()> {
    let shop = Shop::open(Sketch { more: &config("2s"), ..Sketch::default() }).await?;
    let _daemon = shop.start().await?;
    shop.break_api();
    shop.sees("all runs to be active", |status| status.runs.len() >= SERVICES).await?;
    shop.heal_api();
    shop.sees("all runs to be over", |status| status.runs.is_empty()).await?;
    let runs = shop.client()?.runs().await?;
    let of_services: Vec<_> = runs.iter().filter(|run| run.scenario.as_str() != "outage").collect();
    ensure!(of_services.iter().all(|run| run.result == Some(RunResult::Aborted)), "{of_services:?}");
    let changed: usize = (0..SERVICES).map(|service| shop.hooks.seen_at(&format!("/s{service}"))).sum();
    ensure!(changed == 0, "{changed} services were moved although their region was back");
    Ok(())
}

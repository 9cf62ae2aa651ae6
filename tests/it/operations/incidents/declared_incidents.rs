//! Failures that no probe detects: a declared incident, the precheck of its plan, and periodic row counts.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::actions::postgres::sql::psql;
use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains};
use fleet::eventually;
use fleet::servers::postgres::{PgOptions, Postgres};

const EXTRA_CONFIG: &str = r#"
[severities.P0]
follow_ups = [{ name = "post-mortem", after = "48h", from = "closed", message = "Write the post-mortem." }]
[notify.clients]
audience = "status-page"
webhook = { url = "HOOKS/page", json = { name = "Shop", status = "{{ stage }}", message = "{{ body }}" } }
[plans.rotate.steps.revoke]
http.request = { url = "HOOKS/revoke", idempotent = true }
[plans.broken.steps.revoke]
http.request = { url = "HOOKS/revoke", idempotent = true }
[plans.broken.steps.address]
after = ["revoke"]
address.set = { file = "/nowhere/db.url", host = "new.example" }
"#;

#[tokio::test]
async fn declared_incident_has_plan_status_page_and_report() -> Result<()> {
    let shop = Shop::open(ShopOptions { extra_config: EXTRA_CONFIG, ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    let opened = shop.run_ok(&["declare", "P0", "A payment key is on GitHub", "--since", "20m", "--public"]).await?;
    let id = opened.split_whitespace().next().context("an incident")?.to_owned();
    assert_contains(
        &shop.run_ok(&["status"]).await?,
        &[&id, "A payment key is on GitHub", "declared by", "failoverd close"],
    );
    assert_contains(&shop.run_failing(1, &["declare", "P9", "something else"]).await?, &["there is no severity P9"]);

    // A step that would fail is detected before the first change.
    let broken = ["execute", "broken", "--yes", "--incident", &id];
    assert_contains(
        &shop.run_failing(3, &broken).await?,
        &["nothing was done", "address: /nowhere/db.url cannot be read", "--anyway"],
    );
    assert_eq!(shop.hooks.request_count_for("/revoke"), 0);
    shop.run_ok(&["execute", "rotate", "--yes", "--incident", &id]).await?;
    shop.wait_for_run_end().await?;
    assert_eq!(shop.hooks.request_count_for("/revoke"), 1);
    assert_contains(&shop.run_ok(&["close", "--note", "rotated"]).await?, &[&format!("{id} is closed")]);
    assert_contains(&shop.run_ok(&["report", &id]).await?, &["A payment key is on GitHub", "rotate", "rotated"]);
    assert_contains(&shop.run_ok(&["follow-up", "list"]).await?, &["post-mortem"]);
    let pages = || {
        let request = shop.hooks.recorded_requests().into_iter().filter(|request| request.path == "/page");
        request.filter_map(|request| serde_json::from_str::<Value>(&request.body).ok()).collect::<Vec<_>>()
    };
    eventually(SOON, "the status page", async || {
        let status: Vec<String> =
            pages().iter().filter_map(|page| page["status"].as_str().map(str::to_owned)).collect();
        ensure!(status.first().is_some_and(|first| first == "investigating"), "{status:?}");
        ensure!(status.last().is_some_and(|last| last == "resolved"), "{status:?}");
        Ok(())
    })
    .await?;
    ensure!(!format!("{:?}", pages()).contains("payment key"), "customers read nothing of ours");
    Ok(())
}

#[tokio::test]
async fn rows_are_counted_periodically() -> Result<()> {
    let server = Postgres::primary(PgOptions::default()).await?;
    let url = server.url();
    psql(&url, "CREATE TABLE companies AS SELECT generate_series(1, 7) AS id")?;
    let dir = tempfile::tempdir()?;
    let (file, secret) = (dir.path().join("counts.json"), dir.path().join("db.url"));
    std::fs::write(&secret, &url)?;
    let extra_config = format!(
        "[counts.shop]\nurl = {{ file = {secret:?} }}\ntables = [\"companies\"]\nfile = {file:?}\nevery = \"1s\"\n\
         keep = \"1h\"\n[plans.compare.steps.rows]\n\
         postgres.compare_counts = {{ url = {{ file = {secret:?} }}, file = {file:?}, max_age = \"1m\" }}\n"
    );
    let shop = Shop::open(ShopOptions { extra_config: &extra_config, ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    eventually(SOON, "two counts", async || {
        let text = std::fs::read_to_string(&file)?;
        ensure!(text.lines().count() > 1 && text.contains("\"companies\":7"), "{text}");
        Ok(())
    })
    .await?;
    shop.run_ok(&["execute", "compare", "--yes"]).await?;
    let run = shop.wait_for_run_end().await?;
    assert_contains(&run.steps[0].detail, &["companies: 7", "as of 2"]);
    Ok(())
}

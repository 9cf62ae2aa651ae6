//! Proving the way to people before it is needed: test pages, the readiness of receivers, heartbeats, and maintenance.

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains, stop};
use fleet::servers::http_app::{LocalApp, MockResponse};
use fleet::{port, wait_until};

#[tokio::test]
async fn test_page_reaches_operators_only_and_is_resolved() -> Result<()> {
    let extra_config = r#"
[notify.pager]
pagerduty = { routing_key = { env = "ROUTING_KEY" }, url = "HOOKS" }
[notify.clients]
audience = "customers"
webhook = { url = "HOOKS/clients" }
"#;
    let mut shop = Shop::open(ShopOptions { extra_config, ..ShopOptions::default() }).await?;
    shop.set_env("ROUTING_KEY", "0123456789abcdef0123456789abcdef");
    shop.run_ok(&["notify", "test", "--dry-run"]).await?;
    assert!(shop.notices().is_empty() && shop.hooks.request_count_for("/v2/enqueue") == 0);

    let output = shop.run_ok(&["notify", "test", "--resolve-after", "0s"]).await?;
    assert_contains(&output, &["chat: test page accepted", "pager: test page accepted", "clients: ready"]);
    assert_contains(&shop.notices().concat(), &["TEST of the receiver chat"]);
    assert_eq!(shop.hooks.request_count_for("/clients"), 0);
    let requests = shop.hooks.recorded_requests();
    let events: Vec<Value> = requests.iter().filter_map(|request| serde_json::from_str(&request.body).ok()).collect();
    let [trigger, resolve] = events.as_slice() else { panic!("{events:#?}") };
    assert_eq!((&trigger["event_action"], &resolve["event_action"]), (&"trigger".into(), &"resolve".into()));
    assert_eq!(trigger["dedup_key"], resolve["dedup_key"]);

    shop.chat.set(Some(MockResponse::status(403)));
    let failed = shop.run(&["notify", "test", "chat"]).await?;
    assert_eq!(failed.status.code(), Some(1));
    assert_contains(&failed.stdout, &["chat: FAILED", "403"]);
    Ok(())
}

#[tokio::test]
async fn dead_receiver_is_announced_and_the_last_one_stops_the_heartbeat() -> Result<()> {
    let outside = LocalApp::start("outside").await?;
    let extra_config = format!(
        "[heartbeat]\nurl = \"{}\"\nevery = \"1s\"\n[notify.gone]\nwebhook = {{ url = \"http://127.0.0.1:{}/\" }}",
        outside.url_for("/ping"),
        port()?
    );
    let mut shop = Shop::open(ShopOptions { extra_config: &extra_config, ..ShopOptions::default() }).await?;
    shop.set_env("FAILOVERD__READINESS__EVERY", "10s");
    let mut daemon = shop.start().await?;
    // Each reload starts a check at once.
    let mut recheck = async || -> Result<()> {
        let last = shop.client()?.status().await?.receivers.first().map(|receiver| receiver.at);
        daemon.signal(rustix::process::Signal::HUP)?;
        shop.wait_for_status("a check", |status| status.receivers.first().map(|receiver| receiver.at) > last).await?;
        Ok(())
    };
    recheck().await?;
    recheck().await?;
    shop.wait_for_notice("receiver gone is not ready").await?;
    assert_contains(&shop.run_ok(&["status"]).await?, &["RECEIVER gone IS NOT READY"]);
    let before = outside.request_count_for("/ping");
    wait_until(SOON, "another heartbeat", async || outside.request_count_for("/ping") > before).await?;

    shop.chat.set(Some(MockResponse::status(502)));
    recheck().await?;
    recheck().await?;
    let withheld = async || shop.get("/metrics").await.is_ok_and(|(_, text)| text.contains("result=\"withheld\""));
    wait_until(SOON, "a heartbeat to be withheld", withheld).await?;
    stop(&mut daemon).await
}

#[tokio::test]
async fn maintenance_window_holds_a_failover_until_it_is_ended() -> Result<()> {
    let extra_config = "[maintenance.later]\nprobes = [\"api\"]\nstart = \"2099-01-01T00:00:00Z\"\nduration = \"1h\"";
    let shop = Shop::open(ShopOptions { extra_config, ..ShopOptions::default() }).await?;
    let mut daemon = shop.start().await?;
    shop.run_ok(&["pause", "--for", "2h", "--service", "shop", "--reason", "upgrade"]).await?;
    shop.break_api();
    shop.wait_for_status("the API to be down", |status| status.probes[0].health == kernel::model::Health::Down).await?;
    assert_contains(&shop.run_ok(&["status"]).await?, &["MAINTENANCE of shop", "upgrade"]);
    ensure!(shop.client()?.incidents().await?.is_empty());
    shop.run_ok(&["resume", "--service", "shop"]).await?;
    shop.wait_for_run_end().await?;
    stop(&mut daemon).await
}

#[tokio::test]
async fn invalid_planned_windows_are_refused() -> Result<()> {
    let extra_config = r#"
[maintenance.always]
schedule = "* 2 * * *"
duration = "1d"
[maintenance.typo]
services = ["shpo"]
start = "2099-01-01 02:00"
duration = "1h"
"#;
    let shop = Shop::open(ShopOptions { extra_config, ..ShopOptions::default() }).await?;
    let output = shop.run(&["check"]).await?;
    assert_contains(
        &(output.stdout + &output.stderr),
        &["lasts until the next", "no service `shpo`", "with an offset"],
    );
    Ok(())
}

//! Editing the configuration while the daemon runs.

use anyhow::Result;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains, stop};

#[tokio::test]
async fn edit_is_applied_and_truncated_file_is_rejected() -> Result<()> {
    let options = ShopOptions { mode: "approve", daemon: "reload_on_change = true", ..ShopOptions::default() };
    let shop = Shop::open(options).await?;
    let mut daemon = shop.start().await?;
    shop.configure(ShopOptions {
        extra_config: "[probes.more]\nhttp.url = \"HOOKS/\"",
        scenario: "approvals = 2",
        ..options
    })?;
    daemon.wait_log(SOON, ": probes.more added, scenarios.outage changed").await?;
    shop.break_api();
    shop.wait_for_approval_request().await?;
    let text = std::fs::read_to_string(shop.config())?;
    let truncated = text.split("[plans.failover.steps.verify]").next().unwrap_or_default();
    std::fs::write(shop.config(), truncated)?;
    daemon.wait_log(SOON, "looks truncated").await?;
    shop.wait_for_notice("refused its new configuration").await?;
    std::fs::write(shop.config(), format!("{truncated}# meant\n"))?;
    daemon.wait_log(SOON, ": probes.more removed, plans.failover changed").await
}

#[tokio::test]
async fn reload_waits_for_its_result_and_status_shows_what_is_not_loaded() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut daemon = shop.start().await?;
    assert_contains(&shop.run_ok(&["reload"]).await?, &["has loaded its configuration", "No setting changes."]);

    shop.configure(ShopOptions { mode: "alert-only", ..ShopOptions::default() })?;
    daemon.wait_log(SOON, "was changed and is not loaded").await?;
    assert_contains(&shop.run_ok(&["status"]).await?, &["NOT LOADED", "was changed"]);
    assert_contains(&shop.run_ok(&["reload"]).await?, &["! The mode changes from auto to alert-only"]);
    let status = shop.run_json(&["status"]).await?;
    assert_eq!((status["mode"].as_str(), status.get("config")), (Some("alert-only"), None));

    std::fs::create_dir(shop.dir().join("conf.d"))?;
    let fragment = shop.dir().join("conf.d/team.toml");
    std::fs::write(&fragment, "[policy]\ncool_dwn = \"1m\"\n")?;
    assert_contains(&shop.run_failing(2, &["reload"]).await?, &["keeps the previous one", "team.toml:2:1", "cool_dwn"]);
    assert_contains(&shop.run_ok(&["status"]).await?, &["RELOAD REFUSED", "team.toml:2:1"]);

    std::fs::write(&fragment, "[history]\nkeep = \"2d\"\n")?;
    assert_contains(&shop.run_ok(&["reload"]).await?, &["`history.keep` changes", "restart the daemon"]);
    let status = shop.run_json(&["status"]).await?;
    assert_eq!(status["config"], serde_json::json!({ "needs_restart": ["[history]"] }));
    Ok(())
}

#[tokio::test]
async fn start_rejects_what_a_reload_would_and_the_last_scenario_can_be_removed() -> Result<()> {
    let shop = Shop::open(ShopOptions { mode: "approve", ..ShopOptions::default() }).await?;
    let kept = shop.dir().join("accepted.json");
    let flag = format!("--keep-config={}", kept.display());
    let start = async || {
        let daemon = shop.command(&["run", &flag]).start()?;
        fleet::eventually(SOON, "the daemon", async || shop.run_ok(&["status"]).await).await?;
        anyhow::Ok(daemon)
    };
    let mut main: toml::Table = std::fs::read_to_string(shop.config())?.parse()?;
    let scenarios: toml::Table = main.remove_entry("scenarios").into_iter().collect();
    let (fragment, head) = (shop.dir().join("conf.d/shop.toml"), scenarios.to_string());
    std::fs::create_dir(shop.dir().join("conf.d"))?;
    std::fs::write(shop.config(), main.to_string())?;
    std::fs::write(&fragment, format!("{head}[probes.more]\ntcp.address = \"{}\"\n", shop.metrics()))?;
    let mut daemon = shop.wait_until_up(start().await?).await?;
    shop.break_api();
    shop.wait_for_approval_request().await?;
    let accepted = std::fs::read_to_string(&kept)?;

    for (text, reason) in [("", "has become empty"), (head.as_str(), "an incident is open")] {
        stop(&mut daemon).await?;
        std::fs::write(&fragment, text)?;
        daemon = start().await?;
        daemon.wait_log(SOON, reason).await?;
        shop.wait_for_notice("refused its new configuration").await?;
        assert!(shop.client()?.status().await?.probe(&"more".into()).is_some());
        assert_eq!(std::fs::read_to_string(&kept)?, accepted);
    }

    std::fs::remove_file(&fragment)?;
    assert_contains(&shop.run_failing(2, &["reload"]).await?, &["restart failoverd if this is intended"]);
    stop(&mut daemon).await?;
    let _daemon = start().await?;
    shop.wait_for_notice("watches nothing any more").await?;
    assert!(shop.client()?.status().await?.scenarios.is_empty());
    assert!(!std::fs::read_to_string(&kept)?.contains("probes.more"));
    Ok(())
}

#[tokio::test]
async fn daemon_with_a_bad_file_starts_from_the_last_accepted_one() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let flag = format!("--keep-config={}", shop.dir().join("accepted.json").display());
    let start = async || shop.wait_until_up(shop.command(&["run", &flag]).start()?).await;
    let mode = async || anyhow::Ok(shop.run_json(&["status"]).await?["mode"].take());
    stop(&mut start().await?).await?;
    let good = std::fs::read_to_string(shop.config())?;

    std::fs::write(shop.config(), format!("{good}\n[broken"))?;
    assert_contains(&shop.run_failing(2, &["run"]).await?, &["nothing was started"]);
    let mut daemon = start().await?;
    shop.wait_for_notice("refused its new configuration").await?;
    assert_contains(&shop.run_ok(&["status"]).await?, &["RELOAD REFUSED"]);
    assert_eq!(mode().await?, "approve");
    std::fs::write(shop.config(), format!("{good}\n[probes.more]\ntcp.address = \"{}\"", shop.metrics()))?;
    shop.run_ok(&["reload"]).await?;
    assert_eq!(mode().await?, "auto");
    stop(&mut daemon).await?;

    std::fs::write(shop.config(), format!("aprovals = 1\n{good}"))?;
    let _daemon = start().await?;
    assert!(shop.client()?.status().await?.probe(&"more".into()).is_some(), "the reloaded file was kept");
    shop.break_api();
    shop.wait_for_run_end().await.map(drop)
}

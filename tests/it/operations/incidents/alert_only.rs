//! Alert-only mode, set by the configuration, by the flag or at run time.

use anyhow::Result;
use kernel::model::{Decision, RunResult};

use crate::operations::shop::{Shop, ShopOptions, assert_contains, stop};

/// Asserts that the daemon reports what it would do and cannot be made to act.
async fn assert_only_alerts(shop: &Shop) -> Result<()> {
    shop.break_api();
    let incident = shop.wait_for_incident("the alert", |incident| incident.decision == Some(Decision::Alert)).await?;
    shop.wait_for_notice("alert-only, it would act now").await?;
    assert_contains(&shop.run_failing(3, &["failover", "outage", "--yes"]).await?, &["alert-only"]);
    assert_contains(&shop.run_ok(&["approve", incident.id.as_str()]).await?, &["not started yet: alert only"]);
    assert_eq!((shop.hooks.request_count(), shop.client()?.runs().await?.len()), (0, 0));
    assert_contains(&shop.run_ok(&["explain"]).await?, &["It never acts in mode alert-only"]);
    Ok(())
}

#[tokio::test]
async fn configured_mode_only_alerts() -> Result<()> {
    let shop = Shop::open(ShopOptions { mode: "alert-only", ..ShopOptions::default() }).await?;
    let _daemon = shop.start().await?;
    assert_only_alerts(&shop).await
}

#[tokio::test]
async fn flag_cannot_be_overridden() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut daemon = shop.wait_until_up(shop.command(&["run", "--alert-only"]).start()?).await?;
    assert_contains(&shop.run_ok(&["status"]).await?, &["mode alert-only"]);
    assert_contains(&shop.run_failing(3, &["mode", "auto"]).await?, &["started with --alert-only"]);
    assert_only_alerts(&shop).await?;
    daemon.reload(crate::operations::shop::SOON, "configuration reloaded").await?;
    assert_contains(&shop.run_failing(3, &["failover", "outage", "--yes"]).await?, &["alert-only"]);
    stop(&mut daemon).await?;
    assert_eq!(shop.hooks.request_count(), 0);
    Ok(())
}

/// A mode set at run time survives a restart, until it is reset.
#[tokio::test]
async fn runtime_mode_survives_restart() -> Result<()> {
    let shop = Shop::open(ShopOptions::default()).await?;
    let mut daemon = shop.start().await?;
    assert_contains(&shop.run_ok(&["mode", "alert-only"]).await?, &["mode is alert-only"]);
    stop(&mut daemon).await?;
    let _daemon = shop.start().await?;
    assert_contains(&shop.run_ok(&["status"]).await?, &["mode alert-only, set by root (uid 0)"]);
    assert_only_alerts(&shop).await?;
    assert_contains(&shop.run_ok(&["mode", "config"]).await?, &["the configuration's again: auto"]);
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    Ok(())
}

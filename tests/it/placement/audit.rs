//! The audit log says what happened to a service.

use anyhow::Result;
use serde_json::json;

use super::shop::{EAST, Shop, WEST};
use fleet::daemon::WAIT_TIMEOUT;
use fleet::kube::{BACKUP_CONTEXT, Kube};
use fleet::servers::http_app::{LocalApp, MockResponse};
use fleet::two_way::database::REGIONS;

/// Starts a switchover that promotes west, and then stops at a step that fails.
async fn stop_after_promotion(cache: &LocalApp) -> Result<Shop> {
    cache.set(Some(MockResponse::status(400)));
    let step = format!(r#"steps.warm = {{ stage = "before_traffic", http.request.url = "{}" }}"#, cache.url());
    let shop = Shop::start_with(&["shop"], step).await?;
    shop.run(&["switchover", "shop", "--to", REGIONS[WEST], "--yes"]).await?;
    shop.wait_for_audit(json!({ "kind": "step_parked", "step": "warm" })).await?;
    // The way back has the step too.
    cache.set(None);
    Ok(shop)
}

#[tokio::test]
async fn abort_after_the_promotion_and_the_lifted_fence_are_named() -> Result<()> {
    let cache = LocalApp::start("cache").await?;
    let shop = stop_after_promotion(&cache).await?;

    shop.run(&["abort"]).await?;
    shop.wait_for_audit(json!({ "kind": "run_aborting", "cause": "operator", "compensate": false })).await?;
    let entries = shop.wait_for_audit(json!({ "kind": "run_started", "trigger": "lift_fence" })).await?;
    assert_eq!(entries.iter().find(|entry| entry.to_string().contains("target_down")), None);
    assert!(shop.output(&["audit", "list"]).await?.contains(", automatic, to lift a fence or a hold  {"));
    shop.wait_until_protected(EAST).await?;
    shop.run(&["audit", "verify"]).await
}

#[tokio::test]
async fn superseded_move_is_named() -> Result<()> {
    let cache = LocalApp::start("cache").await?;
    let shop = stop_after_promotion(&cache).await?;

    shop.run(&["failover", "shop@us-east-1", "--allow-data-loss", "1h", "--yes"]).await?;
    let entries = shop.wait_for_audit(json!({ "kind": "run_aborting", "cause": "superseded" })).await?;
    assert!(entries.iter().any(|entry| entry["trigger"]["reinstate"]["by"].is_string()), "{entries:?}");
    shop.wait_until_protected(EAST).await
}

#[tokio::test]
async fn resize_is_named() -> Result<()> {
    let kube = Kube::fake().await?;
    kube.create_deployment("shop", REGIONS[EAST], 3).await?;
    kube.create_deployment("shop", REGIONS[WEST], 1).await?;
    let compute = format!(
        r#"compute.kubernetes = {{ kubeconfig = {:?}, context = "{BACKUP_CONTEXT}", deployment = "shop/{{region}}", replicas = 3 }}"#,
        kube.kubeconfig()
    );
    let mut shop = Shop::start_with(&["shop"], compute).await?;
    shop.stop().await?;
    shop.promote_by_hand(WEST).await?;
    shop.set_switch(WEST, true)?;
    shop.set_switch(EAST, false)?;

    shop.resume()?;
    let entries = shop.wait_for_audit(json!({ "kind": "run_started", "trigger": "resize" })).await?;
    for kind in ["roles_changed", "resizes_changed"] {
        assert!(entries.iter().any(|entry| entry["kind"] == kind && entry["service"] == "shop"), "{kind}");
    }
    kube.wait_ready("shop", REGIONS[WEST], 3, WAIT_TIMEOUT).await
}

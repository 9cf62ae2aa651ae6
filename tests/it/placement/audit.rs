//! The audit log says what happened to a service.

use anyhow::Result;
use serde_json::json;

use super::testbed::{Daemon, EAST, Regions, WEST};
use crate::fleet::kube::{BACKUP_CONTEXT, Kube};
use crate::fleet::servers::http_app::{LocalApp, MockResponse};

/// Starts a switchover that promotes west, and then stops at a step that fails.
async fn stop_after_promotion(regions: &Regions, cache: &LocalApp) -> Result<Daemon> {
    cache.set(Some(MockResponse::status(400)));
    let step = format!(r#"steps.warm = {{ stage = "before_traffic", http.request.url = "{}" }}"#, cache.url());
    let daemon = Daemon::start_with("first-daemon", regions, &["shop"], step).await?;
    daemon.wait_until_protected(regions, EAST).await?;
    daemon.run(&["switchover", "shop", "--to", "west", "--yes"]).await?;
    daemon.wait_for_audit(json!({ "kind": "step_parked", "step": "warm" })).await?;
    // The way back has the step too.
    cache.set(None);
    Ok(daemon)
}

#[tokio::test]
async fn abort_after_the_promotion_and_the_lifted_fence_are_named() -> Result<()> {
    let (regions, cache) = (Regions::start().await?, LocalApp::start("cache").await?);
    let daemon = stop_after_promotion(&regions, &cache).await?;

    daemon.run(&["abort"]).await?;
    daemon.wait_for_audit(json!({ "kind": "run_aborting", "cause": "operator", "compensate": false })).await?;
    let entries = daemon.wait_for_audit(json!({ "kind": "run_started", "trigger": "lift_fence" })).await?;
    assert_eq!(entries.iter().find(|entry| entry.to_string().contains("target_down")), None);
    assert!(daemon.output(&["audit", "list"]).await?.contains(", automatic, to lift a fence or a hold  {"));
    daemon.wait_until_protected(&regions, EAST).await?;
    daemon.run(&["audit", "verify"]).await
}

#[tokio::test]
async fn superseded_move_is_named() -> Result<()> {
    let (regions, cache) = (Regions::start().await?, LocalApp::start("cache").await?);
    let daemon = stop_after_promotion(&regions, &cache).await?;

    daemon.run(&["failover", "shop@east", "--allow-data-loss", "1h", "--yes"]).await?;
    let entries = daemon.wait_for_audit(json!({ "kind": "run_aborting", "cause": "superseded" })).await?;
    assert!(entries.iter().any(|entry| entry["trigger"]["reinstate"]["by"].is_string()), "{entries:?}");
    daemon.wait_until_protected(&regions, EAST).await
}

#[tokio::test]
async fn resize_is_named() -> Result<()> {
    let (regions, kube) = (Regions::start().await?, Kube::fake().await?);
    kube.create_deployment("shop", "east", 3).await?;
    kube.create_deployment("shop", "west", 1).await?;
    let compute = format!(
        r#"compute.kubernetes = {{ kubeconfig = {:?}, context = "{BACKUP_CONTEXT}", deployment = "shop/{{region}}", replicas = 3 }}"#,
        kube.kubeconfig()
    );
    let mut daemon = Daemon::start_with("first-daemon", &regions, &["shop"], compute).await?;
    daemon.wait_until_protected(&regions, EAST).await?;
    daemon.stop().await?;
    regions.redis[WEST].call::<()>(&["REPLICAOF", "NO", "ONE"]).await?;
    daemon.set_switch(WEST, true)?;
    daemon.set_switch(EAST, false)?;

    daemon.resume()?;
    let entries = daemon.wait_for_audit(json!({ "kind": "run_started", "trigger": "resize" })).await?;
    for kind in ["roles_changed", "resizes_changed"] {
        assert!(entries.iter().any(|entry| entry["kind"] == kind && entry["service"] == "shop"), "{kind}");
    }
    kube.wait_ready("shop", "west", 3, crate::fixture::WAIT_TIMEOUT).await
}

//! The effects of a write: replicas becoming ready, and watch events.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, TryStreamExt};
use kube::api::{PostParams, WatchEvent, WatchParams};
use serde_json::json;

use super::{EPOCH_ANNOTATION, WAIT_TIMEOUT, default_params, merge_patch, resource_version, settled_deployment};
use fleet::kube::{BACKUP_CONTEXT, Kube, count_pods, deployment};

pub(super) async fn replicas_become_ready_after_the_delay(kube: &Kube) -> Result<()> {
    let (api, _) = settled_deployment(kube, "ready", 1).await?;
    api.patch_scale("api", &default_params(), &merge_patch(json!({ "spec": { "replicas": 4 } }))).await?;
    kube.wait_ready("ready", "api", 4, WAIT_TIMEOUT).await?;
    let current = api.get("api").await?;
    let status = current.status.context("no status")?;
    ensure!(status.observed_generation == current.metadata.generation, "not observed: {status:?}");
    ensure!(status.available_replicas == Some(4) && status.updated_replicas == Some(4), "status {status:?}");
    ensure!(status.unavailable_replicas.is_none(), "a zero is left out");
    ensure!(count_pods(kube.client(BACKUP_CONTEXT).await?, "ready", "api").await? == (4, 4));
    Ok(())
}

pub(super) async fn rollout_can_be_stalled_and_released(kube: &Kube) -> Result<()> {
    let (api, _) = settled_deployment(kube, "held", 1).await?;
    kube.set_ready_delay(Duration::MAX);
    api.patch_scale("api", &default_params(), &merge_patch(json!({ "spec": { "replicas": 3 } }))).await?;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while api.get("api").await?.status.and_then(|status| status.replicas) != Some(3) {
        ensure!(Instant::now() < deadline, "the new replicas were never made");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    ensure!(kube.ready_replicas("held", "api").await? == 1, "ready without the delay");
    kube.set_ready_delay(Duration::ZERO);
    kube.wait_ready("held", "api", 3, WAIT_TIMEOUT).await
}

pub(super) async fn scaling_down_is_observed(kube: &Kube) -> Result<()> {
    let (api, _) = settled_deployment(kube, "down", 3).await?;
    api.patch_scale("api", &default_params(), &merge_patch(json!({ "spec": { "replicas": 0 } }))).await?;
    kube.wait_ready("down", "api", 0, WAIT_TIMEOUT).await?;
    let status = api.get("api").await?.status.context("no status")?;
    ensure!(status.ready_replicas.is_none(), "a zero is left out: {status:?}");
    Ok(())
}

pub(super) async fn watch_reports_each_change(kube: &Kube) -> Result<()> {
    let (api, before) = settled_deployment(kube, "watch", 1).await?;
    let params = WatchParams::default().fields("metadata.name=api").timeout(20);
    let mut initial = api.watch(&params, "0").await?.boxed();
    match initial.try_next().await?.context("the watch ended")? {
        WatchEvent::Added(added) => ensure!(added.metadata.uid == before.metadata.uid),
        other => bail!("expected what there is as Added, got {other:?}"),
    }
    let mut changes = api.watch(&params, resource_version(&before)).await?.boxed();
    api.create(&PostParams::default(), &deployment("other", 0)).await?;
    api.patch(
        "api",
        &default_params(),
        &merge_patch(json!({ "metadata": { "annotations": { EPOCH_ANNOTATION: "9" } } })),
    )
    .await?;
    match changes.try_next().await?.context("the watch ended")? {
        WatchEvent::Modified(modified) => {
            ensure!(modified.metadata.name.as_deref() == Some("api"), "an event of another object");
            ensure!(
                modified.metadata.annotations.unwrap_or_default().get(EPOCH_ANNOTATION).map(String::as_str)
                    == Some("9")
            );
        }
        other => bail!("expected Modified, got {other:?}"),
    }
    kube.delete("watch", "api").await?;
    loop {
        match changes.try_next().await?.context("the watch ended")? {
            WatchEvent::Deleted(deleted) if deleted.metadata.name.as_deref() == Some("api") => break,
            // The controller updates the status after the annotation change.
            WatchEvent::Modified(modified) if modified.metadata.name.as_deref() == Some("api") => {}
            other => bail!("expected Deleted, got {other:?}"),
        }
    }
    let mut short = api.watch(&WatchParams::default().timeout(1), resource_version(&before)).await?.boxed();
    while short.try_next().await?.is_some() {}
    Ok(())
}

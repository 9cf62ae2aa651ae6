//! Writes: scale, patches, preconditions, generations.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::autoscaling::v1::Scale;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{Api, ListParams, Patch, PatchParams, PostParams};
use serde_json::json;

use super::{
    CONFLICT_MESSAGE, EPOCH_ANNOTATION, WAIT_TIMEOUT, default_params, expect_status, expect_status_message,
    merge_patch, new_deployment, resource_version, settled_deployment, wait_until_settled,
};
use fleet::kube::{BACKUP_CONTEXT, Kube, RESTRICTED_CONTEXT, deployment};

pub(super) async fn creates_lists_and_deletes(kube: &Kube) -> Result<()> {
    let (api, created) = new_deployment(kube, "crud", 2).await?;
    ensure!(
        created.metadata.generation == Some(1)
            && created.metadata.uid.is_some()
            && !resource_version(&created).is_empty()
    );
    ensure!(created.metadata.creation_timestamp.is_some());
    let message = "deployments.apps \"api\" already exists";
    expect_status_message(
        api.create(&PostParams::default(), &deployment("api", 1)).await,
        409,
        "AlreadyExists",
        message,
    )?;
    api.create(&PostParams::default(), &deployment("web", 1)).await?;
    let names = |list: Vec<Deployment>| list.into_iter().filter_map(|item| item.metadata.name).collect::<Vec<_>>();
    let listed = api.list(&ListParams::default()).await?;
    ensure!(listed.metadata.resource_version.as_deref().is_some_and(|version| version != "0"), "no list version");
    ensure!(names(listed.items) == ["api", "web"]);
    ensure!(names(api.list(&ListParams::default().labels("app=web")).await?.items) == ["web"]);
    ensure!(names(api.list(&ListParams::default().fields("metadata.name=api")).await?.items) == ["api"]);
    let all_namespaces: Api<Deployment> = Api::all(kube.client(BACKUP_CONTEXT).await?);
    let all_namespaces = all_namespaces.list(&ListParams::default()).await?.items;
    ensure!(all_namespaces.iter().filter(|item| item.metadata.namespace.as_deref() == Some("crud")).count() == 2);
    let namespaces: Api<Namespace> = Api::all(kube.client(BACKUP_CONTEXT).await?);
    ensure!(namespaces.get("crud").await?.metadata.name.as_deref() == Some("crud"));
    kube.delete("crud", "api").await?;
    ensure!(api.get_opt("api").await?.is_none(), "still there after its deletion");
    Ok(())
}

pub(super) async fn scale_is_read_and_patched(kube: &Kube) -> Result<()> {
    let (api, before) = settled_deployment(kube, "scale", 2).await?;
    let scale = api.get_scale("api").await?;
    ensure!(scale.spec.as_ref().and_then(|spec| spec.replicas) == Some(2), "scale {scale:?}");
    let status = scale.status.context("no scale status")?;
    ensure!(status.replicas == 2 && status.selector.as_deref() == Some("app=api"), "status {status:?}");
    ensure!(
        scale.metadata.resource_version == before.metadata.resource_version,
        "another version than its deployment's"
    );
    ensure!(scale.metadata.uid == before.metadata.uid);
    let patch =
        merge_patch(json!({ "metadata": { "resourceVersion": resource_version(&before) }, "spec": { "replicas": 5 } }));
    let scaled = api.patch_scale("api", &default_params(), &patch).await?;
    ensure!(scaled.spec.and_then(|spec| spec.replicas) == Some(5));
    ensure!(scaled.metadata.resource_version != before.metadata.resource_version, "the version did not move");
    let after = api.get("api").await?;
    ensure!(kube.replicas("scale", "api").await? == 5 && after.metadata.generation == Some(2));
    Ok(())
}

pub(super) async fn scale_of_zero_reads_as_none(kube: &Kube) -> Result<()> {
    let (api, _) = settled_deployment(kube, "zero", 0).await?;
    // Go omits a zero. A client that treats this as a missing value cannot scale a pilot light up.
    ensure!(api.get_scale("api").await?.spec.is_some_and(|spec| spec.replicas.is_none()));
    ensure!(kube.replicas("zero", "api").await? == 0, "the deployment itself does say zero");
    let mut scale: Scale = api.get_scale("api").await?;
    scale.spec.get_or_insert_default().replicas = Some(3);
    api.replace_scale("api", &PostParams::default(), &scale).await?;
    ensure!(kube.replicas("zero", "api").await? == 3);
    api.patch_scale("api", &default_params(), &merge_patch(json!({ "spec": { "replicas": 0 } }))).await?;
    ensure!(kube.replicas("zero", "api").await? == 0);
    Ok(())
}

pub(super) async fn annotations_bump_generation_and_labels_do_not(kube: &Kube) -> Result<()> {
    let (api, before) = settled_deployment(kube, "generation", 1).await?;
    let labelled = merge_patch(json!({ "metadata": { "labels": { "tier": "front" } } }));
    let labelled = api.patch("api", &default_params(), &labelled).await?;
    ensure!(labelled.metadata.generation == before.metadata.generation, "a label is a new generation");
    // Writing the epoch annotation increments the generation, so waiting for observedGeneration waits for the
    // controller again.
    let marked = api
        .patch(
            "api",
            &default_params(),
            &merge_patch(json!({ "metadata": { "annotations": { EPOCH_ANNOTATION: "7" } } })),
        )
        .await?;
    ensure!(marked.metadata.generation == before.metadata.generation.map(|number| number + 1), "an annotation is not");
    ensure!(
        marked
            .metadata
            .annotations
            .is_some_and(|annotations| annotations.contains_key("deployment.kubernetes.io/revision"))
    );
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while api.get("api").await?.status.and_then(|status| status.observed_generation) != marked.metadata.generation {
        ensure!(Instant::now() < deadline, "the new generation was never observed");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

pub(super) async fn scale_patch_loses_annotations(kube: &Kube) -> Result<()> {
    let (api, _) = settled_deployment(kube, "lost", 1).await?;
    let patch =
        merge_patch(json!({ "metadata": { "annotations": { EPOCH_ANNOTATION: "7" } }, "spec": { "replicas": 2 } }));
    api.patch_scale("api", &default_params(), &patch).await?;
    let after = api.get("api").await?;
    ensure!(
        !after.metadata.annotations.unwrap_or_default().contains_key(EPOCH_ANNOTATION),
        "the epoch came through the scale"
    );
    Ok(())
}

pub(super) async fn stale_scale_conflicts(kube: &Kube) -> Result<()> {
    let (api, stale) = settled_deployment(kube, "stale-scale", 1).await?;
    let mut put = api.get_scale("api").await?;
    api.patch("api", &default_params(), &merge_patch(json!({ "metadata": { "annotations": { "by": "another" } } })))
        .await?;
    let patch =
        merge_patch(json!({ "metadata": { "resourceVersion": resource_version(&stale) }, "spec": { "replicas": 9 } }));
    expect_status_message(api.patch_scale("api", &default_params(), &patch).await, 409, "Conflict", CONFLICT_MESSAGE)?;
    put.spec.get_or_insert_default().replicas = Some(9);
    expect_status_message(
        api.replace_scale("api", &PostParams::default(), &put).await,
        409,
        "Conflict",
        CONFLICT_MESSAGE,
    )?;
    ensure!(kube.replicas("stale-scale", "api").await? == 1, "a refused write changed something");
    put.metadata.resource_version = None;
    api.replace_scale("api", &PostParams::default(), &put).await?;
    ensure!(kube.replicas("stale-scale", "api").await? == 9, "without a version it is unconditional");
    Ok(())
}

pub(super) async fn stale_patch_conflicts(kube: &Kube) -> Result<()> {
    let (api, stale) = settled_deployment(kube, "stale-patch", 1).await?;
    let epoch = |version: &str, epoch: &str| json!({ "metadata": { "resourceVersion": version, "annotations": { EPOCH_ANNOTATION: epoch } } });
    api.patch("api", &default_params(), &merge_patch(epoch(resource_version(&stale), "7"))).await?;
    expect_status_message(
        api.patch("api", &default_params(), &merge_patch(epoch(resource_version(&stale), "6"))).await,
        409,
        "Conflict",
        CONFLICT_MESSAGE,
    )?;
    let strategic = Patch::Strategic(epoch(resource_version(&stale), "6"));
    expect_status_message(api.patch("api", &default_params(), &strategic).await, 409, "Conflict", CONFLICT_MESSAGE)?;
    let current = api.get("api").await?;
    ensure!(current.metadata.annotations.unwrap_or_default().get(EPOCH_ANNOTATION).map(String::as_str) == Some("7"));
    let mut replacement = stale.clone();
    replacement.spec.get_or_insert_default().replicas = Some(4);
    expect_status_message(
        api.replace("api", &PostParams::default(), &replacement).await,
        409,
        "Conflict",
        CONFLICT_MESSAGE,
    )?;
    // The controller has yet to observe the new annotation, and its status update is also a write.
    replacement.metadata.resource_version = wait_until_settled(&api, 1).await?.metadata.resource_version;
    api.replace("api", &PostParams::default(), &replacement).await?;
    ensure!(kube.replicas("stale-patch", "api").await? == 4);
    Ok(())
}

pub(super) async fn one_patch_scales_and_sets_epoch(kube: &Kube) -> Result<()> {
    let (api, before) = settled_deployment(kube, "epoch", 1).await?;
    let patch = merge_patch(json!({
        "metadata": { "resourceVersion": resource_version(&before), "annotations": { EPOCH_ANNOTATION: "8" } },
        "spec": { "replicas": 3 },
    }));
    let after = api.patch("api", &default_params(), &patch).await?;
    ensure!(
        after.metadata.annotations.clone().unwrap_or_default().get(EPOCH_ANNOTATION).map(String::as_str) == Some("8")
    );
    ensure!(after.spec.and_then(|spec| spec.replicas) == Some(3) && after.metadata.generation == Some(2));
    expect_status_message(api.patch("api", &default_params(), &patch).await, 409, "Conflict", CONFLICT_MESSAGE)
}

pub(super) async fn no_op_write_changes_nothing(kube: &Kube) -> Result<()> {
    let (api, before) = settled_deployment(kube, "equal", 2).await?;
    let no_op = merge_patch(json!({ "spec": { "replicas": 2 } }));
    let after = api.patch("api", &default_params(), &no_op).await?;
    ensure!(resource_version(&after) == resource_version(&before), "the version moved");
    // On newer servers this may change the resourceVersion, because it updates `managedFields`.
    api.patch_scale("api", &default_params(), &no_op).await?;
    ensure!(api.get("api").await?.metadata.generation == before.metadata.generation, "the generation moved");
    Ok(())
}

pub(super) async fn negative_scale_is_invalid(kube: &Kube) -> Result<()> {
    let (api, _) = settled_deployment(kube, "negative", 1).await?;
    let patch = merge_patch(json!({ "spec": { "replicas": -1 } }));
    let problem = "spec.replicas: Invalid value: -1: must be greater than or equal to 0";
    let message = format!("Scale.autoscaling \"api\" is invalid: {problem}");
    expect_status_message(api.patch_scale("api", &default_params(), &patch).await, 422, "Invalid", &message)?;
    let message = format!("Deployment.apps \"api\" is invalid: {problem}");
    expect_status_message(api.patch("api", &default_params(), &patch).await, 422, "Invalid", &message)
}

pub(super) async fn dry_run_changes_nothing(kube: &Kube) -> Result<()> {
    let (api, before) = settled_deployment(kube, "dry", 1).await?;
    let dry_run_params = PatchParams { dry_run: true, ..PatchParams::default() };
    let patch = merge_patch(json!({ "spec": { "replicas": 6 } }));
    ensure!(api.patch_scale("api", &dry_run_params, &patch).await?.spec.and_then(|spec| spec.replicas) == Some(6));
    ensure!(api.patch("api", &dry_run_params, &patch).await?.spec.and_then(|spec| spec.replicas) == Some(6));
    ensure!(resource_version(&api.get("api").await?) == resource_version(&before), "a dry run was written");
    let reader: Api<Deployment> = Api::namespaced(kube.client(RESTRICTED_CONTEXT).await?, "dry");
    expect_status(reader.patch_scale("api", &dry_run_params, &patch).await, 403, "Forbidden")
        .context("a dry run is authorized too")?;
    Ok(())
}

pub(super) async fn strategic_merge_keeps_other_containers(kube: &Kube) -> Result<()> {
    let (api, _) = new_deployment(kube, "strategic", 0).await?;
    let containers = json!([{ "name": "sidecar", "image": "registry.invalid/sidecar:1" }]);
    let patch = json!({ "spec": { "template": { "spec": { "containers": containers } } } });
    let names = |deployment: Deployment| -> Vec<String> {
        let pod = deployment.spec.unwrap_or_default().template.spec.unwrap_or_default();
        let mut names: Vec<String> = pod.containers.into_iter().map(|container| container.name).collect();
        names.sort();
        names
    };
    ensure!(names(api.patch("api", &default_params(), &Patch::Strategic(patch.clone())).await?) == ["main", "sidecar"]);
    ensure!(
        names(api.patch("api", &default_params(), &merge_patch(patch)).await?) == ["sidecar"],
        "a merge patch replaces lists"
    );
    Ok(())
}

pub(super) async fn server_side_apply_creates_and_changes(kube: &Kube) -> Result<()> {
    let (api, _) = new_deployment(kube, "apply", 0).await?;
    let apply_params = PatchParams::apply("failoverd");
    let created = api.patch("web", &apply_params, &Patch::Apply(deployment("web", 2))).await?;
    ensure!(created.metadata.generation == Some(1));
    let changed = api.patch("web", &apply_params, &Patch::Apply(deployment("web", 3))).await?;
    ensure!(changed.spec.and_then(|spec| spec.replicas) == Some(3));
    Ok(())
}

//! Reads, authorization and error responses.

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::authorization::v1::SelfSubjectAccessReview;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{Api, ListParams, PostParams};
use serde_json::json;

use super::{default_params, expect_status, expect_status_message, merge_patch, new_deployment};
use fleet::kube::{BACKUP_CONTEXT, Kube, RESTRICTED_CONTEXT, count_pods, deployment};

pub(super) async fn serves_version_and_readiness(kube: &Kube) -> Result<()> {
    let client = kube.client(RESTRICTED_CONTEXT).await?;
    let version = client.apiserver_version().await?;
    ensure!(version.git_version.starts_with("v1."), "odd version {version:?}");
    for path in ["/readyz", "/livez"] {
        let request = axum::http::Request::get(path).body(Vec::new())?;
        ensure!(client.request_text(request).await? == "ok", "{path} is not ok");
    }
    let request = axum::http::Request::get("/apis/apps/v1/nonsense").body(Vec::new())?;
    let admin = kube.client(BACKUP_CONTEXT).await?;
    expect_status(admin.request_text(request).await, 404, "NotFound")?;
    Ok(())
}

pub(super) async fn missing_deployment_returns_404(kube: &Kube) -> Result<()> {
    let (api, _) = new_deployment(kube, "missing", 0).await?;
    let status = expect_status(api.get("gone").await, 404, "NotFound")?;
    ensure!(status.message == "deployments.apps \"gone\" not found", "message {:?}", status.message);
    let details = status.details.context("no details")?;
    ensure!((details.name.as_str(), details.group.as_str(), details.kind.as_str()) == ("gone", "apps", "deployments"));
    ensure!(api.get_opt("gone").await?.is_none());
    expect_status(api.get_scale("gone").await, 404, "NotFound")?;
    expect_status(
        api.patch("gone", &default_params(), &merge_patch(json!({ "spec": { "replicas": 1 } }))).await,
        404,
        "NotFound",
    )?;
    let scale = merge_patch(json!({ "spec": { "replicas": 1 } }));
    expect_status(api.patch_scale("gone", &default_params(), &scale).await, 404, "NotFound")?;
    expect_status(api.delete("gone", &Default::default()).await, 404, "NotFound")?;
    let missing_namespace: Api<Deployment> = Api::namespaced(kube.client(BACKUP_CONTEXT).await?, "nowhere");
    let created = missing_namespace.create(&PostParams::default(), &deployment("api", 1)).await;
    expect_status_message(created, 404, "NotFound", "namespaces \"nowhere\" not found")?;
    ensure!(
        missing_namespace.list(&ListParams::default()).await?.items.is_empty(),
        "a namespace that is not there lists as empty"
    );
    Ok(())
}

pub(super) async fn wrong_token_returns_401(kube: &Kube) -> Result<()> {
    use kube::config::{KubeConfigOptions, Kubeconfig};
    let mut file = Kubeconfig::read_from(kube.kubeconfig())?;
    for user in &mut file.auth_infos {
        let text = serde_json::to_string(&json!({ "token": "expired" }))?;
        user.auth_info = Some(serde_json::from_str(&text)?);
    }
    let mut config = kube::Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await?;
    config.default_retry = false;
    let api: Api<Deployment> = Api::namespaced(kube::Client::try_from(config)?, "default");
    expect_status_message(api.get("api").await, 401, "Unauthorized", "Unauthorized")
}

pub(super) async fn restricted_user_is_read_only(kube: &Kube) -> Result<()> {
    new_deployment(kube, "reader", 1).await?;
    let api: Api<Deployment> = Api::namespaced(kube.client(RESTRICTED_CONTEXT).await?, "reader");
    api.get("api").await?;
    api.get_scale("api").await?;
    api.list(&ListParams::default()).await?;
    count_pods(kube.client(RESTRICTED_CONTEXT).await?, "reader", "api").await?;
    let patch = merge_patch(json!({ "spec": { "replicas": 2 } }));
    let message = |verb: &str, resource: &str| {
        format!(
            "deployments.apps \"api\" is forbidden: User \"failoverd-reader\" cannot {verb} resource \"{resource}\" \
             in API group \"apps\" in the namespace \"reader\""
        )
    };
    let scaled = api.patch_scale("api", &default_params(), &patch).await;
    expect_status_message(scaled, 403, "Forbidden", &message("patch", "deployments/scale"))?;
    expect_status_message(
        api.patch("api", &default_params(), &patch).await,
        403,
        "Forbidden",
        &message("patch", "deployments"),
    )?;
    let deleted = api.delete("api", &Default::default()).await;
    expect_status_message(deleted, 403, "Forbidden", &message("delete", "deployments"))?;
    // Without read permission, even a missing object is forbidden rather than not found.
    let namespaces: Api<Namespace> = Api::all(kube.client(RESTRICTED_CONTEXT).await?);
    expect_status(namespaces.get("not-there").await, 403, "Forbidden")?;
    ensure!(kube.replicas("reader", "api").await? == 1);
    Ok(())
}

pub(super) async fn access_reviews_match_permissions(kube: &Kube) -> Result<()> {
    for (context, verb, subresource, expected) in [
        (BACKUP_CONTEXT, "patch", Some("scale"), true),
        (BACKUP_CONTEXT, "patch", None, true),
        (RESTRICTED_CONTEXT, "get", Some("scale"), true),
        (RESTRICTED_CONTEXT, "watch", None, true),
        (RESTRICTED_CONTEXT, "patch", Some("scale"), false),
        (RESTRICTED_CONTEXT, "patch", None, false),
    ] {
        let api: Api<SelfSubjectAccessReview> = Api::all(kube.client(context).await?);
        let review = serde_json::from_value(json!({ "metadata": {}, "spec": { "resourceAttributes": {
            "namespace": "review", "verb": verb, "group": "apps", "resource": "deployments", "subresource": subresource,
        } } }))?;
        let response = api.create(&PostParams::default(), &review).await?;
        let allowed = response.status.context("no status")?.allowed;
        ensure!(allowed == expected, "{context} {verb} {subresource:?}: allowed is {allowed}");
    }
    Ok(())
}

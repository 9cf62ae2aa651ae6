//! Kubernetes readiness checks against the real API server.

use std::sync::Arc;

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::ResourceQuota;
use kernel::model::Aspect;

use super::{check_finding, evaluate_readiness, evaluate_with_baseline};
use crate::actions::clients;
use crate::actions::kube::{kubectl, kubectl_with};
use fleet::kube::{BACKUP_CONTEXT, Kube, RESTRICTED_CONTEXT};

#[tokio::test]
async fn checks_deployment_quota_and_permissions() -> Result<()> {
    let kube = Kube::real().await?;
    let clients = Arc::new(clients());
    kube.create_deployment("ready", "api", 2).await?;
    kube.wait_ready("ready", "api", 2, crate::actions::WAIT_TIMEOUT).await?;
    let step = |context: &str, deployment: &str, replicas: u32| {
        let file = kube.kubeconfig().display();
        format!(
            r#"scale.kubernetes.scale = {{ kubeconfig = "{file}", context = "{context}", deployment = "{deployment}", replicas = {replicas} }}"#
        )
    };
    let before = kubectl(&kube, "-n ready get deployment api -o jsonpath={.metadata.generation}").await?;
    let baseline = evaluate_readiness(&step(BACKUP_CONTEXT, "ready/api", 5), "", &clients).await?;
    ensure!(baseline.verdict.name() == "ready", "{baseline:#?}");
    check_finding(&baseline, Aspect::Permitted, "patch deployments.apps/api in ready", "ready", "")?;
    check_finding(&baseline, Aspect::Capacity, "quota of ready", "ready", "")?;

    let readiness = evaluate_readiness(&step(BACKUP_CONTEXT, "ready/apo", 5), "", &clients).await?;
    check_finding(&readiness, Aspect::Exists, "ready/apo", "not_ready", "NotFound")?;
    let readiness = evaluate_readiness(&step(RESTRICTED_CONTEXT, "ready/api", 5), "", &clients).await?;
    check_finding(&readiness, Aspect::Permitted, "get deployments.apps/api in ready", "ready", "")?;
    check_finding(&readiness, Aspect::Permitted, "patch deployments.apps/api in ready", "not_ready", "")?;
    check_finding(&readiness, Aspect::Capacity, "quota of ready", "unknown", "resourcequotas")?;

    kubectl(&kube, "-n ready create quota small --hard=pods=4").await?;
    let readiness = evaluate_readiness(&step(BACKUP_CONTEXT, "ready/api", 5), "", &clients).await?;
    check_finding(&readiness, Aspect::Capacity, "quota of ready", "unknown", "not counted yet")?;
    // The quota controller does not run here, so write its status manually.
    let quotas: ::kube::Api<ResourceQuota> = ::kube::Api::namespaced(kube.client(BACKUP_CONTEXT).await?, "ready");
    let usage = serde_json::json!({ "status": { "hard": { "pods": "4" }, "used": { "pods": "2" } } });
    let patch = ::kube::api::Patch::Merge(usage);
    quotas.patch_status("small", &::kube::api::PatchParams::default(), &patch).await?;
    let readiness = evaluate_readiness(&step(BACKUP_CONTEXT, "ready/api", 5), "", &clients).await?;
    check_finding(&readiness, Aspect::Capacity, "quota of ready", "not_ready", "2 of 4 are used")?;
    let readiness = evaluate_readiness(&step(BACKUP_CONTEXT, "ready/api", 4), "", &clients).await?;
    check_finding(&readiness, Aspect::Capacity, "quota of ready", "ready", "")?;
    // The containers have no resource requests, so a LimitRange determines their quota usage.
    kubectl(&kube, "-n ready create quota cpu --hard=requests.cpu=1").await?;
    let usage =
        serde_json::json!({ "status": { "hard": { "requests.cpu": "1" }, "used": { "requests.cpu": "500m" } } });
    quotas.patch_status("cpu", &::kube::api::PatchParams::default(), &::kube::api::Patch::Merge(usage)).await?;
    let readiness = evaluate_readiness(&step(BACKUP_CONTEXT, "ready/api", 3), "", &clients).await?;
    check_finding(&readiness, Aspect::Capacity, "quota of ready", "not_ready", "container main has no requests.cpu")?;
    let range = serde_json::json!({
        "apiVersion": "v1", "kind": "LimitRange", "metadata": { "name": "defaults" },
        "spec": { "limits": [{ "type": "Container", "default": { "cpu": "500m" } }] },
    });
    kubectl_with(&kube, "-n ready create -f -", &range.to_string()).await?;
    for (replicas, verdict) in [(3, "ready"), (4, "not_ready")] {
        let readiness = evaluate_readiness(&step(BACKUP_CONTEXT, "ready/api", replicas), "", &clients).await?;
        check_finding(&readiness, Aspect::Capacity, "quota of ready", verdict, "")?;
    }
    let after = kubectl(&kube, "-n ready get deployment api -o jsonpath={.metadata.generation}").await?;
    ensure!(before == after, "the Deployment was changed: {before} {after}");

    kubectl(&kube, "-n ready scale deployment api --replicas=3").await?;
    let moved = evaluate_with_baseline(&step(BACKUP_CONTEXT, "ready/api", 3), "", &clients, Some(&baseline)).await?;
    let replicas = moved.drift.iter().find(|drift| drift.fact == "replicas");
    ensure!(replicas.is_some_and(|drift| drift.is.as_deref() == Some("3")), "{:?}", moved.drift);
    Ok(())
}

//! The conditions that `kubernetes.scale` waits for and its progress reports, with the real controllers and admission
//! checks.

use std::time::Duration;

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::ResourceQuota;
use kube::api::{Api, Patch, PatchParams};
use serde_json::{Value, json};

use super::super::{ActionUnderTest, WAIT_TIMEOUT, expect_accepted, expect_done, expect_impossible};
use super::{admin_action, deploy_and_wait, jsonpath, kubectl, kubectl_with, set_pod_status};
use crate::actions::{expect_in_progress, expect_not_yet};
use fleet::eventually;
use fleet::kube::{BACKUP_CONTEXT, Kube, deployment};

fn scale_action(kube: &Kube, params: Value) -> ActionUnderTest {
    admin_action(kube, "kubernetes.scale", "scale", params).with_timeout(Duration::from_secs(10))
}

async fn wait_for_evidence(step: &ActionUnderTest, text: &str) -> Result<()> {
    eventually(WAIT_TIMEOUT, text, async || {
        let evidence = expect_not_yet(step.verify_once().await)?;
        ensure!(evidence.contains(text), "{evidence}");
        Ok(())
    })
    .await
}

async fn first_pod(kube: &Kube, namespace: &str) -> Result<String> {
    eventually(WAIT_TIMEOUT, "a pod", async || {
        jsonpath(kube, &format!("-n {namespace} get pods"), ".items[0].metadata.name").await
    })
    .await
}

#[tokio::test]
async fn scale_reports_blockers_on_real_api_server() -> Result<()> {
    let kube = Kube::real().await?;
    stop_waits_for_terminating_pods(&kube).await?;
    exceeded_quota_is_reported(&kube).await?;
    evicted_pod_is_ignored(&kube).await?;
    pod_problems_are_reported(&kube).await?;
    let rollout = scale_action(&kube, json!({ "rollout": "stop/api", "replicas": 1 }));
    ensure!(expect_impossible(rollout.observe().await)?.contains("Argo Rollouts is not installed"));
    Ok(())
}

async fn stop_waits_for_terminating_pods(kube: &Kube) -> Result<()> {
    deploy_and_wait(kube, "stop", "api", 1).await?;
    let pod = first_pod(kube, "stop").await?;
    // Without a kubelet, only a finalizer keeps a deleted pod in the terminating state.
    let finalizers =
        |list: &str| format!(r#"-n stop patch pod {pod} --type=merge -p {{"metadata":{{"finalizers":{list}}}}}"#);
    kubectl(kube, &finalizers(r#"["test/hold"]"#)).await?;
    let mut canary = serde_json::to_value(deployment("api-canary", 1))?;
    let labels = json!({ "app": "api", "track": "canary" });
    (canary["spec"]["selector"]["matchLabels"], canary["spec"]["template"]["metadata"]["labels"]) =
        (labels.clone(), labels);
    kubectl_with(kube, "-n stop create -f -", &canary.to_string()).await?;
    kube.wait_ready("stop", "api-canary", 1, WAIT_TIMEOUT).await?;

    let stop = scale_action(kube, json!({ "deployment": "stop/api", "replicas": 0, "exact": true }));
    expect_accepted(stop.apply().await)?;
    wait_for_evidence(&stop, &format!("1 pods still run: {pod}")).await?;
    assert_eq!(jsonpath(kube, "-n stop get deployment api", ".status.replicas").await?, "");
    expect_in_progress(stop.observe().await)?;
    kubectl(kube, &finalizers("null")).await?;
    stop.verify().await.map(drop)
}

async fn exceeded_quota_is_reported(kube: &Kube) -> Result<()> {
    deploy_and_wait(kube, "quota", "api", 1).await?;
    let mut stateful_set = serde_json::to_value(deployment("queue", 0))?;
    (stateful_set["kind"], stateful_set["spec"]["serviceName"]) = (json!("StatefulSet"), json!("queue"));
    kubectl_with(kube, "-n quota create -f -", &stateful_set.to_string()).await?;
    kubectl(kube, "-n quota create quota small --hard=pods=1").await?;
    // The quota controller does not run here, so write its status manually.
    let quotas: Api<ResourceQuota> = Api::namespaced(kube.client(BACKUP_CONTEXT).await?, "quota");
    let usage = Patch::Merge(json!({ "status": { "hard": { "pods": "1" }, "used": { "pods": "1" } } }));
    quotas.patch_status("small", &PatchParams::default(), &usage).await?;
    eventually(WAIT_TIMEOUT, "admission to know the quota", async || {
        let attempt = kubectl(kube, "-n quota run test --image=x --dry-run=server").await;
        ensure!(format!("{attempt:?}").contains("exceeded quota"), "{attempt:?}");
        Ok(())
    })
    .await?;
    for (key, target) in [("deployment", "quota/api"), ("statefulset", "quota/queue")] {
        let grow = scale_action(kube, json!({ key: target, "replicas": 3 }));
        expect_accepted(grow.apply().await)?;
        wait_for_evidence(&grow, "exceeded quota: small").await?;
    }
    wait_for_evidence(
        &admin_action(kube, "kubernetes.rollout_status", "wait", json!({ "deployment": "quota/api" })),
        "exceeded quota",
    )
    .await
}

async fn evicted_pod_is_ignored(kube: &Kube) -> Result<()> {
    deploy_and_wait(kube, "evicted", "api", 1).await?;
    let pod = first_pod(kube, "evicted").await?;
    set_pod_status(kube, "evicted", &pod, json!({ "phase": "Failed", "reason": "Evicted", "conditions": [] })).await?;
    let ready = admin_action(kube, "kubernetes.pods_ready", "wait", json!({ "namespace": "evicted" }));
    ready.verify().await?;
    ensure!(expect_done(ready.observe().await)?.contains("all 1 pods"));
    assert_eq!(jsonpath(kube, &format!("-n evicted get pod {pod}"), ".status.phase").await?, "Failed");
    Ok(())
}

async fn pod_problems_are_reported(kube: &Kube) -> Result<()> {
    kube.set_ready_delay(Duration::MAX);
    kube.create_deployment("pending", "api", 0).await?;
    let grow = scale_action(kube, json!({ "deployment": "pending/api", "replicas": 1 }));
    expect_accepted(grow.apply().await)?;
    let pod = first_pod(kube, "pending").await?;
    let message = "0/3 nodes are available: 3 Insufficient cpu.";
    let unscheduled =
        json!({ "type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message });
    set_pod_status(kube, "pending", &pod, json!({ "conditions": [unscheduled] })).await?;
    wait_for_evidence(&grow, message).await?;
    wait_for_evidence(&admin_action(kube, "kubernetes.pods_ready", "wait", json!({ "namespace": "pending" })), message)
        .await?;
    let state = json!({ "waiting": { "reason": "ImagePullBackOff", "message": "Back-off pulling image" } });
    let container =
        json!({ "name": "main", "image": "x", "imageID": "", "ready": false, "restartCount": 0, "state": state });
    set_pod_status(kube, "pending", &pod, json!({ "conditions": [], "containerStatuses": [container] })).await?;
    wait_for_evidence(&grow, "ImagePullBackOff").await
}

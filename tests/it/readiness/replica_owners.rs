//! KEDA, Argo Rollouts and ApplicationSets on the real API server, with only the permissions that `failoverd rbac`
//! prints. Their controllers do not run, so the tests check the documented fields.

use std::process::Command;
use std::sync::Arc;

use anyhow::{Result, ensure};
use kernel::model::{Aspect, PlanReadiness, Verified};
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams};
use serde_json::{Value, json};

use super::controllers::{create_object, define_crd};
use super::{BASE_CONFIG, check_finding, evaluate_readiness};
use crate::actions::kube::{kubectl, kubectl_with};
use crate::actions::{ActionUnderTest, WAIT_TIMEOUT, clients, expect_accepted, expect_done, expect_not_done};
use crate::permissions::impersonating_kubeconfig;
use fleet::eventually;
use fleet::kube::{BACKUP_CONTEXT, Kube, deployment};

/// A cluster, and the kubeconfig of failoverd's service account in it.
struct Harness {
    kube: Kube,
    kubeconfig: tempfile::NamedTempFile,
}

impl Harness {
    fn step_toml(&self, operation: &str, params: &str) -> String {
        format!("{operation}.kubernetes.{operation} = {{ kubeconfig = {:?}, {params} }}\n", self.kubeconfig.path())
    }

    async fn grant_permissions(&self, steps: &str) -> Result<()> {
        let file = tempfile::Builder::new().suffix(".toml").tempfile()?;
        std::fs::write(file.path(), format!("{BASE_CONFIG}{steps}"))?;
        let output =
            Command::new(env!("CARGO_BIN_EXE_failoverd")).arg("rbac").arg(file.path()).arg("--document").output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        kubectl_with(&self.kube, "apply -f -", &String::from_utf8(output.stdout)?).await?;
        eventually(WAIT_TIMEOUT, "the roles to apply", async || {
            let readiness = format!("{:?}", evaluate_readiness(steps, "", &Arc::new(clients())).await?);
            ensure!(!readiness.contains("status 403") && !readiness.contains("no rule"), "{readiness}");
            Ok(())
        })
        .await
    }

    async fn readiness(&self, operation: &str, params: &str) -> Result<PlanReadiness> {
        evaluate_readiness(&self.step_toml(operation, params), "", &Arc::new(clients())).await
    }

    fn scale(&self, mut params: Value) -> ActionUnderTest {
        params["kubeconfig"] = json!(self.kubeconfig.path());
        ActionUnderTest::new("kubernetes.scale", params, &Arc::new(clients()))
    }

    async fn create(&self, api_version: &str, kind: &str, metadata: Value, spec: Value) -> Result<()> {
        create_object(
            &self.kube,
            json!({ "apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec }),
        )
        .await
    }

    async fn get(&self, object: &str) -> Result<Value> {
        Ok(serde_json::from_str(&kubectl(&self.kube, &format!("-n shop get {object} -o json")).await?)?)
    }

    async fn patch(&self, object: &str, patch: Value) -> Result<()> {
        kubectl(&self.kube, &format!("-n shop patch {object} --type=merge -p {patch}")).await.map(drop)
    }
}

#[tokio::test]
async fn scale_persists_or_readiness_reports_why() -> Result<()> {
    let kube = Kube::real().await?;
    for name in ["api", "web"] {
        kube.create_deployment("shop", name, 0).await?;
    }
    for (group, kind) in [
        ("keda.sh", "ScaledObject"),
        ("argoproj.io", "Rollout"),
        ("argoproj.io", "Application"),
        ("argoproj.io", "ApplicationSet"),
    ] {
        define_crd(&kube, [group, "v1alpha1", kind]).await?;
        kube.wait_until_listable(&format!("{group}/v1alpha1"), &format!("{}s", kind.to_lowercase())).await?;
    }
    let harness = Harness { kubeconfig: impersonating_kubeconfig(&kube)?, kube };
    check_keda(&harness).await?;
    check_autoscaler(&harness).await?;
    check_argo_cd(&harness).await?;
    check_argo_rollout(&harness).await
}

async fn check_keda(harness: &Harness) -> Result<()> {
    let original_spec = json!({ "scaleTargetRef": { "name": "api" }, "idleReplicaCount": 0, "minReplicaCount": 1, "maxReplicaCount": 2 });
    harness.create("keda.sh/v1alpha1", "ScaledObject", json!({ "name": "api" }), original_spec.clone()).await?;
    let params = "deployment = 'shop/api', replicas = 3";
    harness.grant_permissions(&harness.step_toml("scale", params)).await?;
    let readiness = harness.readiness("scale", params).await?;
    ensure!(readiness.verdict.name() == "ready", "{readiness:#?}");
    check_finding(&readiness, Aspect::Permitted, "patch scaledobjects.keda.sh/api", "ready", "")?;
    let readiness = harness.readiness("scale", &format!("{params}, keep_limits = true")).await?;
    check_finding(&readiness, Aspect::Serves, "ScaledObject shop/api", "not_ready", "keep_limits")?;

    let state = async || -> Result<(Value, Value)> {
        let object = harness.get("scaledobject api").await?;
        Ok((object["spec"].clone(), object["metadata"]["annotations"]["autoscaling.keda.sh/paused-replicas"].clone()))
    };
    let raised = json!({ "scaleTargetRef": { "name": "api" }, "minReplicaCount": 3, "maxReplicaCount": 3 });
    let grow = harness.scale(json!({ "deployment": "shop/api", "replicas": 3 }));
    let prior_state = grow.run().await?;
    assert_eq!(state().await?, (raised.clone(), Value::Null));
    expect_done(grow.observe().await)?;
    expect_accepted(grow.compensate(&prior_state).await)?;
    assert_eq!(
        (state().await?, harness.kube.replicas("shop", "api").await?),
        ((original_spec.clone(), Value::Null), 0)
    );

    grow.run().await?;
    harness.scale(json!({ "deployment": "shop/api", "replicas": 0, "exact": true })).run().await?;
    assert_eq!(state().await?, (original_spec, json!("0")));
    grow.run().await?;
    assert_eq!(state().await?, (raised, Value::Null));
    Ok(())
}

async fn check_autoscaler(harness: &Harness) -> Result<()> {
    let target = json!({ "apiVersion": "apps/v1", "kind": "Deployment", "name": "web" });
    let spec = json!({ "scaleTargetRef": target, "minReplicas": 1, "maxReplicas": 2 });
    harness.create("autoscaling/v1", "HorizontalPodAutoscaler", json!({ "name": "web" }), spec).await?;
    let params = "deployment = 'shop/web', replicas = 3";
    harness.grant_permissions(&harness.step_toml("scale", params)).await?;
    check_finding(
        &harness.readiness("scale", params).await?,
        Aspect::Permitted,
        "patch horizontalpodautoscalers",
        "ready",
        "",
    )?;
    for key in ["keep_limits", "exact"] {
        let readiness = harness.readiness("scale", &format!("{params}, {key} = true")).await?;
        check_finding(
            &readiness,
            Aspect::Serves,
            "HorizontalPodAutoscaler shop/web",
            "not_ready",
            &format!("remove `{key}`"),
        )?;
    }
    Ok(())
}

async fn check_argo_cd(harness: &Harness) -> Result<()> {
    let version = "argoproj.io/v1alpha1";
    harness.create(version, "ApplicationSet", json!({ "name": "fleet" }), json!({})).await?;
    let uid = harness.get("applicationset fleet").await?["metadata"]["uid"].take();
    let owner =
        json!({ "apiVersion": version, "kind": "ApplicationSet", "name": "fleet", "uid": uid, "controller": true });
    let policy = json!({ "automated": { "selfHeal": true }, "syncOptions": ["RespectIgnoreDifferences=true"] });
    harness
        .create(
            version,
            "Application",
            json!({ "name": "all", "ownerReferences": [owner] }),
            json!({ "syncPolicy": policy }),
        )
        .await?;
    let tracked = json!({ "metadata": { "annotations": { "argocd.argoproj.io/tracking-id": "shop_all:x" } } });
    harness.patch("deployment web", tracked.clone()).await?;
    let params = "deployment = 'shop/web', replicas = 1";
    for (name, verdict) in [("api", "not_ready"), ("web", "ready")] {
        let rule = json!({ "group": "apps", "kind": "Deployment", "name": name, "jsonPointers": ["/spec/replicas"] });
        harness.patch("application all", json!({ "spec": { "ignoreDifferences": [rule] } })).await?;
        check_finding(&harness.readiness("scale", params).await?, Aspect::Serves, "Application shop/all", verdict, "")?;
    }
    // The ignore rule covers the Deployment, not its autoscaler.
    harness.patch("hpa web", tracked).await?;
    let readiness = harness.readiness("scale", "deployment = 'shop/web', replicas = 3").await?;
    ensure!(readiness.verdict.reason().contains("`minReplicas` of shop/web"), "{readiness:#?}");

    let params = "application = 'shop/all'";
    harness.grant_permissions(&harness.step_toml("suspend", params)).await?;
    check_finding(
        &harness.readiness("suspend", params).await?,
        Aspect::Serves,
        "ApplicationSet shop/fleet",
        "not_ready",
        "preservedFields",
    )?;
    let preserved = json!({ "spec": { "preservedFields": { "annotations": ["argocd.argoproj.io/skip-reconcile"] } } });
    harness.patch("applicationset fleet", preserved).await?;
    check_finding(
        &harness.readiness("suspend", params).await?,
        Aspect::Serves,
        "ApplicationSet shop/fleet",
        "ready",
        "",
    )
}

/// Also checks that the status of an earlier generation is ignored.
async fn check_argo_rollout(harness: &Harness) -> Result<()> {
    let spec = serde_json::to_value(deployment("canary", 2))?["spec"].take();
    harness.create("argoproj.io/v1alpha1", "Rollout", json!({ "name": "canary" }), spec).await?;
    harness.grant_permissions(&harness.step_toml("scale", "rollout = 'shop/canary', replicas = 3")).await?;
    let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("argoproj.io", "v1alpha1", "Rollout"));
    let rollouts: Api<DynamicObject> = Api::namespaced_with(harness.kube.client(BACKUP_CONTEXT).await?, "shop", &kind);
    let grow = harness.scale(json!({ "rollout": "shop/canary", "replicas": 3 }));
    expect_not_done(grow.observe().await)?;
    expect_accepted(grow.apply().await)?;
    assert_eq!(harness.get("rollout canary").await?["spec"]["replicas"], 3);
    for (generation, is_done) in [("1", false), ("2", true)] {
        let status = json!({ "status": { "observedGeneration": generation, "replicas": 3, "readyReplicas": 3 } });
        rollouts.patch_status("canary", &PatchParams::default(), &Patch::Merge(status)).await?;
        let verified = grow.verify_once().await;
        assert_eq!(matches!(verified, Verified::Yes { .. }), is_done, "{verified:?}");
    }
    Ok(())
}

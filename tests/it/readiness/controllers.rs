//! Controllers that would revert a scaled workload, on the real API server. The autoscaler, Argo CD and Flux do not
//! run; their objects follow their documentation.

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Result, ensure};
use kernel::model::Aspect;
use providers::registry::{WorkloadRole, check_workload};
use serde_json::{Value, json};

use super::{check_finding, evaluate_readiness, get_finding};
use crate::actions::kube::{kubectl, kubectl_with};
use crate::actions::{ActionUnderTest, WAIT_TIMEOUT, clients, expect_accepted};
use fleet::eventually;
use fleet::kube::{BACKUP_CONTEXT, Kube, deployment};

fn kube_action(kube: &Kube, operation: &str, mut params: Value) -> ActionUnderTest {
    (params["kubeconfig"], params["context"]) = (json!(kube.kubeconfig()), json!(BACKUP_CONTEXT));
    ActionUnderTest::new(&format!("kubernetes.{operation}"), params, &Arc::new(clients()))
}

pub(super) async fn create_object(kube: &Kube, object: Value) -> Result<()> {
    eventually(WAIT_TIMEOUT, "its kind to be served", async || {
        kubectl_with(kube, "-n shop create --validate=false -f -", &object.to_string()).await.map(drop)
    })
    .await
}

#[tokio::test]
async fn autoscalers_and_gitops_do_not_undo_a_step() -> Result<()> {
    let kube = Kube::real().await?;
    kube.create_deployment("shop", "api", 1).await?;
    check_autoscaler(&kube).await?;
    let self_heal = json!({ "syncPolicy": { "automated": { "selfHeal": true } } });
    kubectl(&kube, "-n shop annotate deployment api argocd.argoproj.io/tracking-id=shop_all:apps/Deployment:shop/api")
        .await?;
    check_gitops_controller(&kube, ["argoproj.io", "v1alpha1", "Application"], self_heal, r#"skip-reconcile": "true""#)
        .await?;
    let flux = "kustomize.toolkit.fluxcd.io";
    kubectl(&kube, &format!("-n shop label deployment api {flux}/name=all {flux}/namespace=shop")).await?;
    check_gitops_controller(&kube, [flux, "v1beta2", "Kustomization"], json!({}), r#""suspend": true"#).await
}

async fn check_autoscaler(kube: &Kube) -> Result<()> {
    let mut stateful_set = serde_json::to_value(deployment("queue", 1))?;
    (stateful_set["kind"], stateful_set["spec"]["serviceName"]) = (json!("StatefulSet"), json!("queue"));
    create_object(kube, stateful_set).await?;
    let target = json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": "queue" });
    let autoscaler = json!({
        "apiVersion": "autoscaling/v1", "kind": "HorizontalPodAutoscaler", "metadata": { "name": "auto" },
        "spec": { "scaleTargetRef": target, "minReplicas": 1, "maxReplicas": 2 },
    });
    create_object(kube, autoscaler).await?;
    let limits =
        async || kubectl(kube, "-n shop get hpa auto -o jsonpath={.spec.minReplicas}-{.spec.maxReplicas}").await;
    let grow = kube_action(
        kube,
        "scale",
        json!({ "statefulset": "shop/queue", "replicas": { "like": BACKUP_CONTEXT, "percent": 300 } }),
    );
    let prior_state = grow.run().await?;
    assert_eq!(limits().await?, "3-3");
    expect_accepted(grow.compensate(&prior_state).await)?;
    assert_eq!(limits().await?, "1-2");
    grow.run().await?;
    expect_accepted(
        kube_action(kube, "scale", json!({ "statefulset": "shop/queue", "replicas": 0, "exact": true })).apply().await,
    )?;
    assert_eq!(limits().await?, "1-2");
    Ok(())
}

/// Defines a custom resource that accepts any fields.
pub(super) async fn define_crd(kube: &Kube, [group, version, kind]: [&str; 3]) -> Result<()> {
    let key = kind.to_lowercase();
    let schema = json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{key}s.{group}") },
        "spec": {
            "group": group, "scope": "Namespaced", "names": { "kind": kind, "plural": format!("{key}s") },
            "versions": [{ "name": version, "served": true, "storage": true, "schema": schema, "subresources": { "status": {} } }],
        },
    });
    create_object(kube, definition).await
}

async fn check_gitops_controller(
    kube: &Kube,
    [group, version, kind]: [&str; 3],
    spec: Value,
    suspended: &str,
) -> Result<()> {
    let key = kind.to_lowercase();
    define_crd(kube, [group, version, kind]).await?;
    create_object(kube, json!({ "apiVersion": format!("{group}/{version}"), "kind": kind, "metadata": { "name": "all" }, "spec": spec })).await?;
    let (clients, connection) =
        (Arc::new(clients()), format!("kubeconfig = {:?}, context = {BACKUP_CONTEXT:?}", kube.kubeconfig()));
    let fence =
        format!("stop.kubernetes.scale = {{ {connection}, deployment = 'shop/api', replicas = 0, exact = true }}");
    check_finding(
        &evaluate_readiness(&fence, "", &clients).await?,
        Aspect::Serves,
        kind,
        "not_ready",
        "kubernetes.suspend",
    )?;
    let suspend_first =
        format!("stop.after = ['hold']\nhold.kubernetes.suspend = {{ {connection}, {key} = 'shop/all' }}");
    ensure!(
        get_finding(&evaluate_readiness(&fence, &suspend_first, &clients).await?, Aspect::Serves, kind).is_err(),
        "it is suspended by then"
    );
    for (operation, verdict) in [("suspend", "ready"), ("resume", "not_ready")] {
        kube_action(kube, operation, json!({ &key: "shop/all" })).run().await?;
        assert_eq!(
            kubectl(kube, &format!("-n shop get {key} all -o json")).await?.contains(suspended),
            operation == "suspend"
        );
        check_finding(&evaluate_readiness(&fence, "", &clients).await?, Aspect::Serves, kind, verdict, "")?;
    }
    Ok(())
}

#[tokio::test]
async fn deploy_that_undoes_a_move_is_reported_with_its_remedy() -> Result<()> {
    let kube = Kube::real().await?;
    let deploy = async |name: &str, replicas: i32| {
        let manifest = serde_json::to_string(&deployment(name, replicas))?;
        kubectl_with(&kube, "-n shop apply --validate=false -f -", &manifest).await
    };
    let scale = |name: &str, replicas: i32| {
        kube_action(
            &kube,
            "scale",
            json!({ "deployment": format!("shop/{name}"), "replicas": replicas, "exact": true }),
        )
    };
    kube.create_deployment("shop", "api", 1).await?;
    // Git has the sizes from before the move from `old` to `new`.
    for (name, in_git, moved) in [("old", 3, 0), ("new", 0, 3)] {
        deploy(name, in_git).await?;
        expect_accepted(scale(name, moved).apply().await)?;
    }
    let (active, standby, clients) = (scale("new", 3), scale("old", 3), clients());
    let reasons = async || {
        let sides = [(&active.spec, "west"), (&standby.spec, "east")];
        let role = WorkloadRole { is_active_only: true, has_moved: true, is_at_rest: true };
        let findings = check_workload(sides, role, None, &clients, Instant::now() + WAIT_TIMEOUT).await;
        findings.iter().map(|finding| finding.verdict.reason().to_owned()).collect::<Vec<_>>().join("\n")
    };
    assert_eq!(reasons().await, "");
    deploy("old", 3).await?;
    deploy("new", 0).await?;
    let found = reasons().await;
    for remedy in ["scale deployment/new --replicas=3", "scale deployment/old --replicas=0"] {
        ensure!(found.contains(remedy), "{found}");
    }
    // What a person sets by hand is meant.
    kubectl(&kube, "-n shop scale deployment/new --replicas=1").await?;
    kubectl(&kube, "-n shop scale deployment/new --replicas=0").await?;
    kubectl(&kube, "-n shop scale deployment/old --replicas=0").await?;
    assert_eq!(reasons().await, "");
    Ok(())
}

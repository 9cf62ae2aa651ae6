//! `kubernetes.apply`.

use std::path::Path;

use anyhow::{Result, ensure};
use kernel::model::{Applied, Observed};
use serde_json::{Value, json};

use super::super::{ActionUnderTest, CANARY, expect_accepted, expect_done, expect_impossible, expect_refused};
use super::{admin_action, interrupt_after, jsonpath, kubectl, restricted_action, wait_for_rollout};
use crate::actions::expect_not_yet;
use fleet::kube::Kube;
use fleet::merged;

const APPLY: &str = "kubernetes.apply";

/// The files are named so that applying them succeeds only if objects are sorted by kind.
const NAMESPACE: &str = "apiVersion: v1\nkind: Namespace\nmetadata: { name: shop }\n";
const CRD: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: widgets.shop.example }
spec:
  group: shop.example
  scope: Namespaced
  names: { kind: Widget, plural: widgets }
  versions:
  - name: v1
    served: true
    storage: true
    schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
";
const APP: &str = "
apiVersion: shop.example/v1
kind: Widget
metadata: { name: w, namespace: shop }
size: 3
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: api, namespace: shop, labels: { app: api } }
spec:
  replicas: 1
  selector: { matchLabels: { app: api } }
  template:
    metadata: { labels: { app: api } }
    spec:
      containers:
      - name: main
        image: registry.invalid/main:1
        resources: { requests: { cpu: 1000m, memory: 1024Mi } }
      volumes:
      - name: v
        configMap: { name: settings, defaultMode: 0644 }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: settings }
data: { mode: blue }
";

fn apply_action(kube: &Kube, path: &Path) -> ActionUnderTest {
    apply_action_with(kube, path, json!({}))
}

fn apply_action_with(kube: &Kube, path: &Path, extra: Value) -> ActionUnderTest {
    let params = merged(json!({ "path": path, "namespace": "shop" }), extra);
    admin_action(kube, APPLY, "step", params)
}

pub async fn run_checks(kube: &Kube) -> Result<()> {
    let dir = tempfile::tempdir()?;
    for (name, text) in [("1-app.yaml", APP), ("2-crd.yml", CRD), ("3-namespace.yaml", NAMESPACE)] {
        std::fs::write(dir.path().join(name), text)?;
    }
    applies_directory(kube, dir.path()).await?;
    respects_other_field_managers(kube, dir.path()).await?;
    rejects_invalid_manifests(kube).await
}

async fn applies_directory(kube: &Kube, dir: &Path) -> Result<()> {
    let mut action = apply_action(kube, dir);
    let Observed::NotDone { evidence, .. } = action.observe().await else { panic!("nothing is there") };
    ensure!(evidence.contains("5 of 5"), "{evidence}");
    // Interrupt after the namespace, the CRD and the widget.
    interrupt_after(&mut action, 3).await?;
    let Observed::NotDone { evidence, .. } = action.observe().await else { panic!("two are left") };
    ensure!(evidence.contains("2 of 5") && evidence.contains("Deployment shop/api"), "{evidence}");
    expect_not_yet(action.verify_once().await)?;
    action.run().await?;
    wait_for_rollout(kube, "shop", "api").await?;
    expect_done(action.observe().await)?;
    assert_eq!(jsonpath(kube, "-n shop get widgets w", ".size").await?, "3");
    assert_eq!(jsonpath(kube, "-n shop get configmap settings", ".data.mode").await?, "blue");
    let mode =
        jsonpath(kube, "-n shop get deployment api", ".spec.template.spec.volumes[0].configMap.defaultMode").await?;
    assert_eq!(mode, "420", "0644 is octal");
    let epoch = ".metadata.annotations.failoverd/epoch";
    assert_eq!(jsonpath(kube, "-n shop get deployment api", epoch).await?, "5");
    let generation = jsonpath(kube, "-n shop get deployment api", ".metadata.generation").await?;
    expect_accepted(action.apply().await)?;
    assert_eq!(
        jsonpath(kube, "-n shop get deployment api", ".metadata.generation").await?,
        generation,
        "it stays as it is"
    );

    // One object is changed externally.
    kubectl(kube, r#"-n shop patch configmap settings --field-manager=failoverd -p {"data":{"mode":"red"}}"#).await?;
    let Observed::NotDone { evidence, .. } = apply_action_with(kube, dir, json!({ "force": true })).observe().await
    else {
        panic!("one differs")
    };
    ensure!(evidence.contains("1 of 5") && evidence.contains("ConfigMap settings"), "{evidence}");
    ensure!(expect_impossible(apply_action(kube, dir).at_epoch(4).observe().await)?.contains("fenced by epoch 5"));
    ensure!(expect_refused(apply_action(kube, dir).at_epoch(4).apply().await, false)?.contains("fenced by epoch 5"));
    Ok(())
}

async fn respects_other_field_managers(kube: &Kube, dir: &Path) -> Result<()> {
    let reason = expect_impossible(apply_action(kube, dir).observe().await)?;
    ensure!(reason.contains("force = true") && reason.contains("ConfigMap settings"), "{reason}");
    let reason = expect_refused(apply_action(kube, dir).apply().await, false)?;
    ensure!(reason.contains("4 of 5 were applied, then") && reason.contains("force = true"), "{reason}");
    let force = apply_action_with(kube, dir, json!({ "force": true }));
    force.run().await?;
    assert_eq!(jsonpath(kube, "-n shop get configmap settings", ".data.mode").await?, "blue");
    expect_done(force.observe().await)?;
    Ok(())
}

async fn rejects_invalid_manifests(kube: &Kube) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("a.yaml");
    let try_manifest = |text: String| {
        let (kube, file) = (kube, file.clone());
        async move {
            std::fs::write(&file, text)?;
            let observed = expect_impossible(apply_action(kube, &file).observe().await);
            anyhow::Ok((observed, apply_action(kube, &file).apply().await))
        }
    };
    let (observed, applied) = try_manifest(format!("{NAMESPACE}---\nkind: [{CANARY}\n")).await?;
    ensure!(observed?.contains("a.yaml, document 2 is not valid YAML"));
    expect_refused(applied, false)?;
    let (observed, _) =
        try_manifest("apiVersion: none.example/v1\nkind: None\nmetadata: { name: nothing }\n".into()).await?;
    ensure!(observed?.contains("does not serve None"));
    // The server's error for a Secret may quote its contents.
    let broken = format!("apiVersion: v1\nkind: Secret\nmetadata: {{ name: s }}\ndata: {{ a: \"{CANARY}!\" }}\n");
    let (_, applied) = try_manifest(broken).await?;
    // The status code depends on the server version.
    let (Applied::Refused { reason, .. } | Applied::Unknown { reason }) = applied? else { panic!("it was taken") };
    ensure!(reason.contains("may quote the Secret"), "{reason}");
    let invalid =
        "apiVersion: v1\nkind: Service\nmetadata: { name: s }\nspec: { ports: [{ port: 99999, protocol: TCP }] }\n";
    let (_, applied) = try_manifest(invalid.into()).await?;
    ensure!(expect_refused(applied, false)?.contains("Service s (a.yaml, document 1)"));
    std::fs::write(dir.path().join("kustomization.yaml"), "resources: [a.yaml]")?;
    ensure!(expect_impossible(apply_action(kube, dir.path()).observe().await)?.contains("kubectl kustomize"));
    std::fs::write(&file, NAMESPACE)?;
    let denied = restricted_action(kube, APPLY, json!({ "path": file }));
    ensure!(expect_impossible(denied.observe().await)?.contains("`get` on namespaces is needed"));
    expect_impossible(apply_action(kube, Path::new("/nonexistent")).observe().await)?;
    Ok(())
}

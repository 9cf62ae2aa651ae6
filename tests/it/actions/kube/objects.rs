//! `kubernetes.secret`, `wait`, `pods_ready`, `endpoints_ready`, `cordon`.

use std::time::Duration;

use anyhow::{Result, ensure};
use kernel::model::Observed;
use serde_json::{Value, json};

use super::super::{
    CANARY, expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused, secret_file,
};
use super::{
    admin_action, deploy_and_wait, interrupt_after, jsonpath, kubectl, kubectl_with, restricted_action, set_pod_status,
};
use crate::actions::WAIT_TIMEOUT;
use crate::actions::{expect_in_progress, expect_not_yet};
use fleet::eventually;
use fleet::kube::Kube;

pub async fn run_checks(kube: &Kube) -> Result<()> {
    writes_secret(kube).await?;
    waits_for_objects(kube).await?;
    waits_for_pods(kube).await?;
    waits_for_endpoints(kube).await?;
    cordons_nodes(kube).await
}

async fn writes_secret(kube: &Kube) -> Result<()> {
    const SECRET: &str = "kubernetes.secret";
    kubectl(kube, "create namespace hidden").await?;
    let (_file, password) = secret_file(CANARY)?;
    let params = json!({ "secret": "hidden/db", "data": { "host": "new.db", "password": password } });
    // A missing Secret is created.
    let write = admin_action(kube, SECRET, "step", params.clone());
    let Observed::NotDone { evidence, before } = write.observe().await else { panic!("it is missing") };
    ensure!(evidence.contains("not there") && before.is_null(), "{evidence}");
    expect_accepted(write.apply().await)?;
    expect_done(write.observe().await)?;
    expect_accepted(write.apply().await)?;
    assert_eq!(write.permits.request_count(), 1);
    let read = kubectl(kube, "-n hidden get secret db -o go-template={{.data.password|base64decode}}").await?;
    assert_eq!(read, CANARY);

    // Only these keys are touched.
    kubectl(kube, "-n hidden create secret generic old --from-literal=host=old --from-literal=port=5432").await?;
    let mut other = params.clone();
    other["secret"] = json!("hidden/old");
    let write = admin_action(kube, SECRET, "step", other.clone());
    let Observed::NotDone { evidence, .. } = write.observe().await else { panic!("it differs") };
    ensure!(evidence.contains("host, password"), "{evidence}");
    write.run().await?;
    let read = kubectl(
        kube,
        "-n hidden get secret old -o go-template={{.data.host|base64decode}}:{{.data.port|base64decode}}",
    );
    assert_eq!(read.await?, "new.db:5432");
    assert_eq!(jsonpath(kube, "-n hidden get secret old", ".metadata.annotations.failoverd/epoch").await?, "5");
    ensure!(
        expect_impossible(admin_action(kube, SECRET, "step", other.clone()).at_epoch(4).observe().await)?
            .contains("fenced")
    );

    kubectl(kube, "-n hidden create secret generic fixed --from-literal=host=old").await?;
    kubectl(kube, r#"-n hidden patch secret fixed -p {"immutable":true}"#).await?;
    other["secret"] = json!("hidden/fixed");
    let immutable = admin_action(kube, SECRET, "step", other.clone());
    ensure!(expect_impossible(immutable.observe().await)?.contains("immutable"));
    // The server's error about the value is not passed on.
    expect_refused(immutable.apply().await, false)?;
    other["secret"] = json!("nowhere/db");
    let reason = expect_refused(admin_action(kube, SECRET, "step", other.clone()).apply().await, false)?;
    ensure!(reason.contains("nowhere"), "{reason}");
    ensure!(
        expect_impossible(restricted_action(kube, SECRET, other.clone()).observe().await)?
            .contains("`get` on secrets is needed")
    );
    other["data"]["password"] = json!({ "file": "/nonexistent" });
    ensure!(expect_impossible(admin_action(kube, SECRET, "step", other).observe().await)?.contains("/nonexistent"));
    Ok(())
}

async fn waits_for_objects(kube: &Kube) -> Result<()> {
    let wait = |params: Value| admin_action(kube, "kubernetes.wait", "step", params);
    let available = json!({ "resource": "deployment/api", "namespace": "wait", "condition": "Available" });
    let wait_available = wait(available.clone());
    ensure!(expect_in_progress(wait_available.observe().await)?.contains("not there"));
    kube.set_ready_delay(Duration::MAX);
    kube.create_deployment("wait", "api", 1).await?;
    expect_not_yet(wait_available.verify_once().await)?;
    expect_refused(wait_available.apply().await, false)?;
    kube.set_ready_delay(Duration::ZERO);
    wait_available.verify().await?;
    expect_done(wait_available.observe().await)?;
    let value = |pointer: &str, equals: Value| {
        wait(json!({ "resource": "Deployment/api", "namespace": "wait", "pointer": pointer, "equals": equals }))
    };
    expect_done(value("/status/readyReplicas", json!(1)).observe().await)?;
    expect_done(value("/metadata/labels/app", json!("api")).observe().await)?;
    ensure!(expect_in_progress(value("/status/readyReplicas", json!(2)).observe().await)?.contains("not as wanted"));
    expect_in_progress(value("/status/nothing", json!(2)).observe().await)?;
    let negated = wait(json!({ "resource": "deployment/api", "namespace": "wait", "condition": "Available=False" }));
    expect_in_progress(negated.observe().await)?;
    // A cluster-scoped kind that needs discovery, and a kind that is not served.
    let api_version = kube.api_version("flowcontrol.apiserver.k8s.io", "flowschemas").await?;
    let flow_schema =
        json!({ "resource": "flowschema/exempt", "api_version": api_version, "condition": "Dangling=False" });
    wait(flow_schema).verify().await?;
    let unserved = json!({ "resource": "certificate/x", "namespace": "wait", "api_version": "cert-manager.io/v1", "condition": "Ready" });
    ensure!(expect_in_progress(wait(unserved).observe().await)?.contains("not served"));
    let denied = json!({ "resource": "secret/x", "namespace": "wait", "condition": "Ready" });
    ensure!(
        expect_impossible(restricted_action(kube, "kubernetes.wait", denied).observe().await)?
            .contains("`get` on secrets")
    );
    Ok(())
}

async fn waits_for_pods(kube: &Kube) -> Result<()> {
    let ready = |params: Value| admin_action(kube, "kubernetes.pods_ready", "step", params);
    ensure!(
        expect_in_progress(ready(json!({ "namespace": "pods" })).observe().await)?.contains("0 pods"),
        "an empty set"
    );
    deploy_and_wait(kube, "pods", "good", 2).await?;
    expect_done(ready(json!({ "namespace": "pods" })).observe().await)?;
    expect_in_progress(ready(json!({ "namespace": "pods", "at_least": 3 })).observe().await)?;
    kube.set_ready_delay(Duration::MAX);
    kube.create_deployment("pods", "late", 1).await?;
    let all_pods = ready(json!({ "namespace": "pods" }));
    let evidence =
        eventually(WAIT_TIMEOUT, "the new pod", async || expect_in_progress(all_pods.observe().await)).await?;
    ensure!(evidence.contains("late-") && evidence.contains("Pending"), "{evidence}");
    expect_done(ready(json!({ "namespace": "pods", "selector": "app=good" })).observe().await)?;
    kube.set_ready_delay(Duration::ZERO);
    all_pods.verify().await?;
    // A pod that has succeeded does not count, one that has failed does.
    for (name, phase) in [("done", "Succeeded"), ("broken", "Failed")] {
        kubectl(kube, &format!("-n pods run {name} --image=registry.invalid/x:1 --restart=Never")).await?;
        // Wait for the simulated kubelet, so that it does not overwrite the status set below.
        kubectl(kube, &format!("-n pods wait pod/{name} --for=condition=Ready --timeout=30s")).await?;
        set_pod_status(kube, "pods", name, json!({ "phase": phase, "conditions": [] })).await?;
        match phase {
            "Succeeded" => drop(expect_done(all_pods.observe().await)?),
            _ => ensure!(expect_in_progress(all_pods.observe().await)?.contains("broken (Failed)")),
        }
    }
    Ok(())
}

async fn waits_for_endpoints(kube: &Kube) -> Result<()> {
    let ready = |params: Value| admin_action(kube, "kubernetes.endpoints_ready", "step", params);
    let all_services = ready(json!({ "namespace": "ends" }));
    ensure!(expect_in_progress(all_services.observe().await)?.contains("no Service"), "an empty set");
    kubectl(kube, "create namespace ends").await?;
    kubectl(kube, "-n ends create service clusterip api --tcp=80").await?;
    kubectl(kube, "-n ends create service clusterip web --tcp=80").await?;
    kubectl(kube, "-n ends create service externalname away --external-name a.example").await?;
    ensure!(expect_in_progress(all_services.observe().await)?.contains("2 of 2"));
    // No endpoints controller runs here, so create the Endpoints manually.
    let endpoints = |name: &str, key: &str| {
        json!({ "apiVersion": "v1", "kind": "Endpoints", "metadata": { "name": name, "namespace": "ends" },
                "subsets": [{ key: [{ "ip": "192.0.2.1" }], "ports": [{ "port": 80 }] }] })
        .to_string()
    };
    kubectl_with(kube, "apply -f -", &endpoints("api", "addresses")).await?;
    kubectl_with(kube, "apply -f -", &endpoints("web", "notReadyAddresses")).await?;
    expect_done(ready(json!({ "service": "ends/api" })).observe().await)?;
    expect_in_progress(ready(json!({ "service": "ends/web" })).observe().await)?;
    expect_in_progress(ready(json!({ "service": "ends/none" })).observe().await)?;
    ensure!(expect_in_progress(all_services.observe().await)?.contains("1 of 2 Services have no ready endpoint: web"));
    kubectl_with(kube, "apply -f -", &endpoints("web", "addresses")).await?;
    all_services.verify().await?;
    Ok(())
}

async fn cordons_nodes(kube: &Kube) -> Result<()> {
    const CORDON: &str = "kubernetes.cordon";
    for name in ["n1", "n2", "n3"] {
        let node =
            json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": name, "labels": { "zone": "a" } } });
        kubectl_with(kube, "create -f -", &node.to_string()).await?;
    }
    kubectl(kube, "cordon n3").await?;
    let by_zone = json!({ "selector": "zone=a" });
    let prior_state = expect_not_done(admin_action(kube, CORDON, "step", by_zone.clone()).observe().await)?;
    assert_eq!(prior_state, json!({ "nodes": ["n1", "n2"] }));
    let mut cordon = admin_action(kube, CORDON, "step", by_zone.clone());
    interrupt_after(&mut cordon, 1).await?;
    expect_not_done(cordon.observe().await)?;
    expect_not_yet(cordon.verify_once().await)?;
    cordon.run().await?;
    assert_eq!(cordon.permits.request_count(), 1, "the first one stands");
    let unschedulable = || jsonpath(kube, "get nodes", ".items[*].spec.unschedulable");
    assert_eq!(unschedulable().await?, "true true true");
    expect_done(admin_action(kube, CORDON, "step", json!({ "nodes": ["n1", "n3"] })).observe().await)?;
    // Compensation uncordons only the nodes that were schedulable before.
    expect_accepted(cordon.compensate(&prior_state).await)?;
    assert_eq!(unschedulable().await?, "true", "n3 alone");
    expect_accepted(cordon.compensate(&prior_state).await)?;
    expect_refused(cordon.compensate(&Value::Null).await, false)?;
    ensure!(
        expect_impossible(admin_action(kube, CORDON, "step", json!({ "selector": "zone=b" })).observe().await)?
            .contains("no node")
    );
    expect_impossible(admin_action(kube, CORDON, "step", json!({ "nodes": ["n9"] })).observe().await)?;
    ensure!(
        expect_impossible(restricted_action(kube, CORDON, by_zone).observe().await)?
            .contains("`list` on nodes is needed")
    );
    Ok(())
}

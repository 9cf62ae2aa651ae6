//! Kubernetes probes against the real API server.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use providers::sdk::prober::run_attempt;
use providers::sdk::traits::AnyProbe;
use serde_json::{Value, json};

use super::{LONG_TIMEOUT, SHORT_TIMEOUT, assert_observed, build_probe, observe};
use crate::actions::kube::{kubectl, kubectl_with, velero};
use fleet::eventually;
use fleet::inject::proxy::{Mode, Proxy};
use fleet::kube::{ADMIN, BACKUP_CONTEXT, Kube, RESTRICTED_CONTEXT};
use fleet::merged;
use kernel::model::{CauseKind, Health};

fn kube_probe(kubeconfig: &Path, kind: &str, overrides: Value) -> Arc<dyn AnyProbe> {
    let config = merged(json!({ "kubeconfig": kubeconfig, "context": BACKUP_CONTEXT }), overrides);
    build_probe(json!({ kind: config }))
}

fn cluster_probe(kube: &Kube, overrides: Value) -> Arc<dyn AnyProbe> {
    kube_probe(kube.kubeconfig(), "kubernetes", overrides)
}

async fn assert_healthy(probe: &Arc<dyn AnyProbe>) {
    let observation = observe(probe).await;
    assert_eq!((observation.health(), observation.cause()), (Health::Up, None), "{observation:?}");
}

async fn wait_for_observation(probe: &Arc<dyn AnyProbe>, health: Health, kind: CauseKind) -> Result<String> {
    eventually(LONG_TIMEOUT, &format!("{health} for {kind}"), async || {
        let observation = observe(probe).await;
        ensure!(
            (observation.health(), observation.cause().map(|cause| cause.kind)) == (health, Some(kind)),
            "{observation:?}"
        );
        Ok(observation.cause().map(|cause| cause.detail.clone()).unwrap_or_default())
    })
    .await
}

async fn scale(kube: &Kube, replicas: i32) -> Result<()> {
    let api: Api<Deployment> = Api::namespaced(kube.client(BACKUP_CONTEXT).await?, "shop");
    let patch = Patch::Merge(json!({ "spec": { "replicas": replicas } }));
    api.patch("api", &PatchParams::default(), &patch).await?;
    Ok(())
}

#[tokio::test]
async fn deployment_status_maps_to_health_on_real_api_server() -> Result<()> {
    let kube = Kube::real().await?;
    let api = cluster_probe(&kube, json!({ "deployment": "shop/api" }));
    assert_observed(&observe(&api).await, Health::Down, CauseKind::NotFound);
    kube.create_deployment("shop", "api", 3).await?;
    kube.wait_ready("shop", "api", 3, LONG_TIMEOUT).await?;
    eventually(LONG_TIMEOUT, "the Deployment to be well", async || {
        let observation = observe(&api).await;
        ensure!((observation.health(), observation.cause()) == (Health::Up, None), "{observation:?}");
        Ok(())
    })
    .await?;
    // The deployment's strategy allows a quarter of the replicas to be unavailable.
    kube.set_ready_delay(Duration::MAX);
    scale(&kube, 4).await?;
    let text = wait_for_observation(&api, Health::Up, CauseKind::Unhealthy).await?;
    assert!(text.contains("3 of 4 replicas of shop/api"), "{text}");
    scale(&kube, 10).await?;
    kubectl(&kube, "-n shop wait deployment/api --for=condition=Available=False --timeout=60s").await?;
    assert_observed(&observe(&api).await, Health::Up, CauseKind::Unhealthy);
    kubectl(&kube, "-n shop delete pods --field-selector=status.phase=Running --wait=false").await?;
    let text = wait_for_observation(&api, Health::Down, CauseKind::Unhealthy).await?;
    assert!(text.contains(" of 10"), "{text}");
    let restricted = json!({ "nodes_ready": { "at_least": 1 }, "context": RESTRICTED_CONTEXT });
    let observation = observe(&cluster_probe(&kube, restricted)).await;
    assert_observed(&observation, Health::Unknown, CauseKind::LocalPermission);
    assert!(observation.cause().expect("a cause").detail.contains("`list` on nodes is needed"), "{observation:?}");
    Ok(())
}

async fn create_node(nodes: &Api<Node>, name: &str, ready: &str) -> Result<()> {
    let zone = if name.ends_with('0') { "a" } else { "b" };
    let node = serde_json::from_value(json!({ "metadata": { "name": name, "labels": { "zone": zone } } }))?;
    nodes.create(&PostParams::default(), &node).await?;
    let status = json!({ "status": { "conditions": [{ "type": "Ready", "status": ready }] } });
    nodes.patch_status(name, &PatchParams::default(), &Patch::Merge(status)).await?;
    Ok(())
}

#[tokio::test]
async fn nodes_are_counted_across_pages_on_real_api_server() -> Result<()> {
    let kube = Kube::real().await?;
    let nodes_ready = |overrides: Value| cluster_probe(&kube, json!({ "nodes_ready": overrides }));
    assert_observed(&observe(&nodes_ready(json!({ "at_least": 1 }))).await, Health::Down, CauseKind::NotFound);
    let nodes: Api<Node> = Api::all(kube.client(BACKUP_CONTEXT).await?);
    // Create more than one page of nodes, with the unready ones last.
    for number in 0..110 {
        create_node(&nodes, &format!("node-{number:03}"), if number < 99 { "True" } else { "Unknown" }).await?;
    }
    assert_healthy(&nodes_ready(json!({ "share": 0.9 }))).await;
    let observation = observe(&nodes_ready(json!({ "share": 0.91 }))).await;
    assert_observed(&observation, Health::Down, CauseKind::Unhealthy);
    assert!(observation.cause().expect("a cause").detail.contains("99 of 110 nodes"), "{observation:?}");
    assert_healthy(&nodes_ready(json!({ "at_least": 99 }))).await;
    assert_observed(&observe(&nodes_ready(json!({ "at_least": 100 }))).await, Health::Down, CauseKind::Unhealthy);
    assert_healthy(&nodes_ready(json!({ "at_least": 10, "selector": "zone=a" }))).await;
    assert_observed(
        &observe(&nodes_ready(json!({ "at_least": 11, "selector": "zone=a" }))).await,
        Health::Down,
        CauseKind::Unhealthy,
    );
    assert_observed(
        &observe(&nodes_ready(json!({ "at_least": 1, "selector": "zone=c" }))).await,
        Health::Down,
        CauseKind::NotFound,
    );
    assert_observed(
        &observe(&nodes_ready(json!({ "at_least": 1, "selector": "no (selector" }))).await,
        Health::Unknown,
        CauseKind::QueryFailed,
    );
    for number in 110..115 {
        create_node(&nodes, &format!("starting-{number}"), "False").await?;
    }
    assert_healthy(&nodes_ready(json!({ "share": 0.9 }))).await;
    Ok(())
}

/// Writes a copy of the kubeconfig with `from` replaced by `to`.
fn edited_kubeconfig(kube: &Kube, from: &str, to: &str) -> Result<tempfile::NamedTempFile> {
    let text = std::fs::read_to_string(kube.kubeconfig())?;
    ensure!(text.contains(from), "{from} is not in the kubeconfig");
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), text.replace(from, to))?;
    Ok(file)
}

#[tokio::test]
async fn only_readyz_reports_api_outage_as_down_on_real_api_server() -> Result<()> {
    let kube = Kube::real().await?;
    kube.create_deployment("shop", "api", 1).await?;
    kube.wait_ready("shop", "api", 1, LONG_TIMEOUT).await?;
    let Kube::Real(real) = &kube else { unreachable!("it is the real one") };
    let port = real.url().rsplit(':').next().context("a port")?.to_owned();
    let proxy = Proxy::to_port(port.parse()?).await?;
    let proxied_config = edited_kubeconfig(&kube, &port, &proxy.port().to_string())?;
    let ready = kube_probe(proxied_config.path(), "kubernetes", json!({ "readyz": true }));
    let api = kube_probe(proxied_config.path(), "kubernetes", json!({ "deployment": "shop/api" }));
    assert_healthy(&ready).await;
    eventually(LONG_TIMEOUT, "the Deployment to be well", async || {
        let observation = observe(&api).await;
        ensure!(observation.cause().is_none(), "{observation:?}");
        Ok(())
    })
    .await?;
    let strict_latency =
        kube_probe(proxied_config.path(), "kubernetes", json!({ "readyz": true, "max_latency": "1us" }));
    assert_observed(&observe(&strict_latency).await, Health::Down, CauseKind::Slow);

    // A pooled connection that was cut does not cause a lasting outage.
    proxy.set(Mode::Refuse).await?;
    assert_observed(&observe(&ready).await, Health::Down, CauseKind::ConnectionRefused);
    assert_observed(&observe(&api).await, Health::Unknown, CauseKind::ControlPlane);
    proxy.set(Mode::Pass).await?;
    assert_healthy(&ready).await;
    assert_healthy(&api).await;
    proxy.set(Mode::Blackhole).await?;
    assert_observed(&run_attempt(&*ready, SHORT_TIMEOUT).await, Health::Down, CauseKind::Timeout);
    assert_observed(&run_attempt(&*api, SHORT_TIMEOUT).await, Health::Unknown, CauseKind::ControlPlane);
    proxy.set(Mode::Pass).await?;
    assert_healthy(&ready).await;

    let bad_token_config = edited_kubeconfig(&kube, ADMIN.1, "a-token-of-nobody")?;
    for overrides in [json!({ "readyz": true }), json!({ "deployment": "shop/api" })] {
        let probe = kube_probe(bad_token_config.path(), "kubernetes", overrides);
        let observation = observe(&probe).await;
        assert_observed(&observation, Health::Unknown, CauseKind::LocalCredentials);
        assert!(!format!("{observation:?}").contains("a-token-of-nobody"), "{observation:?}");
        let expired = std::fs::read(bad_token_config.path())?;
        std::fs::copy(kube.kubeconfig(), bad_token_config.path())?;
        eventually(LONG_TIMEOUT, "the renewed kubeconfig to be used", async || {
            let observation = observe(&probe).await;
            ensure!(observation.health() == Health::Up, "{observation:?}");
            Ok(())
        })
        .await?;
        std::fs::write(bad_token_config.path(), expired)?;
    }
    Ok(())
}

/// A hanging credential plugin is a local failure, and only one instance of it is started.
#[tokio::test]
async fn hanging_credential_plugin_is_unknown() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (started, kubeconfig) = (dir.path().join("started"), dir.path().join("kubeconfig"));
    let script = format!("echo once >> {}; exec sleep 5", started.display());
    let exec = json!({
        "apiVersion": "client.authentication.k8s.io/v1", "interactiveMode": "Never",
        "command": "sh", "args": ["-c", script],
    });
    let text = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": BACKUP_CONTEXT,
        "users": [{ "name": "u", "user": { "exec": exec } }],
        "contexts": [{ "name": BACKUP_CONTEXT, "context": { "cluster": "c", "user": "u" } }],
        "clusters": [{ "name": "c", "cluster": { "server": "http://127.0.0.1:1" } }],
    });
    std::fs::write(&kubeconfig, text.to_string())?;
    let ready = kube_probe(&kubeconfig, "kubernetes", json!({ "readyz": true }));
    for _ in 0..4 {
        assert_observed(&run_attempt(&*ready, SHORT_TIMEOUT).await, Health::Unknown, CauseKind::LocalCredentials);
    }
    assert_eq!(std::fs::read_to_string(&started)?, "once\n");
    Ok(())
}

async fn create_backup_aged(kube: &Kube, name: &str, schedule: &str, phase: &str, age: SignedDuration) -> Result<()> {
    velero::create_backup(kube, name, schedule, phase, &(Timestamp::now() - age).to_string()).await
}

#[tokio::test]
async fn velero_age_requires_recent_backup_on_real_api_server() -> Result<()> {
    let kube = Kube::real().await?;
    let velero_probe = |overrides: Value| {
        let config = merged(json!({ "max_age": "1h" }), overrides);
        kube_probe(kube.kubeconfig(), "velero_age", config)
    };
    let daily = velero_probe(json!({ "schedule": "daily" }));
    let observation = observe(&daily).await;
    assert_observed(&observation, Health::Down, CauseKind::NotFound);
    assert!(observation.cause().expect("a cause").detail.contains("not installed"), "{observation:?}");
    kubectl_with(&kube, "create -f -", &velero::crd("Backup", "backups").to_string()).await?;
    kube.wait_until_listable("velero.io/v1", "backups").await?;
    kubectl(&kube, "create namespace velero").await?;
    let minute = SignedDuration::from_mins(1);
    let text = wait_for_observation(&daily, Health::Down, CauseKind::NotFound).await?;
    assert!(text.contains("there are 0 Backups"), "{text}");
    create_backup_aged(&kube, "daily-1", "daily", "Completed", minute * 120).await?;
    let observation = observe(&daily).await;
    assert_observed(&observation, Health::Down, CauseKind::TooOld);
    assert!(observation.cause().expect("a cause").detail.contains("Backup daily-1 is 2 h"), "{observation:?}");
    // Failed backups and backups of another schedule do not count.
    create_backup_aged(&kube, "daily-2", "daily", "PartiallyFailed", minute).await?;
    create_backup_aged(&kube, "weekly-1", "weekly", "Completed", minute * 5).await?;
    assert_observed(&observe(&daily).await, Health::Down, CauseKind::TooOld);
    assert_healthy(&velero_probe(json!({}))).await;
    assert_healthy(&velero_probe(json!({ "selector": "velero.io/schedule-name in (weekly)" }))).await;
    create_backup_aged(&kube, "daily-3", "daily", "Completed", minute).await?;
    assert_healthy(&daily).await;
    assert_observed(&observe(&velero_probe(json!({ "schedule": "monthly" }))).await, Health::Down, CauseKind::NotFound);
    let restricted = velero_probe(json!({ "context": RESTRICTED_CONTEXT }));
    assert_observed(&observe(&restricted).await, Health::Unknown, CauseKind::LocalPermission);
    Ok(())
}

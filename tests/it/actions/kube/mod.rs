//! Kubernetes actions and Velero, against the real API server. `kubectl` sets up the objects and checks
//! the results.

mod apply;
mod jobs;
mod objects;
mod scale;
mod scale_progress;
pub mod velero;
mod workloads;

use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Result, bail, ensure};
use k8s_openapi::api::core::v1::Pod;
use kernel::model::{Epoch, Outputs, Verified};
use providers::sdk::traits::{Authority, Denied};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use super::{ActionUnderTest, clients};
use fleet::kube::{BACKUP_CONTEXT, Kube, RESTRICTED_CONTEXT};

/// All checks share one server, because it takes seconds of CPU to start. They run sequentially, because they change
/// the cluster-wide ready delay. Each uses its own namespaces.
#[tokio::test]
async fn actions_work_on_real_api_server() -> Result<()> {
    let kube = Kube::real().await?;
    let results = [
        ("workloads", workloads::run_checks(&kube).await),
        ("jobs", jobs::run_checks(&kube).await),
        ("objects", objects::run_checks(&kube).await),
        ("apply", apply::run_checks(&kube).await),
        ("velero", velero::run_checks(&kube).await),
    ];
    let failures = results.into_iter().filter_map(|(part, result)| Some(format!("{part}: {:#}", result.err()?)));
    let failures: Vec<String> = failures.collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Builds the action of this `kind` for the named step, with admin permissions.
fn admin_action(kube: &Kube, kind: &str, step: &str, params: Value) -> ActionUnderTest {
    action_as(kube, BACKUP_CONTEXT, kind, step, params)
}

/// Builds the action as the restricted user.
fn restricted_action(kube: &Kube, kind: &str, params: Value) -> ActionUnderTest {
    action_as(kube, RESTRICTED_CONTEXT, kind, "step", params)
}

fn action_as(kube: &Kube, context: &str, kind: &str, step: &str, mut params: Value) -> ActionUnderTest {
    params["kubeconfig"] = json!(kube.kubeconfig());
    params["context"] = json!(context);
    let mut action = ActionUnderTest::new(kind, params, &Arc::new(clients()));
    action.context.step = step.into();
    action
}

/// Sets a pod's status, as the kubelet would. kubectl can write a status only from 1.24 on.
async fn set_pod_status(kube: &Kube, namespace: &str, pod: &str, status: Value) -> Result<()> {
    let api: ::kube::Api<Pod> = ::kube::Api::namespaced(kube.client(BACKUP_CONTEXT).await?, namespace);
    let patch = ::kube::api::Patch::Merge(json!({ "status": status }));
    api.patch_status(pod, &::kube::api::PatchParams::default(), &patch).await?;
    Ok(())
}

/// Runs kubectl and returns its output.
pub async fn kubectl(kube: &Kube, arguments: &str) -> Result<String> {
    kubectl_with(kube, arguments, "").await
}

/// Runs kubectl with `input` on stdin and returns its output.
pub async fn kubectl_with(kube: &Kube, arguments: &str, input: &str) -> Result<String> {
    let mut child = tokio::process::Command::new("kubectl")
        .arg("--kubeconfig")
        .arg(kube.kubeconfig())
        .args(arguments.split_whitespace())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input.as_bytes()).await?;
    }
    let output = child.wait_with_output().await?;
    ensure!(output.status.success(), "kubectl {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// Returns the value at a JSON path, e.g. for `get deployment api` and `.spec.replicas`.
async fn jsonpath(kube: &Kube, arguments: &str, path: &str) -> Result<String> {
    kubectl(kube, &format!("{arguments} -o jsonpath={{{path}}}")).await
}

/// Creates a Deployment and waits until it is ready.
async fn deploy_and_wait(kube: &Kube, namespace: &str, name: &str, replicas: i32) -> Result<()> {
    kube.create_deployment(namespace, name, replicas).await?;
    wait_for_rollout(kube, namespace, name).await
}

async fn wait_for_rollout(kube: &Kube, namespace: &str, name: &str) -> Result<()> {
    kubectl(kube, &format!("-n {namespace} rollout status deployment/{name} --timeout=30s")).await?;
    wait_until_stable(kube, namespace, name).await
}

/// Waits until the controller stops writing to the Deployment, since a concurrent write causes a conflict.
async fn wait_until_stable(kube: &Kube, namespace: &str, name: &str) -> Result<()> {
    let (mut last, mut stable_reads) = (String::new(), 0);
    while stable_reads < 4 {
        let current =
            jsonpath(kube, &format!("-n {namespace} get deployment {name}"), ".metadata.resourceVersion").await?;
        stable_reads = if current == last { stable_reads + 1 } else { 0 };
        last = current;
    }
    Ok(())
}

/// Grants a limited number of permits, to simulate a crash or a lost lease between two calls.
struct LimitedAuthority(AtomicU32);

impl Authority for LimitedAuthority {
    fn permit(&self, epoch: Epoch) -> Result<(), Denied> {
        let remaining = self.0.try_update(Ordering::SeqCst, Ordering::SeqCst, |remaining| remaining.checked_sub(1));
        remaining.map(drop).map_err(|_| Denied::Overtaken { ours: epoch, highest: Epoch(99) })
    }
}

/// Applies the action, and interrupts it after `calls` mutating calls.
async fn interrupt_after(action: &mut ActionUnderTest, calls: u32) -> Result<()> {
    let original_authority =
        std::mem::replace(&mut action.context.authority, Arc::new(LimitedAuthority(AtomicU32::new(calls))));
    let applied = action.apply().await;
    action.context.authority = original_authority;
    ensure!(applied.is_err(), "not cut off: {applied:?}");
    Ok(())
}

fn expect_failed(verified: Verified) -> Result<String> {
    match verified {
        Verified::Failed { reason } => Ok(reason),
        other => bail!("not `Failed`: {other:?}"),
    }
}

fn expect_outputs(verified: Verified) -> Result<Outputs> {
    match verified {
        Verified::Yes { outputs, .. } => Ok(outputs),
        other => bail!("not `Yes`: {other:?}"),
    }
}

//! Contract tests for the Kubernetes API behaviour that failoverd relies on. The same checks run against the real API
//! server and the fake, so that tests against the fake are meaningful.
//!
//! There is one test per server, which runs the named checks concurrently, because the real server takes seconds to
//! start.

mod reads;
mod rollouts;
mod writes;

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use futures::future::{BoxFuture, FutureExt, join_all};
use k8s_openapi::api::apps::v1::Deployment;
use kube::api::{Api, Patch, PatchParams};
use kube::core::Status;
use serde_json::Value;

use fleet::kube::{BACKUP_CONTEXT, Kube};

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const EPOCH_ANNOTATION: &str = "failoverd.dev/epoch";

type Check = for<'a> fn(&'a Kube) -> BoxFuture<'a, Result<()>>;

macro_rules! checks {
    ($($module:ident::$name:ident),+ $(,)?) => { &[$((stringify!($name), |kube| $module::$name(kube).boxed())),+] };
}

const CHECKS: &[(&str, Check)] = checks![
    reads::serves_version_and_readiness,
    reads::missing_deployment_returns_404,
    reads::wrong_token_returns_401,
    writes::creates_lists_and_deletes,
    writes::scale_is_read_and_patched,
    writes::scale_of_zero_reads_as_none,
    writes::annotations_bump_generation_and_labels_do_not,
    writes::scale_patch_loses_annotations,
    writes::stale_scale_conflicts,
    writes::stale_patch_conflicts,
    writes::one_patch_scales_and_sets_epoch,
    writes::no_op_write_changes_nothing,
    writes::negative_scale_is_invalid,
    writes::dry_run_changes_nothing,
    writes::strategic_merge_keeps_other_containers,
    writes::server_side_apply_creates_and_changes,
    reads::restricted_user_is_read_only,
    reads::access_reviews_match_permissions,
    rollouts::replicas_become_ready_after_the_delay,
    rollouts::scaling_down_is_observed,
    rollouts::watch_reports_each_change,
];

#[tokio::test]
async fn real_api_server_satisfies_contract() {
    let started = Instant::now();
    let kube = Kube::real().await.unwrap_or_else(|reason| panic!("{reason:#}"));
    println!("the real API server is ready after {:.1?}", started.elapsed());
    run_checks(&kube).await;
    let Kube::Real(real) = &kube else { unreachable!("asked for the real one") };
    let address = real.url().trim_start_matches("https://").to_owned();
    drop(kube);
    let connection = tokio::net::TcpStream::connect(&address).await;
    assert!(connection.is_err(), "the API server outlived its owner");
}

#[tokio::test]
async fn fake_api_server_satisfies_contract() {
    let kube = Kube::fake().await.unwrap_or_else(|reason| panic!("{reason:#}"));
    run_checks(&kube).await;
}

async fn run_checks(kube: &Kube) {
    let results = join_all(CHECKS.iter().map(async |(name, check)| {
        let started = Instant::now();
        let result = check(kube).await;
        println!("{:>8.0?}  {name}: {}", started.elapsed(), if result.is_ok() { "ok" } else { "FAILED" });
        result.err().map(|reason| format!("{name}: {reason:#}"))
    }));
    let mut failures: Vec<String> = results.await.into_iter().flatten().collect();
    // Runs alone, because the ready delay applies to the whole cluster.
    failures.extend(
        rollouts::rollout_can_be_stalled_and_released(kube)
            .await
            .err()
            .map(|reason| format!("ready delay: {reason:#}")),
    );
    assert!(failures.is_empty(), "{} of {} checks failed:\n{}", failures.len(), CHECKS.len(), failures.join("\n"));
}

/// Creates a deployment in a namespace that no other check uses. Returns it with an admin API for that namespace.
async fn new_deployment(kube: &Kube, namespace: &str, replicas: i32) -> Result<(Api<Deployment>, Deployment)> {
    let created = kube.create_deployment(namespace, "api", replicas).await?;
    Ok((Api::namespaced(kube.client(BACKUP_CONTEXT).await?, namespace), created))
}

/// Like [`new_deployment`], but waits until the controllers have finished, so that only the check writes to the
/// deployment.
async fn settled_deployment(kube: &Kube, namespace: &str, replicas: i32) -> Result<(Api<Deployment>, Deployment)> {
    let (api, _) = new_deployment(kube, namespace, replicas).await?;
    let deployment = wait_until_settled(&api, replicas).await?;
    Ok((api, deployment))
}

async fn wait_until_settled(api: &Api<Deployment>, replicas: i32) -> Result<Deployment> {
    let mut last_version = None;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let current = api.get("api").await?;
        let status = current.status.clone().unwrap_or_default();
        let observed = status.observed_generation == current.metadata.generation;
        let complete = status.replicas.unwrap_or(0) == replicas && status.ready_replicas.unwrap_or(0) == replicas;
        let rolled_out =
            status.conditions.iter().flatten().any(|c| c.reason.as_deref() == Some("NewReplicaSetAvailable"));
        let unchanged = last_version == current.metadata.resource_version;
        if observed && complete && unchanged && rolled_out {
            return Ok(current);
        }
        ensure!(Instant::now() < deadline, "not settled after {WAIT_TIMEOUT:?}: {status:?}");
        last_version = current.metadata.resource_version;
    }
}

fn expect_status<T: std::fmt::Debug>(result: kube::Result<T>, code: u16, reason: &str) -> Result<Status> {
    match result {
        Err(kube::Error::Api(status)) => {
            ensure!(status.code == code && status.reason == reason, "expected {code} {reason}, got {status:?}");
            Ok(*status)
        }
        other => bail!("expected {code} {reason}, got {other:?}"),
    }
}

fn expect_status_message<T: std::fmt::Debug>(
    result: kube::Result<T>,
    code: u16,
    reason: &str,
    message: &str,
) -> Result<()> {
    let status = expect_status(result, code, reason)?;
    ensure!(status.message == message, "expected the message {message:?}, got {:?}", status.message);
    Ok(())
}

fn resource_version(deployment: &Deployment) -> &str {
    deployment.metadata.resource_version.as_deref().unwrap_or_default()
}

fn merge_patch(patch: Value) -> Patch<Value> {
    Patch::Merge(patch)
}

fn default_params() -> PatchParams {
    PatchParams::default()
}

const CONFLICT_MESSAGE: &str = "Operation cannot be fulfilled on deployments.apps \"api\": the object has been modified; \
                     please apply your changes to the latest version and try again";

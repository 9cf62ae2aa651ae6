//! `kubernetes.scale`: the same checks against the real API server and the fake, plus fault injection against the fake.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use kernel::model::{Observed, Verified};
use kube::Api;
use serde_json::{Value, json};

use crate::actions::{
    ActionUnderTest, clients, expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused,
    expect_unknown, expect_unobservable,
};
use fleet::kube::{ADMIN, BACKUP_CONTEXT, Kube, RESTRICTED_CONTEXT};
use fleet::kube_fake::{FakeApiServer, Fault};

const KIND: &str = "kubernetes.scale";
const NAMESPACE: &str = "shop";

fn scale(kube: &Kube, name: &str, replicas: u32) -> ActionUnderTest {
    scale_as(kube, BACKUP_CONTEXT, name, replicas)
}

fn scale_as(kube: &Kube, context: &str, name: &str, replicas: u32) -> ActionUnderTest {
    let params = json!({
        "kubeconfig": kube.kubeconfig(), "context": context,
        "deployment": format!("{NAMESPACE}/{name}"), "replicas": replicas,
    });
    ActionUnderTest::new(KIND, params, &Arc::new(clients()))
}

async fn get_deployment(kube: &Kube, name: &str) -> Result<Deployment> {
    let api: Api<Deployment> = Api::namespaced(kube.client(BACKUP_CONTEXT).await?, NAMESPACE);
    Ok(api.get(name).await?)
}

async fn epoch_annotation(kube: &Kube, name: &str) -> Result<Option<String>> {
    let annotations = get_deployment(kube, name).await?.metadata.annotations.unwrap_or_default();
    Ok(annotations.get("failoverd/epoch").cloned())
}

async fn check_scale_up(kube: &Kube) -> Result<()> {
    kube.create_deployment(NAMESPACE, "api", 1).await?;
    kube.wait_ready(NAMESPACE, "api", 1, crate::actions::WAIT_TIMEOUT).await?;
    let action = scale(kube, "api", 3);
    kube.set_ready_delay(Duration::MAX);
    let prior_state = expect_not_done(action.observe().await)?;
    assert_eq!(prior_state["replicas"], 1);
    expect_accepted(action.apply().await)?;
    ensure!(matches!(action.observe().await, Observed::InProgress { .. }), "not ready yet");
    ensure!(matches!(action.verify_once().await, Verified::NotYet { .. }), "not ready yet");
    kube.set_ready_delay(Duration::ZERO);
    action.verify().await?;
    expect_done(action.observe().await)?;
    assert_eq!(
        (kube.replicas(NAMESPACE, "api").await?, epoch_annotation(kube, "api").await?.as_deref()),
        (3, Some("5"))
    );
    // A repeated apply makes no call, and a higher replica count is kept.
    expect_accepted(action.apply().await)?;
    expect_accepted(scale(kube, "api", 2).apply().await)?;
    assert_eq!((kube.replicas(NAMESPACE, "api").await?, action.permits.request_count()), (3, 1));

    expect_accepted(action.compensate(&prior_state).await)?;
    assert_eq!(kube.replicas(NAMESPACE, "api").await?, 1);
    expect_accepted(action.compensate(&prior_state).await)?;
    assert_eq!(action.permits.request_count(), 2, "it is as before");
    expect_refused(action.compensate(&Value::Null).await, false)?;
    check_scale_to_zero(kube).await
}

/// With `exact`, the action also scales down and waits until the surplus pods are gone.
async fn check_scale_to_zero(kube: &Kube) -> Result<()> {
    kube.create_deployment(NAMESPACE, "jobs", 2).await?;
    kube.wait_ready(NAMESPACE, "jobs", 2, crate::actions::WAIT_TIMEOUT).await?;
    let params = json!({
        "kubeconfig": kube.kubeconfig(), "context": BACKUP_CONTEXT,
        "deployment": format!("{NAMESPACE}/jobs"), "replicas": 0, "exact": true,
    });
    let action = ActionUnderTest::new(KIND, params, &Arc::new(clients()));
    let prior_state = expect_not_done(action.observe().await)?;
    assert_eq!(prior_state["replicas"], 2);
    action.run().await?;
    assert_eq!(kube.replicas(NAMESPACE, "jobs").await?, 0);
    let evidence = expect_done(action.observe().await)?;
    ensure!(evidence.contains("0 of 0"), "{evidence}");
    expect_accepted(action.compensate(&prior_state).await)?;
    assert_eq!(kube.replicas(NAMESPACE, "jobs").await?, 2);
    Ok(())
}

async fn check_refusals(kube: &Kube) -> Result<()> {
    kube.create_deployment(NAMESPACE, "web", 1).await?;
    let missing = scale(kube, "nothing", 3);
    let reason = expect_impossible(missing.observe().await)?;
    ensure!(reason.contains("404"), "{reason}");
    expect_refused(missing.apply().await, false)?;

    let reader = scale_as(kube, RESTRICTED_CONTEXT, "web", 3);
    let prior_state = expect_not_done(reader.observe().await)?;
    let reason = expect_refused(reader.apply().await, false)?;
    ensure!(reason.contains("403") && reason.contains("`patch` on deployments"), "{reason}");

    let bad_context = scale_as(kube, "no-such-context", "web", 3);
    expect_impossible(bad_context.observe().await)?;

    let overtaken = scale(kube, "web", 3).overtaken();
    overtaken.apply().await.expect_err("overtaken");
    assert_eq!(kube.replicas(NAMESPACE, "web").await?, 1);

    scale(kube, "web", 3).at_epoch(7).run().await?;
    let old = scale(kube, "web", 5).at_epoch(6);
    ensure!(matches!(old.verify_once().await, Verified::Failed { .. }), "an overtaken run goes on");
    let reason = expect_refused(old.apply().await, false)?;
    ensure!(reason.contains("fenced by epoch 7"), "{reason}");
    expect_refused(old.compensate(&prior_state).await, false)?;
    expect_impossible(old.observe().await)?;
    let mut dry_run = scale(kube, "web", 5).at_epoch(0);
    dry_run.context.run = None;
    expect_not_done(dry_run.observe().await)?;
    assert_eq!((kube.replicas(NAMESPACE, "web").await?, old.permits.request_count()), (3, 0));

    // Compensation is refused after an external change to the replica count.
    scale(kube, "web", 4).at_epoch(7).run().await?;
    let reason = expect_refused(scale(kube, "web", 3).at_epoch(7).compensate(&prior_state).await, false)?;
    ensure!(reason.contains("somebody else"), "{reason}");
    Ok(())
}

#[tokio::test]
async fn scales_on_real_api_server() -> Result<()> {
    let kube = Kube::real().await?;
    check_scale_up(&kube).await?;
    check_refusals(&kube).await?;
    check_credential_renewal(&kube).await
}

/// Covers a token in the kubeconfig, then a token in a file that the kubeconfig refers to.
async fn check_credential_renewal(kube: &Kube) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (kubeconfig, token) = (dir.path().join("kubeconfig"), dir.path().join("token"));
    let valid = std::fs::read_to_string(kube.kubeconfig())?;
    let params = json!({ "kubeconfig": kubeconfig, "deployment": "shop/api", "replicas": 9 });
    let action = ActionUnderTest::new(KIND, params, &Arc::new(clients()));
    let rejected = async || {
        let reason = expect_impossible(action.observe().await)?;
        ensure!(reason.contains("renew its token") && !reason.contains("is needed"), "{reason}");
        Ok(())
    };
    std::fs::write(&kubeconfig, valid.replace(ADMIN.1, "expired"))?;
    rejected().await?;
    std::fs::write(&kubeconfig, &valid)?;
    expect_not_done(action.observe().await)?;

    std::fs::write(&token, "expired")?;
    std::fs::write(&kubeconfig, valid.replace(&format!("token: \"{}\"", ADMIN.1), "tokenFile: token"))?;
    rejected().await?;
    std::fs::write(&token, ADMIN.1)?;
    expect_not_done(action.observe().await)?;

    // A partially written or world-writable kubeconfig does not replace a working client.
    std::fs::write(&kubeconfig, "clusters: [")?;
    expect_not_done(action.observe().await)?;
    std::fs::write(&kubeconfig, valid.replace(ADMIN.1, "planted"))?;
    std::fs::set_permissions(&kubeconfig, std::os::unix::fs::PermissionsExt::from_mode(0o666))?;
    expect_not_done(action.observe().await).map(drop)
}

#[tokio::test]
async fn scales_on_fake_api_server() -> Result<()> {
    let kube = Kube::fake().await?;
    check_scale_up(&kube).await?;
    check_refusals(&kube).await
}

async fn start_fake() -> Result<Kube> {
    let kube = Kube::fake().await?;
    kube.create_deployment(NAMESPACE, "api", 1).await?;
    Ok(kube)
}

fn fake_server(kube: &Kube) -> &FakeApiServer {
    match kube {
        Kube::Fake(fake) => fake,
        Kube::Real(_) => unreachable!("only the stand-in has faults"),
    }
}

fn patch_count(kube: &Kube) -> usize {
    fake_server(kube).recorded_requests().iter().filter(|request| request.verb == "patch").count()
}

#[tokio::test]
async fn rejected_patch_is_a_refusal() -> Result<()> {
    let kube = start_fake().await?;
    let action = scale(&kube, "api", 3);
    for (fault, retryable) in
        [(Fault::Throttled { retry_after: 60 }, true), (Fault::Error(401), false), (Fault::Error(422), false)]
    {
        fake_server(&kube).inject(fault.on("patch", "/api").times(1));
        expect_refused(action.apply().await, retryable)?;
    }
    assert_eq!((patch_count(&kube), kube.replicas(NAMESPACE, "api").await?), (3, 1));
    Ok(())
}

#[tokio::test]
async fn failed_discovery_does_not_block_scaling() -> Result<()> {
    let kube = start_fake().await?;
    fake_server(&kube).inject(Fault::Error(503).on("get", "/apis"));
    let action = scale(&kube, "api", 3);
    expect_not_done(action.observe().await)?;
    ensure!(expect_accepted(action.apply().await)?.contains("KEDA may undo it"));
    assert_eq!(kube.replicas(NAMESPACE, "api").await?, 3);
    Ok(())
}

#[tokio::test]
async fn throttled_request_is_sent_again_after_retry_after() -> Result<()> {
    let kube = start_fake().await?;
    let action = scale(&kube, "api", 3);
    fake_server(&kube).inject(Fault::Overloaded { retry_after: 2 }.on("patch", "/api").times(2));
    let started = Instant::now();
    expect_accepted(action.apply().await)?;
    ensure!(started.elapsed() >= Duration::from_secs(4), "{:?}", started.elapsed());
    assert_eq!(kube.replicas(NAMESPACE, "api").await?, 3);
    assert_eq!(
        patch_count(&kube),
        usize::try_from(action.permits.request_count())?,
        "each attempt has a permit of its own"
    );

    // The delay exceeds the read timeout, but not the step's timeout.
    fake_server(&kube).inject(Fault::Overloaded { retry_after: 10 }.on("get", "/api").times(1));
    let started = Instant::now();
    expect_not_done(scale(&kube, "api", 4).observe().await)?;
    ensure!(started.elapsed() >= Duration::from_secs(10), "{:?}", started.elapsed());
    Ok(())
}

#[tokio::test]
async fn unknown_outcome_is_resolved_by_observation() -> Result<()> {
    let kube = start_fake().await?;
    let action = scale(&kube, "api", 3).with_timeout(Duration::from_secs(5));
    for fault in [Fault::Error(500), Fault::Error(503), Fault::Error(504), Fault::Html(502), Fault::Hang] {
        fake_server(&kube).inject(fault.on("patch", "/api").times(1));
        expect_unknown(action.apply().await)?;
        expect_not_done(action.observe().await)?;
    }
    assert_eq!(patch_count(&kube), 5, "each was sent once");
    for (n, fault) in [Fault::ApplyThenHang, Fault::ApplyThenError(504)].into_iter().enumerate() {
        let replicas = 3 + u32::try_from(n)?;
        let action = scale(&kube, "api", replicas).with_timeout(Duration::from_secs(5));
        fake_server(&kube).inject(fault.on("patch", "/api").times(1));
        expect_unknown(action.apply().await)?;
        action.verify().await?;
        expect_done(action.observe().await)?;
    }
    assert_eq!(patch_count(&kube), 7, "each was sent once");
    Ok(())
}

#[tokio::test]
async fn failed_read_is_unknown() -> Result<()> {
    let kube = start_fake().await?;
    let action = scale(&kube, "api", 3).with_timeout(Duration::from_secs(5));
    for fault in [Fault::Error(500), Fault::Html(404), Fault::Hang, Fault::Throttled { retry_after: 60 }] {
        fake_server(&kube).inject(fault.clone().on("get", "/api").times(1));
        expect_unobservable(action.observe().await)?;
        fake_server(&kube).inject(fault.on("get", "/api").times(1));
        expect_refused(action.apply().await, true)?;
    }
    fake_server(&kube).inject(Fault::Slow(Duration::from_millis(500)).on("get", "/api").times(1));
    expect_not_done(action.observe().await)?;
    assert_eq!((patch_count(&kube), action.permits.request_count()), (0, 0));
    Ok(())
}

/// A busy rollout updates the object constantly. The resulting conflicts must not use up the step's attempts.
#[tokio::test]
async fn conflict_is_retried_within_the_call() -> Result<()> {
    let kube = start_fake().await?;
    let action = scale(&kube, "api", 3);
    fake_server(&kube).inject(Fault::Error(409).on("patch", "/api").times(2));
    expect_accepted(action.apply().await)?;
    assert_eq!((patch_count(&kube), kube.replicas(NAMESPACE, "api").await?), (3, 3));
    assert_eq!(action.permits.request_count(), 3, "each call has a permit of its own");
    let reads = fake_server(&kube)
        .recorded_requests()
        .iter()
        .filter(|request| request.verb == "get" && request.path.ends_with("/api"))
        .count();
    ensure!(reads >= 3, "it looks before each of them: {reads}");

    // Conflict retries are bounded. After that, the step's next attempt takes over.
    let endless = scale(&kube, "api", 4);
    fake_server(&kube).inject(Fault::Error(409).on("patch", "/api"));
    expect_refused(endless.apply().await, true)?;
    assert_eq!((patch_count(&kube), endless.permits.request_count()), (3 + 4, 4));
    Ok(())
}

/// Objects that were already changed are not changed again.
#[tokio::test]
async fn conflict_retries_only_unchanged_objects() -> Result<()> {
    let kube = start_fake().await?;
    kube.create_deployment(NAMESPACE, "jobs", 1).await?;
    let params = json!({
        "kubeconfig": kube.kubeconfig(), "context": BACKUP_CONTEXT,
        "deployments": [format!("{NAMESPACE}/api"), format!("{NAMESPACE}/jobs")],
    });
    let restart = ActionUnderTest::new("kubernetes.rollout_restart", params, &Arc::new(clients()));
    fake_server(&kube).inject(Fault::Error(409).on("patch", "/jobs").times(1));
    expect_accepted(restart.apply().await)?;
    let patched: Vec<String> = fake_server(&kube)
        .recorded_requests()
        .into_iter()
        .filter(|request| request.verb == "patch")
        .map(|request| request.path)
        .collect();
    assert_eq!(patched.iter().filter(|path| path.ends_with("/api")).count(), 1, "{patched:?}");
    assert_eq!(patched.iter().filter(|path| path.ends_with("/jobs")).count(), 2, "{patched:?}");
    Ok(())
}

/// The writer that loses the conflict rereads the object and sees its current epoch.
#[tokio::test]
async fn newer_epoch_wins_concurrent_writes() -> Result<()> {
    for slow_patches in [1, 2] {
        let kube = start_fake().await?;
        fake_server(&kube).inject(Fault::Slow(Duration::from_millis(500)).on("patch", "/api").times(slow_patches));
        let (older, newer) = (scale(&kube, "api", 3), scale(&kube, "api", 4).at_epoch(6));
        let (older, newer) = tokio::join!(older.apply(), newer.apply());
        expect_accepted(newer)?;
        let overtaken = expect_accepted(older.clone()).is_err();
        if overtaken {
            ensure!(expect_refused(older, false)?.contains("fenced by epoch 6"), "not because of the conflict");
        }
        assert_eq!(
            (kube.replicas(NAMESPACE, "api").await?, epoch_annotation(&kube, "api").await?.as_deref()),
            (4, Some("6"))
        );
    }
    Ok(())
}

#[tokio::test]
async fn unreachable_server_is_a_retryable_refusal() -> Result<()> {
    let kube = start_fake().await?;
    let unused = scale(&kube, "api", 3);
    // Keep the kubeconfig and stop the server.
    let dir = tempfile::tempdir()?;
    let copy = dir.path().join("kubeconfig");
    std::fs::copy(kube.kubeconfig(), &copy)?;
    drop(kube);
    drop(unused);
    let params = json!({ "kubeconfig": copy, "deployment": "shop/api", "replicas": 3 });
    let action = ActionUnderTest::new(KIND, params, &Arc::new(clients()));
    let reason = expect_unobservable(action.observe().await)?;
    ensure!(reason.contains("cannot connect"), "{reason}");
    expect_refused(action.apply().await, true)?;
    Ok(())
}

//! Fault injection in the fake Kubernetes API: the response that a client gets, and the change being applied or not.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use kube::api::{Api, Patch, PatchParams};
use kube::core::Status;
use serde_json::json;
use tokio::time::timeout;

use fleet::kube::{BACKUP_CONTEXT, Kube};
use fleet::kube_fake::Fault;

const CLIENT_TIMEOUT: Duration = Duration::from_millis(300);

struct Fixture {
    kube: Kube,
    api: Api<Deployment>,
}

impl Fixture {
    async fn new() -> Result<Self> {
        let kube = Kube::fake().await?;
        kube.create_deployment("shop", "api", 1).await?;
        kube.wait_ready("shop", "api", 1, Duration::from_secs(5)).await?;
        let api = Api::namespaced(kube.client(BACKUP_CONTEXT).await?, "shop");
        Ok(Self { kube, api })
    }

    /// Scales the deployment with `fault` injected. Returns the client's result (`None` on timeout) and the desired
    /// replicas afterwards.
    async fn scale_with_fault(&self, fault: Fault, replicas: i32) -> Result<(Option<kube::Result<()>>, i32)> {
        let Kube::Fake(fake) = &self.kube else { bail!("not the stand-in") };
        fake.inject(fault.on("patch", "/scale").times(1));
        let patch = Patch::Merge(json!({ "spec": { "replicas": replicas } }));
        let params = PatchParams::default();
        let outcome = timeout(CLIENT_TIMEOUT, self.api.patch_scale("api", &params, &patch)).await.ok();
        Ok((outcome.map(|result| result.map(drop)), self.kube.replicas("shop", "api").await?))
    }
}

fn expect_status(outcome: Option<kube::Result<()>>) -> Result<Status> {
    match outcome.context("no answer")? {
        Err(kube::Error::Api(status)) => Ok(*status),
        other => bail!("expected a status, got {other:?}"),
    }
}

#[tokio::test]
async fn faults_before_apply_leave_object_unchanged() -> Result<()> {
    let fixture = Fixture::new().await?;
    let (outcome, replicas) = fixture.scale_with_fault(Fault::Error(503), 2).await?;
    ensure!((expect_status(outcome)?.reason.as_str(), replicas) == ("ServiceUnavailable", 1));
    let (outcome, replicas) = fixture.scale_with_fault(Fault::Throttled { retry_after: 7 }, 2).await?;
    let throttled = expect_status(outcome)?;
    ensure!((throttled.code, replicas) == (429, 1));
    ensure!(throttled.details.context("no details")?.retry_after_seconds == 7);
    let (outcome, replicas) = fixture.scale_with_fault(Fault::Html(502), 2).await?;
    ensure!((expect_status(outcome)?.code, replicas) == (502, 1));
    let (outcome, replicas) = fixture.scale_with_fault(Fault::Hang, 2).await?;
    ensure!(outcome.is_none() && replicas == 1);
    Ok(())
}

#[tokio::test]
async fn faults_after_apply_keep_the_change() -> Result<()> {
    let fixture = Fixture::new().await?;
    let (outcome, replicas) = fixture.scale_with_fault(Fault::ApplyThenHang, 2).await?;
    ensure!(outcome.is_none() && replicas == 2);
    let (outcome, replicas) = fixture.scale_with_fault(Fault::ApplyThenError(504), 3).await?;
    ensure!((expect_status(outcome)?.code, replicas) == (504, 3));
    let (outcome, replicas) = fixture.scale_with_fault(Fault::Slow(CLIENT_TIMEOUT / 3), 4).await?;
    ensure!(outcome.is_some_and(|result| result.is_ok()) && replicas == 4);
    Ok(())
}

#[tokio::test]
async fn faults_expire_and_requests_are_recorded() -> Result<()> {
    let fixture = Fixture::new().await?;
    let Kube::Fake(fake) = &fixture.kube else { bail!("not the stand-in") };
    fake.inject(Fault::Error(500).on("", ""));
    ensure!(fixture.kube.replicas("shop", "api").await.is_err());
    // The `Retry-After` header is set too, for clients that do not read the body.
    fake.clear_faults();
    fake.inject(Fault::Throttled { retry_after: 3 }.on("get", "/version").times(1));
    let url = format!("{}/version", fake.url());
    let throttled = reqwest::get(&url).await?;
    ensure!(throttled.status() == 429 && throttled.headers()["retry-after"] == "3");
    ensure!(reqwest::get(&url).await?.status() == 200, "a fault that was to happen once happened twice");
    let patch = Patch::Merge(json!({ "spec": { "replicas": 2 } }));
    fixture.api.patch_scale("api", &PatchParams::default(), &patch).await?;
    let requests = fake.recorded_requests();
    let last = requests.last().context("nothing seen")?;
    ensure!((last.verb, last.path.as_str()) == ("patch", "/apis/apps/v1/namespaces/shop/deployments/api/scale"));
    ensure!(last.body == json!({ "spec": { "replicas": 2 } }));
    Ok(())
}

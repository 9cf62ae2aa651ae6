//! Tests the actions against real servers: their effects, and especially their outcomes on failure. Every outcome is
//! scanned for secrets (S14).

mod address;
pub mod aws;
pub mod cloudflare;
mod dns;
mod exec;
mod fencing;
mod generated;
mod health_switch;
mod http;
pub mod kube;
mod mariadb_copy;
mod mysql;
mod notifications;
mod pause;
pub mod postgres;
pub mod redis;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use aws_credential_types::Credentials;
use providers::sdk::clients::Clients;
use providers::sdk::config::Limits;
use providers::sdk::prober::{ProbeClients, ProbeContext};
use providers::sdk::traits::{ActionContext, AnyAction, Authority, Denied, ReadyContext, ReadyLimits};
use serde_json::{Value, json};

use fleet::{aws::moto, servers::postgres as pg};
use kernel::model::{ActionSpec, Applied, EffectKind, Epoch, Observed, Outputs, Repeat, Verified};

/// The secret that these tests use wherever a secret can appear.
pub const CANARY: &str = "canary-9fQx27";

/// Timeout for every wait, long enough for a loaded machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// An authority that always grants or always denies permits, and counts the requests.
pub struct FakeAuthority {
    denied: Option<Denied>,
    requests: AtomicU32,
}

impl FakeAuthority {
    /// Returns the number of permits requested.
    pub fn request_count(&self) -> u32 {
        self.requests.load(Ordering::SeqCst)
    }
}

impl Authority for FakeAuthority {
    fn permit(&self, _epoch: Epoch) -> Result<(), Denied> {
        self.requests.fetch_add(1, Ordering::SeqCst);
        self.denied.clone().map_or(Ok(()), Err)
    }
}

/// An action under test, with the context that it is called in.
pub struct ActionUnderTest {
    action: Box<dyn AnyAction>,
    pub spec: ActionSpec,
    clients: Arc<Clients>,
    /// The `route` probe of the step, if it routes traffic.
    route_probe: Option<Box<dyn providers::sdk::traits::AnyProbe>>,
    pub context: ActionContext,
    pub permits: Arc<FakeAuthority>,
    /// The timeout of each call.
    pub call_timeout: Duration,
}

impl ActionUnderTest {
    /// Builds the action of this `kind` for epoch 5.
    pub fn new(kind: &str, params: Value, clients: &Arc<Clients>) -> Self {
        let (family, verb) = kind.split_once('.').expect("family.verb");
        let spec = ActionSpec {
            kind: kind.into(),
            effect: EffectKind::Call,
            repeat: Repeat::ByObservation,
            target: String::new(),
            service: None,
            region: None,
            estimate: kernel::model::HumanDuration::secs(1),
            messages: Vec::new(),
            syntax: std::collections::BTreeMap::new(),
            makes: false,
            works: false,
            in_place: false,
            role: None,
            params: json!({ family: { verb: params } }),
        };
        let action = providers::registry::build(&spec, clients).unwrap_or_else(|error| panic!("{error}"));
        let permits = Arc::new(FakeAuthority { denied: None, requests: AtomicU32::new(0) });
        let context = ActionContext {
            run: Some("RUN-20261101-001".into()),
            step: "step".into(),
            epoch: Epoch(5),
            attempt: 1,
            deadline: Instant::now(),
            authority: permits.clone(),
        };
        let probe_context = ProbeContext::new(ProbeClients::system().with_apis(Arc::clone(clients)), WAIT_TIMEOUT);
        let route = serde_json::from_value::<providers::ProbeKind>(json!({ "route": { "step": spec.params } }));
        let route_probe = route.ok().and_then(|route| route.build(&probe_context).ok());
        Self { action, spec, clients: Arc::clone(clients), route_probe, context, permits, call_timeout: WAIT_TIMEOUT }
    }

    /// Returns the step that proves the router of this one.
    pub fn router_check(self) -> Self {
        let params = json!({ "kind": self.spec.kind, "parameters": self.spec.params });
        let spec = ActionSpec { kind: "router.check".into(), params, ..self.spec.clone() };
        let action = providers::registry::build(&spec, &self.clients).unwrap_or_else(|error| panic!("{error}"));
        Self { action, spec, ..self }
    }

    /// Describes what the step's `route` probe reports, such as `routed, epoch 5`.
    pub async fn traffic(&self) -> String {
        let observation = self.route_probe.as_ref().expect("a routing step").attempt_typed().await;
        let Some(facts) = observation.facts() else { return observation.health().to_string().to_lowercase() };
        let state = if facts.role == Some(kernel::model::Role::Primary) { "routed" } else { "not routed" };
        facts.epoch.map_or_else(|| state.to_owned(), |epoch| format!("{state}, epoch {epoch}"))
    }

    /// Sets the epoch.
    pub fn at_epoch(mut self, epoch: u64) -> Self {
        self.context.epoch = Epoch(epoch);
        self
    }

    /// Denies all permits, as if a higher epoch had taken over.
    pub fn overtaken(mut self) -> Self {
        let denied = Denied::Overtaken { ours: self.context.epoch, highest: Epoch(99) };
        self.permits = Arc::new(FakeAuthority { denied: Some(denied), requests: AtomicU32::new(0) });
        self.context.authority = self.permits.clone();
        self
    }

    /// Sets the timeout of each call.
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.call_timeout = timeout;
        self
    }

    fn fresh_context(&self) -> ActionContext {
        ActionContext { deadline: Instant::now() + self.call_timeout, ..self.context.clone() }
    }

    /// Awaits a call and scans its outcome for secrets. It must return before its deadline, or the executor would drop
    /// it and get no outcome.
    async fn call<T: std::fmt::Debug>(&self, phase: &str, call: impl Future<Output = T>) -> T {
        let outcome = tokio::time::timeout(self.call_timeout, call).await;
        let outcome = outcome.unwrap_or_else(|_| panic!("{phase} did not answer within its deadline"));
        assert_no_secret(&format!("{outcome:?}"));
        outcome
    }

    pub async fn observe(&self) -> Observed {
        self.call("observe", self.action.observe(&self.fresh_context())).await
    }

    pub async fn apply(&self) -> Result<Applied, Denied> {
        self.call("apply", self.action.apply(&self.fresh_context(), &Value::Null)).await
    }

    /// Applies with exactly this context, for example after its deadline.
    pub async fn apply_at(&self, context: &ActionContext) -> Result<Applied, Denied> {
        self.action.apply(context, &Value::Null).await
    }

    pub async fn compensate(&self, before: &Value) -> Result<Applied, Denied> {
        self.call("compensate", self.action.compensate(&self.fresh_context(), before)).await
    }

    /// Returns the findings of the readiness check.
    pub async fn findings(&self) -> Vec<kernel::model::Finding> {
        let limits = ReadyLimits {
            certificate_left: Duration::ZERO,
            backup_age: Duration::from_secs(86_400),
            ports: Vec::new(),
        };
        let ready_context = ReadyContext {
            context: ActionContext { run: None, ..self.fresh_context() },
            subject: String::new(),
            limits,
        };
        self.call("ready", self.action.ready(&ready_context)).await
    }

    /// Returns the concatenated reasons of the `not_ready` readiness findings.
    pub async fn not_ready_reasons(&self) -> String {
        let findings = self.findings().await;
        findings
            .iter()
            .filter(|finding| finding.verdict.name() == "not_ready")
            .map(|finding| finding.verdict.reason())
            .collect()
    }

    pub async fn measure(&self) -> Result<()> {
        self.action.measure().await.map_err(anyhow::Error::msg)
    }

    pub async fn verify_once(&self) -> Verified {
        self.call("verify", self.action.verify(&self.fresh_context())).await
    }

    /// Polls verification, as the executor does, until it succeeds. Returns the evidence.
    pub async fn verify(&self) -> Result<String> {
        self.verify_with_outputs().await.map(|(evidence, _)| evidence)
    }

    /// Like `verify`, but also returns the outputs for later steps.
    pub async fn verify_with_outputs(&self) -> Result<(String, Outputs)> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            match self.verify_once().await {
                Verified::Yes { evidence, outputs } => return Ok((evidence, outputs)),
                Verified::Failed { reason } | Verified::Lost { reason } => bail!("failed: {reason}"),
                Verified::NotYet { evidence } if Instant::now() > deadline => bail!("not yet: {evidence}"),
                Verified::NotYet { .. } => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    }

    /// Runs the step as the executor does: observe, apply, verify. Returns the prior state.
    pub async fn run(&self) -> Result<Value> {
        let before = expect_not_done(self.observe().await)?;
        expect_accepted(self.apply().await)?;
        self.verify().await?;
        Ok(before)
    }
}

/// Expects `NotDone` and returns the prior state.
pub fn expect_not_done(observed: Observed) -> Result<Value> {
    match observed {
        Observed::NotDone { before, .. } => Ok(before),
        other => bail!("not `NotDone`: {other:?}"),
    }
}

/// Expects `Done` and returns the evidence.
pub fn expect_done(observed: Observed) -> Result<String> {
    match observed {
        Observed::Done { evidence } => Ok(evidence),
        other => bail!("not `Done`: {other:?}"),
    }
}

/// Expects `Impossible` and returns the reason.
pub fn expect_impossible(observed: Observed) -> Result<String> {
    match observed {
        Observed::Impossible { reason } => Ok(reason),
        other => bail!("not `Impossible`: {other:?}"),
    }
}

/// Expects an `Unknown` observation and returns the reason.
pub fn expect_unobservable(observed: Observed) -> Result<String> {
    match observed {
        Observed::Unknown { reason } => Ok(reason),
        other => bail!("not `Unknown`: {other:?}"),
    }
}

/// Expects `Accepted` and returns the evidence.
pub fn expect_accepted(applied: Result<Applied, Denied>) -> Result<String> {
    match applied? {
        Applied::Accepted { evidence } => Ok(evidence),
        other => bail!("not `Accepted`: {other:?}"),
    }
}

/// Expects `Refused` and returns the reason. `retryable` is true if a later attempt may be accepted.
pub fn expect_refused(applied: Result<Applied, Denied>, retryable: bool) -> Result<String> {
    match applied? {
        Applied::Refused { reason, again: actual } if actual == retryable => Ok(reason),
        other => bail!("not `Refused` with again = {retryable}: {other:?}"),
    }
}

/// Expects an `Unknown` outcome and returns the reason.
pub fn expect_unknown(applied: Result<Applied, Denied>) -> Result<String> {
    match applied? {
        Applied::Unknown { reason } => Ok(reason),
        other => bail!("not `Unknown`: {other:?}"),
    }
}

/// Panics if `text` contains a secret of the fixtures or of these tests.
pub fn assert_no_secret(text: &str) {
    for secret in [CANARY, moto::SECRET_KEY, pg::PASSWORD] {
        assert!(!text.contains(secret), "a secret is in {text}");
    }
}

/// Returns clients with rate limits too high to slow a test down.
pub fn clients() -> Clients {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let high_limit = Some(1000);
    Clients::new(&Limits {
        route53: high_limit,
        rds: high_limit,
        sns: high_limit,
        kubernetes: high_limit,
        aws: high_limit,
    })
}

/// Returns clients that reach only the AWS API on this loopback port.
pub fn aws_clients(port: u16) -> Arc<Clients> {
    with_aws_endpoint(clients(), port)
}

/// Like `aws_clients`, with the rate limits of `clients`.
fn with_aws_endpoint(clients: Clients, port: u16) -> Arc<Clients> {
    let adjust = move |loader: aws_config::ConfigLoader| {
        let credentials = Credentials::new("testing", moto::SECRET_KEY, Some(CANARY.to_owned()), None, "test");
        loader
            .empty_test_environment()
            .endpoint_url(format!("http://127.0.0.1:{port}"))
            .credentials_provider(credentials)
    };
    Arc::new(clients.with_aws(Box::new(adjust)))
}

/// Writes the configuration of a daemon that keeps its files in `dir`, with `tables` added.
fn write_config(dir: &std::path::Path, tables: &str) -> Result<()> {
    let dir_path = dir.display();
    let daemon = format!(
        "name = 'test'\nmode = 'auto'\nstate = 'sqlite:{dir_path}/state.db'\nsocket = '{dir_path}/failoverd.sock'"
    );
    let text = format!(
        "[daemon]\n{daemon}\n[metrics]\nlisten = ''\n[readiness]\nevery = '0s'\n[policy]\nstartup_grace = '0s'\n{tables}"
    );
    Ok(std::fs::write(dir.join("failoverd.toml"), text)?)
}

/// Writes `text` to a temporary file, and returns the file and a secret reference to it.
pub fn secret_file(text: &str) -> Result<(tempfile::NamedTempFile, Value)> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), format!("{text}\n"))?;
    let reference = json!({ "file": file.path() });
    Ok((file, reference))
}

/// Expects `InProgress` and returns the evidence.
pub fn expect_in_progress(observed: Observed) -> Result<String> {
    match observed {
        Observed::InProgress { evidence } => Ok(evidence),
        other => bail!("not `InProgress`: {other:?}"),
    }
}

/// Expects `NotYet` and returns the evidence.
pub fn expect_not_yet(verified: Verified) -> Result<String> {
    match verified {
        Verified::NotYet { evidence } => Ok(evidence),
        other => bail!("not `NotYet`: {other:?}"),
    }
}

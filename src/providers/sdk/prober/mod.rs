//! The prober: schedules attempts, connects to targets and attributes failures.
//!
//! This module has the code that all probe kinds share. Each kind is in `services`; the kernel interprets observations
//! (rise and fall, quorum, incidents).
//!
//! Rules for every probe kind:
//! - Down is a statement about the target. A local failure is Unknown ([`classify`]).
//! - A cause's detail never contains a URL, a header or a password (S14).
//! - Secrets are read again for each new connection, so that rotation takes effect.
//! - Bodies, headers, rows, addresses and attempts all have explicit limits.

pub mod all_addresses;
pub mod aws_client;
pub mod classify;
pub mod connection_cache;
pub mod dial;
pub mod resolver;
pub mod runner;
mod schedule;
pub mod stage;
pub mod tls;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use classify::ProbeError;
use futures::FutureExt;
use jiff::Timestamp;
use resolver::NameResolver;
use runner::RecheckTrigger;
use stage::{Stage, StageTracker, in_stage};

use crate::sdk::clients::{Api, Clients};
use crate::sdk::config::{Limits, SecretText, ServerName};
use crate::sdk::net::tls::{TlsError, TrustStore};
use crate::sdk::traits::AnyProbe;
use kernel::model::{Cause, CauseKind, Facts, HumanDuration, Observation, Role};

/// The resolver, TLS configurations and API clients that all probes share. Cheap to clone.
#[derive(Clone)]
pub struct ProbeClients {
    /// The DNS resolver.
    pub names: Arc<NameResolver>,
    /// TLS configurations.
    pub trust: Arc<TrustStore>,
    /// Cloud and cluster API clients, which share their rate limits with plans.
    pub apis: Arc<Clients>,
}

impl ProbeClients {
    /// Uses the system's resolver and CA certificates. Performs no I/O yet.
    pub fn system() -> Self {
        Self {
            names: Arc::new(NameResolver::system()),
            trust: Arc::new(TrustStore::default()),
            apis: Arc::new(Clients::new(&Limits::default())),
        }
    }

    /// Returns clients that call AWS as `role`, or as the daemon itself if it is `None`.
    #[must_use]
    pub fn acting_as(&self, role: Option<&kernel::model::AwsRole>) -> Self {
        match role {
            Some(_) => self.clone().with_apis(Arc::new(self.apis.acting_as(role))),
            None => self.clone(),
        }
    }

    /// Uses the given API clients, so that probes and plans share one rate limit.
    #[must_use]
    pub fn with_apis(self, apis: Arc<Clients>) -> Self {
        Self { apis, ..self }
    }
}

/// The inputs for building one probe.
#[derive(Clone)]
pub struct ProbeContext {
    /// Shared by all probes.
    pub clients: ProbeClients,
    /// The probe's timeout. It also limits how long a query may keep running on the server after the probe disconnects.
    pub timeout: Duration,
    /// Triggered when a cached connection is closed between attempts. `None` if nothing listens.
    pub nudge: Option<RecheckTrigger>,
    /// The probe's offset in its cycle of reused and fresh connections. It differs per probe, so that thousands of
    /// probes that start together do not keep reconnecting at the same time.
    pub phase: u32,
}

impl ProbeContext {
    /// Creates a context without a recheck trigger.
    pub fn new(clients: ProbeClients, timeout: Duration) -> Self {
        Self { clients, timeout, nudge: None, phase: 0 }
    }
}

/// An error building a probe. It never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {reason}")]
pub struct ProbeBuildError {
    /// The offending parameter, as named in the configuration (`url`, `headers.x-token`, `ca_file`).
    pub field: String,
    /// The problem and its fix.
    pub reason: String,
}

impl ProbeBuildError {
    /// Creates an error for the parameter `field`.
    pub fn new(field: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { field: field.into(), reason: reason.into() }
    }
}

impl From<TlsError> for ProbeBuildError {
    fn from(error: TlsError) -> Self {
        Self::new(error.field, error.reason)
    }
}

/// Runs one attempt with a timeout. A timeout is Down (`timeout`), unless the probe was waiting for a local dependency
/// ([`stage`]). A panic is Unknown (`local_resource`).
pub async fn attempt(probe: &dyn AnyProbe, timeout: Duration) -> Observation {
    let tracker = StageTracker::default();
    let guarded = AssertUnwindSafe(tracker.scope(probe.attempt())).catch_unwind();
    match tokio::time::timeout(timeout, guarded).await {
        Ok(Ok(observation)) => observation,
        Ok(Err(_)) => Observation::unknown(CauseKind::LocalResource, "the probe itself failed (a bug: it panicked)"),
        Err(_) => tracker.timed_out(timeout).into(),
    }
}

/// Checks that the server has the expected role. Passes if no role is expected or the actual role is unknown.
pub fn check_role(expected: Option<Role>, actual: Option<Role>) -> Result<(), ProbeError> {
    let name = |role| if role == Role::Primary { "a primary" } else { "a replica" };
    match (expected, actual) {
        (Some(expected), Some(actual)) if actual != expected => {
            Err(ProbeError::target(CauseKind::WrongRole, format!("it is {}, not {}", name(actual), name(expected))))
        }
        _ => Ok(()),
    }
}

/// Builds an Up or Down observation from `result`, attaching the target's facts in either case.
pub fn with_facts(result: Result<(), ProbeError>, facts: Facts, latency: Duration) -> Observation {
    let facts = Some(Box::new(facts));
    match result.map_err(Observation::from) {
        Ok(()) => Observation::Up { latency, facts, degraded: None },
        Err(Observation::Down { cause, .. }) => Observation::Down { cause, facts },
        Err(other) => other,
    }
}

/// Converts the result of a check to an observation: up, degraded, or the error.
pub fn to_observation(result: Result<Option<Cause>, ProbeError>, latency: Duration) -> Observation {
    match result {
        Ok(degraded) => Observation::Up { latency, facts: None, degraded },
        Err(error) => error.into(),
    }
}

/// Checks that an item is no older than `max_age`. A timestamp in the future counts as age zero, since clocks differ.
pub fn check_age(subject: &str, created: Timestamp, now: Timestamp, max_age: HumanDuration) -> Result<(), ProbeError> {
    let age = Duration::try_from(now.duration_since(created)).unwrap_or_default();
    if age > max_age.get() {
        let age = HumanDuration::secs(age.as_secs());
        return Err(ProbeError::target(CauseKind::TooOld, format!("{subject} is {age} old, more than {max_age}")));
    }
    Ok(())
}

/// Waits for the rate limit that plans and probes share. A timeout is never attributed to the target.
pub async fn wait_for_rate_limit(clients: &Clients, api: Api, deadline: Instant) -> Result<(), ProbeError> {
    let paced = in_stage(Stage::Limit, clients.pace(api, deadline)).await;
    paced.map_err(|failure| ProbeError::local(CauseKind::LocalThrottled, failure.reason))
}

/// Reads a string that may be a secret reference, using a blocking thread for references.
pub async fn read_secret(text: &SecretText) -> Result<String, ProbeError> {
    match text {
        SecretText::Plain(text) => Ok(text.clone()),
        SecretText::Reference(secret) => {
            let secret = secret.clone();
            let result = in_stage(Stage::Secret, tokio::task::spawn_blocking(move || secret.read())).await;
            match result {
                Ok(Ok(text)) => Ok(text),
                Ok(Err(error)) => Err(ProbeError::local(CauseKind::LocalCredentials, error.to_string())),
                Err(_) => Err(ProbeError::local(CauseKind::LocalCredentials, "the secret could not be read")),
            }
        }
    }
}

/// Reads a server name, using a blocking thread if it comes from a URL file.
pub async fn read_server_name(name: &ServerName) -> Result<String, ProbeError> {
    if let ServerName::Written(name) = name {
        return Ok(name.clone());
    }
    let name = name.clone();
    match in_stage(Stage::Secret, tokio::task::spawn_blocking(move || name.read())).await {
        Ok(Ok(name)) => Ok(name),
        Ok(Err(reason)) => Err(ProbeError::local(CauseKind::LocalCredentials, reason)),
        Err(_) => Err(ProbeError::local(CauseKind::LocalCredentials, "the file of the address could not be read")),
    }
}

//! The prober: when attempts begin and end, connections to targets, and whose fault a failure is.
//!
//! Lives here: what all kinds of probes share. Does not live here: one kind of probe (`services`), and what an
//! observation means (rise and fall, quorum, incidents: the kernel).
//!
//! What all kinds keep to:
//! - Down is said only of the target; where we could not look it is Unknown ([`classify`]).
//! - A cause's detail never holds a URL, a header or a password (S14).
//! - Secrets are read again for each new connection, so that a rotated one is found.
//! - Nothing here is bounded by luck: bodies, headers, rows, addresses and attempts have limits.

pub mod account;
pub mod classify;
pub mod dial;
pub mod everywhere;
pub mod kept;
pub mod names;
pub mod runner;
mod schedule;
pub mod secure;
pub mod stage;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use classify::Fault;
use futures::FutureExt;
use jiff::Timestamp;
use names::Names;
use runner::Nudge;
use stage::{Stage, StageMark, waiting_for};

use crate::clients::tls::{TlsError, Trust};
use crate::clients::{Api, Clients};
use crate::ports::AnyProbe;
use crate::settings::{Limits, SecretText, ServerName};
use kernel::model::{Cause, CauseKind, Facts, HumanDuration, Observation, Role};

/// What all probes share: the resolver and the certificates. Cheap to clone.
#[derive(Clone)]
pub struct ProbeClients {
    /// Names to addresses.
    pub names: Arc<Names>,
    /// TLS configurations.
    pub trust: Arc<Trust>,
    /// The APIs of clouds and clusters, with the limits that the plans' calls keep to.
    pub apis: Arc<Clients>,
}

impl ProbeClients {
    /// Through the system's resolver, trusting the system's certificates. Reads nothing yet.
    pub fn system() -> Self {
        Self {
            names: Arc::new(Names::system()),
            trust: Arc::new(Trust::default()),
            apis: Arc::new(Clients::new(&Limits::default())),
        }
    }

    /// The same under another identity of AWS; without one, as ourselves.
    #[must_use]
    pub fn acting_as(&self, role: Option<&kernel::model::AwsRole>) -> Self {
        match role {
            Some(_) => self.clone().through(Arc::new(self.apis.acting_as(role))),
            None => self.clone(),
        }
    }

    /// The same, asking clouds and clusters through the clients of the plans: one limit for both.
    #[must_use]
    pub fn through(self, apis: Arc<Clients>) -> Self {
        Self { apis, ..self }
    }
}

/// What one probe is built with.
#[derive(Clone)]
pub struct ProbeContext {
    /// Shared by all probes.
    pub clients: ProbeClients,
    /// The probe's timeout: it bounds what a query may go on doing on the server after we left.
    pub timeout: Duration,
    /// Called when a kept connection is cut between two attempts; `None`: nobody listens.
    pub nudge: Option<Nudge>,
    /// Where in its row of kept and fresh attempts it begins, another number for each probe: thousands
    /// that begin together must not all be fresh at the same time, again and again.
    pub phase: u32,
}

impl ProbeContext {
    /// For a probe of this timeout, without a nudge.
    pub fn new(clients: ProbeClients, timeout: Duration) -> Self {
        Self { clients, timeout, nudge: None, phase: 0 }
    }
}

/// Why a probe cannot be built. Never holds a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {reason}")]
pub struct ProbeBuildError {
    /// The parameter of the probe, as in the file (`url`, `headers.x-token`, `ca_file`).
    pub field: String,
    /// What is wrong, and what to write instead.
    pub reason: String,
}

impl ProbeBuildError {
    /// For this parameter.
    pub fn new(field: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { field: field.into(), reason: reason.into() }
    }
}

impl From<TlsError> for ProbeBuildError {
    fn from(error: TlsError) -> Self {
        Self::new(error.field, error.reason)
    }
}

/// One attempt under its deadline. The deadline means Down (`timeout`), unless we were waiting
/// for something of our own ([`stage`]); a panic of the probe is Unknown (`local_resource`).
pub async fn attempt(probe: &dyn AnyProbe, timeout: Duration) -> Observation {
    let mark = StageMark::default();
    let guarded = AssertUnwindSafe(mark.scope(probe.attempt())).catch_unwind();
    match tokio::time::timeout(timeout, guarded).await {
        Ok(Ok(observation)) => observation,
        Ok(Err(_)) => Observation::unknown(CauseKind::LocalResource, "the probe itself failed (a bug: it panicked)"),
        Err(_) => mark.timed_out(timeout).into(),
    }
}

/// Is it the role that was asked for? What was not asked for, or is not known, is right.
pub fn check_role(expected: Option<Role>, found: Option<Role>) -> Result<(), Fault> {
    let name = |role| if role == Role::Primary { "a primary" } else { "a replica" };
    match (expected, found) {
        (Some(expected), Some(found)) if found != expected => {
            Err(Fault::theirs(CauseKind::WrongRole, format!("it is {}, not {}", name(found), name(expected))))
        }
        _ => Ok(()),
    }
}

/// Up or Down by the judgement, with what the target said of itself either way.
pub fn with_facts(judgement: Result<(), Fault>, facts: Facts, latency: Duration) -> Observation {
    let facts = Some(Box::new(facts));
    match judgement.map_err(Observation::from) {
        Ok(()) => Observation::Up { latency, facts, degraded: None },
        Err(Observation::Down { cause, .. }) => Observation::Down { cause, facts },
        Err(other) => other,
    }
}

/// Up, or up but not well, or what stood in the way.
pub fn judged(look: Result<Option<Cause>, Fault>, latency: Duration) -> Observation {
    match look {
        Ok(degraded) => Observation::Up { latency, facts: None, degraded },
        Err(fault) => fault.into(),
    }
}

/// Is the newest of something young enough? A time that is still to come is no age: clocks differ.
pub fn young_enough(what: &str, made: Timestamp, now: Timestamp, max_age: HumanDuration) -> Result<(), Fault> {
    let age = Duration::try_from(now.duration_since(made)).unwrap_or_default();
    if age > max_age.get() {
        let age = HumanDuration::secs(age.as_secs());
        return Err(Fault::theirs(CauseKind::TooOld, format!("{what} is {age} old, more than {max_age}")));
    }
    Ok(())
}

/// Waits for room in the limit that plans and probes share, and never counts it against the target.
pub async fn room(clients: &Clients, api: Api, until: Instant) -> Result<(), Fault> {
    let paced = waiting_for(Stage::Limit, clients.pace(api, until)).await;
    paced.map_err(|failure| Fault::ours(CauseKind::LocalThrottled, failure.reason))
}

/// Reads a text that may be a secret, off the runtime's threads where it is in a file.
pub async fn read_secret(text: &SecretText) -> Result<String, Fault> {
    match text {
        SecretText::Plain(text) => Ok(text.clone()),
        SecretText::Reference(secret) => {
            let secret = secret.clone();
            let read = waiting_for(Stage::Secret, tokio::task::spawn_blocking(move || secret.read())).await;
            match read {
                Ok(Ok(text)) => Ok(text),
                Ok(Err(error)) => Err(Fault::ours(CauseKind::LocalCredentials, error.to_string())),
                Err(_) => Err(Fault::ours(CauseKind::LocalCredentials, "the secret could not be read")),
            }
        }
    }
}

/// Reads the name of a server, off the runtime's threads where it is behind an address in a file.
pub async fn read_name(name: &ServerName) -> Result<String, Fault> {
    if let ServerName::Written(name) = name {
        return Ok(name.clone());
    }
    let name = name.clone();
    match waiting_for(Stage::Secret, tokio::task::spawn_blocking(move || name.read())).await {
        Ok(Ok(name)) => Ok(name),
        Ok(Err(why)) => Err(Fault::ours(CauseKind::LocalCredentials, why)),
        Err(_) => Err(Fault::ours(CauseKind::LocalCredentials, "the file of the address could not be read")),
    }
}

//! The inputs for building a probe, and the error of doing so.

use std::sync::Arc;
use std::time::Duration;

use super::recheck::RecheckTrigger;
use super::resolver::NameResolver;
use crate::sdk::clients::Clients;
use crate::sdk::config::Limits;
use crate::sdk::net::tls::{TlsError, TrustStore};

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
    pub fn acting_as(&self, role: Option<&model::AwsRole>) -> Self {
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

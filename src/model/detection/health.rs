//! The result of one probe attempt.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::facts::ProbeFacts;

#[allow(deprecated, reason = "the released path")]
pub use crate::compat::observation::Observation;

/// Three-valued health. `Unknown` means that the check could not be made; it never counts as `Down`.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema, strum::Display,
)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum Health {
    /// The target responded as expected.
    Up,
    /// The target did not respond, or responded incorrectly.
    Down,
    /// The target could not be checked.
    Unknown,
}

/// The result of one probe attempt.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(hidden)]
pub enum ProbeObservation {
    /// The target responded as expected.
    Up {
        /// Time from the start of the attempt to the response.
        latency: Duration,
        /// State that the target reported.
        facts: Option<Box<ProbeFacts>>,
        /// Set if the target is serving but degraded. This never counts as Down.
        degraded: Option<Cause>,
    },
    /// The target did not respond, or responded incorrectly.
    Down {
        /// The cause of the failure.
        cause: Cause,
        /// State that the target reported, if any.
        facts: Option<Box<ProbeFacts>>,
    },
    /// The check failed locally: socket, resolver, credentials, or a delay in this daemon.
    Unknown {
        /// The cause of the local failure.
        cause: Cause,
    },
}

#[doc(hidden)]
impl ProbeObservation {
    /// Creates an Up observation without facts.
    pub fn up(latency: Duration) -> Self {
        Self::Up { latency, facts: None, degraded: None }
    }

    /// Creates an observation that is Up but degraded.
    pub fn degraded(latency: Duration, kind: CauseKind, detail: impl Into<String>) -> Self {
        Self::Up { latency, facts: None, degraded: Some(Cause::new(kind, detail)) }
    }

    /// Creates a Down observation.
    pub fn down(kind: CauseKind, detail: impl Into<String>) -> Self {
        Self::Down { cause: Cause::new(kind, detail), facts: None }
    }

    /// Creates an Unknown observation.
    pub fn unknown(kind: CauseKind, detail: impl Into<String>) -> Self {
        Self::Unknown { cause: Cause::new(kind, detail) }
    }

    /// Returns the health that this observation indicates.
    pub fn health(&self) -> Health {
        match self {
            Self::Up { .. } => Health::Up,
            Self::Down { .. } => Health::Down,
            Self::Unknown { .. } => Health::Unknown,
        }
    }

    /// Returns the cause, if the target is not Up or is degraded.
    pub fn cause(&self) -> Option<&Cause> {
        match self {
            Self::Up { degraded, .. } => degraded.as_ref(),
            Self::Down { cause, .. } | Self::Unknown { cause } => Some(cause),
        }
    }

    /// Returns the state that the target reported.
    pub fn facts(&self) -> Option<&ProbeFacts> {
        match self {
            Self::Up { facts, .. } | Self::Down { facts, .. } => facts.as_deref(),
            Self::Unknown { .. } => None,
        }
    }
}

/// The reason that an attempt was not Up. The detail is human-readable and contains no secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Cause {
    /// The machine-readable kind (a metric label).
    pub kind: CauseKind,
    /// A human-readable line.
    pub detail: String,
}

impl Cause {
    /// Creates a cause. The detail is truncated to 300 characters so that an external response cannot flood the
    /// journal.
    pub fn new(kind: CauseKind, detail: impl Into<String>) -> Self {
        let mut detail: String = detail.into();
        if let Some((end, _)) = detail.char_indices().nth(300) {
            detail.truncate(end);
            detail.push('…');
        }
        Self { kind, detail }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.detail.is_empty() { write!(f, "{}", self.kind) } else { write!(f, "{}: {}", self.kind, self.detail) }
    }
}

macro_rules! cause_kinds {
    ($($(#[$doc:meta])* $variant:ident = $text:literal,)+) => {
        /// The kind of a cause, written in `snake_case` in metrics and records.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
        #[serde(rename_all = "snake_case")]
        pub enum CauseKind {
            $($(#[$doc])* $variant,)+
        }

        impl CauseKind {
            /// Returns the name used in metrics and records.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)+ }
            }
        }
    };
}

cause_kinds! {
    /// The target refused the connection.
    ConnectionRefused = "connection_refused",
    /// An established connection was reset.
    ConnectionReset = "connection_reset",
    /// The network reported no route, or an unreachable network or host.
    Unreachable = "unreachable",
    /// The deadline of the attempt passed.
    Timeout = "timeout",
    /// The name does not exist.
    NameNotFound = "name_not_found",
    /// The name server failed (SERVFAIL, REFUSED).
    NameServerFailure = "name_server_failure",
    /// The DNS answer is not the expected one.
    WrongAnswer = "wrong_answer",
    /// The TLS handshake or the certificate failed.
    Tls = "tls",
    /// The HTTP status is not an accepted one.
    HttpStatus = "http_status",
    /// The body is not as expected.
    HttpBody = "http_body",
    /// The response was correct, but slower than `max_latency`.
    Slow = "slow",
    /// The response could not be parsed.
    Protocol = "protocol",
    /// The target refused our credentials.
    AuthenticationFailed = "authentication_failed",
    /// The target has no free connections. Existing clients keep working.
    Full = "full",
    /// Commits hang, waiting for a synchronous standby that is not connected.
    CommitsHang = "commits_hang",
    /// A primary where a replica was expected, or the other way round.
    WrongRole = "wrong_role",
    /// The replica is further behind than `max_lag`.
    LagTooHigh = "lag_too_high",
    /// The query failed.
    QueryFailed = "query_failed",
    /// The certificate expires within the configured number of days.
    CertificateExpiring = "certificate_expiring",
    /// The target reports that it is not serving (gRPC health, a cluster's own checks).
    NotServing = "not_serving",
    /// The requested resource does not exist (a gRPC service, a Deployment, an instance).
    NotFound = "not_found",
    /// The target's control plane reports it as unhealthy (a cloud's status, a Deployment's conditions).
    Unhealthy = "unhealthy",
    /// The target's control plane reports pending maintenance.
    MaintenancePending = "maintenance_pending",
    /// A measurement crossed its threshold.
    ThresholdCrossed = "threshold_crossed",
    /// There is no measurement: an empty result, not a number, or too few datapoints.
    NoData = "no_data",
    /// The newest item is older than allowed.
    TooOld = "too_old",
    /// A plugin returned WARNING.
    PluginWarning = "plugin_warning",
    /// A plugin returned CRITICAL.
    PluginCritical = "plugin_critical",
    /// A plugin returned UNKNOWN or an invalid status.
    PluginUnknown = "plugin_unknown",
    /// The provider reports an event.
    ProviderEvent = "provider_event",
    /// Too many of the attempts in the window failed.
    ErrorRatio = "error_ratio",
    /// Too many of the responses in the window were slow.
    SlowWindow = "slow_window",
    /// The error budget burns too fast.
    BurnRate = "burn_rate",
    /// Local error: permission denied.
    LocalPermission = "local_permission",
    /// Local error: our requests were throttled.
    LocalThrottled = "local_throttled",
    /// Local error: out of sockets, file descriptors or memory.
    LocalResource = "local_resource",
    /// Local error: the resolver did not respond.
    LocalResolver = "local_resolver",
    /// Local error: a secret could not be read.
    LocalCredentials = "local_credentials",
    /// Local error: the target does not accept the configured request (address options, a query).
    LocalSettings = "local_settings",
    /// Local error: the proxy failed.
    LocalProxy = "local_proxy",
    /// Local error: no anchor responds, so this daemon may be the one that is isolated.
    Isolated = "isolated",
    /// Local error: the event loop stalled during the attempt.
    Stalled = "stalled",
    /// The API queried about the target (a cloud's, a cluster's, Prometheus') does not respond. This says nothing about
    /// the target.
    ControlPlane = "control_plane",
}

impl CauseKind {
    /// Returns true if the cause is local, or lies between this daemon and the target. Such a cause never means Down,
    /// regardless of the configuration.
    pub fn is_local(self) -> bool {
        matches!(
            self,
            Self::LocalResource
                | Self::LocalResolver
                | Self::LocalCredentials
                | Self::LocalSettings
                | Self::LocalProxy
                | Self::LocalPermission
                | Self::LocalThrottled
                | Self::Isolated
                | Self::Stalled
                | Self::ControlPlane
        )
    }
}

/// The health that a cause is mapped to.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema, strum::Display,
)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum Meaning {
    /// Counts towards `fall`.
    Down,
    /// Counts as Up, but is shown as degraded. `NAME is degraded` is met.
    Degraded,
    /// Counts as neither Up nor Down.
    Unknown,
    /// The cause is ignored.
    Up,
}

#[doc(hidden)]
impl ProbeObservation {
    /// Reclassifies the observation according to the configured meaning of its cause.
    #[must_use]
    pub fn reclassify(self, causes: &BTreeMap<CauseKind, Meaning>) -> Self {
        let Some(meaning) = self.cause().and_then(|cause| causes.get(&cause.kind)).copied() else { return self };
        let (latency, facts, cause) = match self {
            Self::Up { latency, facts, degraded: Some(cause) } => (latency, facts, cause),
            Self::Down { cause, facts } => (Duration::ZERO, facts, cause),
            Self::Unknown { cause } => (Duration::ZERO, None, cause),
            Self::Up { .. } => return self,
        };
        match meaning {
            Meaning::Down if cause.kind.is_local() => Self::Unknown { cause },
            Meaning::Down => Self::Down { cause, facts },
            Meaning::Degraded => Self::Up { latency, facts, degraded: Some(cause) },
            Meaning::Unknown => Self::Unknown { cause },
            Meaning::Up => Self::Up { latency, facts, degraded: None },
        }
    }
}

impl fmt::Display for CauseKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

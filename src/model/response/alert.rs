//! Alerts: the causes that need an operator, each with one key from its first notice to its end.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::policy::Severity;
use crate::ids::{IncidentId, RunId, ScenarioName, StepName};

/// The kind of condition behind an alert. Each variant says what the subject of its key is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AlertCause {
    /// An incident of a regional event is open. The subject is the event's first incident.
    Incident,
    /// An outage has been announced to customers. The subject is its public id.
    Outage,
    /// An approval is needed. The subject is a regional event, `RUN/STEP`, or `by-hand` for a command.
    Question,
    /// The regional event was escalated.
    Escalation,
    /// The run has stopped.
    Stopped,
    /// The run is late and has not recovered its service.
    Overdue,
    /// The run, which has no open incident, is active or has failed.
    Run,
    /// The task `RUN/STEP` is open.
    Task,
    /// The duty `INCIDENT/DUTY` is open.
    Duty,
    /// Two servers of the scenario accept writes.
    TwoPrimaries,
    /// The service does not run where its stored roles say.
    Conflict,
    /// The scenario's condition cannot be evaluated.
    Blind,
    /// A probe of the scenario is down, but its condition is not met.
    ProbeDown,
    /// A probe of the scenario is flapping.
    Flapping,
    /// The scenario's plan does not fit its RTO.
    Budget,
    /// The plan is not ready.
    Readiness,
    /// One of the comma-separated services is unprotected.
    Protection,
    /// The cluster has paused itself.
    Paused,
    /// The leader changed during an incident.
    Takeover,
    /// The members' configurations differ.
    ConfigDrift,
    /// The member's clock is wrong.
    Clock,
    /// This daemon rejected its new configuration.
    ConfigRejected,
    /// This daemon cannot use the cluster's store.
    Store,
    /// This daemon stepped down, and no other member leads.
    NoLeader,
    /// This daemon leads without its cluster.
    Standalone,
    /// This daemon's state is in doubt.
    StateInDoubt,
    /// This daemon exited with an error.
    Exited,
    /// Something happened that has no end to observe. The alert expires.
    Event,
}

impl AlertCause {
    /// Returns the stable name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Incident => "incident",
            Self::Outage => "outage",
            Self::Question => "question",
            Self::Escalation => "escalation",
            Self::Stopped => "stopped",
            Self::Overdue => "overdue",
            Self::Run => "run",
            Self::Task => "task",
            Self::Duty => "duty",
            Self::TwoPrimaries => "two_primaries",
            Self::Conflict => "conflict",
            Self::Blind => "blind",
            Self::ProbeDown => "probe_down",
            Self::Flapping => "flapping",
            Self::Budget => "budget",
            Self::Readiness => "readiness",
            Self::Protection => "protection",
            Self::Paused => "paused",
            Self::Takeover => "takeover",
            Self::ConfigDrift => "config_drift",
            Self::Clock => "clock",
            Self::ConfigRejected => "config_rejected",
            Self::Store => "store",
            Self::NoLeader => "no_leader",
            Self::Standalone => "standalone",
            Self::StateInDoubt => "state_in_doubt",
            Self::Exited => "exited",
            Self::Event => "event",
        }
    }

    /// True if the alert belongs to one daemon. All members of a cluster share the others.
    pub fn is_local(self) -> bool {
        matches!(
            self,
            Self::Clock
                | Self::ConfigRejected
                | Self::Store
                | Self::NoLeader
                | Self::Standalone
                | Self::StateInDoubt
                | Self::Exited
                | Self::Event
        )
    }

    /// True if one fault can raise this alert for hundreds of subjects, which then share [`AlertKey::many`].
    pub fn can_storm(self) -> bool {
        matches!(
            self,
            Self::Blind | Self::ProbeDown | Self::Flapping | Self::Budget | Self::Readiness | Self::Protection
        )
    }
}

/// The identity of an alert. Its text form is part of the deduplication key at pagers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AlertKey {
    /// The kind of condition.
    pub cause: AlertCause,
    /// The thing that has the condition; empty if there is only one.
    pub subject: String,
}

impl AlertKey {
    /// Creates the key of `cause` for one subject.
    pub fn new(cause: AlertCause, subject: impl fmt::Display) -> Self {
        Self { cause, subject: subject.to_string() }
    }

    /// Creates the key that is open while any subject has this cause.
    pub fn many(cause: AlertCause) -> Self {
        Self::new(cause, "*")
    }

    /// True for a key made by [`Self::many`].
    pub fn is_many(&self) -> bool {
        self.subject == "*"
    }

    /// Returns the subject without a step or a duty: the ID of the incident or the run, if the alert belongs to one.
    #[doc(hidden)]
    pub fn owner(&self) -> &str {
        self.subject.split('/').next().unwrap_or_default()
    }

    #[doc(hidden)]
    pub fn of_step(cause: AlertCause, run: &RunId, step: &StepName) -> Self {
        Self::new(cause, format_args!("{run}/{step}"))
    }

    #[doc(hidden)]
    pub fn of_duty(incident: &IncidentId, duty: impl fmt::Display) -> Self {
        Self::new(AlertCause::Duty, format_args!("{incident}/{duty}"))
    }

    #[doc(hidden)]
    pub fn of_hanging_commits(probe: impl fmt::Display) -> Self {
        Self::new(AlertCause::ProbeDown, format_args!("{probe}/commits"))
    }

    /// The key of a command that waits for another approver.
    #[doc(hidden)]
    pub fn of_pending_command() -> Self {
        Self::new(AlertCause::Question, "by-hand")
    }
}

impl From<AlertCause> for AlertKey {
    fn from(cause: AlertCause) -> Self {
        Self::new(cause, "")
    }
}

impl fmt::Display for AlertKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use AlertCause as Cause;
        let (cause, subject) = (self.cause.name(), &self.subject);
        match self.cause {
            _ if subject.is_empty() => f.write_str(cause),
            Cause::Incident | Cause::Outage | Cause::Event => f.write_str(subject),
            Cause::Question | Cause::Escalation | Cause::Stopped | Cause::Overdue => write!(f, "{subject}/{cause}"),
            _ => write!(f, "{cause}/{subject}"),
        }
    }
}

/// The state to which a notice brings its alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AlertStatus {
    /// Opens the alert, or adds to it if it is open.
    Firing,
    /// An operator has responded.
    Acknowledged,
    /// The cause has ended.
    Resolved,
}

/// The alert that a notice belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    /// The alert's identity.
    pub key: AlertKey,
    /// The notice's effect on it.
    pub status: AlertStatus,
    /// Set when the notice is queued.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub labels: Option<AlertLabels>,
}

impl Alert {
    /// Opens the alert `key`.
    pub fn firing(key: impl Into<AlertKey>) -> Self {
        Self { key: key.into(), status: AlertStatus::Firing, labels: None }
    }

    /// Ends the alert `key`.
    pub fn resolved(key: impl Into<AlertKey>) -> Self {
        Self { status: AlertStatus::Resolved, ..Self::firing(key) }
    }
}

/// The values by which receivers recognize an alert besides its key. They do not change while it is open.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertLabels {
    /// The name that stands in for the daemon's in an alert that the members of a cluster share.
    pub cluster: Option<String>,
    pub scenario: Option<ScenarioName>,
    /// The scenario's severity.
    pub severity: Option<Severity>,
    /// The urgency with which the alert opened; true for a page.
    pub pages: bool,
}

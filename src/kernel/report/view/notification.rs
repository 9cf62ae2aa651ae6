//! Views of escalations, declared incidents, open duties and undelivered notices.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::{
    DutyName, HumanDuration, Importance, IncidentId, NoticeKind, ScenarioName, Severity, Stage, WallTime,
};

/// The escalation state of an open incident that has a declared severity.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct EscalationView {
    pub incident: IncidentId,
    pub scenario: ScenarioName,
    pub severity: Severity,
    /// The incident's stage.
    pub stage: Stage,
    /// The operator who responded.
    pub answered_by: Option<String>,
    /// The deadline for a response.
    pub respond_by: Option<WallTime>,
    /// True if nobody responded by the deadline.
    pub unanswered: bool,
    /// The escalation levels notified so far, in order.
    pub told: Vec<String>,
    /// The next escalation level and its time; `None` if none is left or an operator has responded.
    pub next: Option<(String, WallTime)>,
    /// The number of status updates sent.
    pub updates: u32,
    /// The time of the next status update.
    pub next_update: Option<WallTime>,
}

/// An open incident that an operator declared.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DeclaredView {
    pub incident: IncidentId,
    pub severity: Severity,
    /// The incident's summary.
    pub what: String,
    /// The start time.
    pub since: WallTime,
    /// The operator who declared it.
    pub by: String,
    /// True if customers and the status page are also notified.
    pub public: bool,
}

/// A duty that is open.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DutyView {
    pub incident: IncidentId,
    /// Its name.
    pub duty: DutyName,
    /// The description of the duty.
    pub message: String,
    /// The due time; `None` until the duty's clock starts.
    pub due: Option<WallTime>,
}

/// A notice that has not been delivered to its receiver.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NoticeView {
    /// Its number in the outbox.
    pub id: i64,
    /// The receiver.
    pub route: String,
    /// The delivery state.
    pub state: NoticeState,
    /// The time at which the notice was created.
    pub at: WallTime,
    /// The kind of notice.
    pub kind: NoticeKind,
    /// The urgency.
    pub importance: Importance,
    /// The related incident.
    pub incident: Option<IncidentId>,
    /// A one-line summary.
    pub subject: String,
    /// The number of delivery attempts.
    pub attempts: u32,
    /// The reason that delivery failed.
    pub reason: Option<String>,
}

/// The state of an undelivered notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NoticeState {
    /// Delivery is being retried.
    Waiting,
    /// Delivery is being retried, and the notice was also passed to the receiver's fallback.
    HandedOver,
    /// Delivery was abandoned.
    GivenUp,
}

impl NoticeState {
    /// Returns the display name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::HandedOver => "handed over",
            Self::GivenUp => "GIVEN UP",
        }
    }
}

impl EscalationView {
    /// Returns the time left to respond; zero after the deadline.
    pub fn time_to_respond(&self, now: WallTime) -> Option<HumanDuration> {
        self.respond_by.map(|at| HumanDuration(at.since(now)))
    }
}

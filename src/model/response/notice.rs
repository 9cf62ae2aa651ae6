//! Notices to operators and other audiences.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::alert::{Alert, AlertCause, AlertKey, AlertStatus};
use super::policy::Severity;
use crate::ids::{Epoch, EventName, IncidentId, PlanHash, RegionName, RouteName, RunId, ScenarioName};
use crate::time::WallTime;

/// The urgency of a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Importance {
    /// Informational.
    Info,
    /// Needs immediate attention.
    Page,
}

/// The subject of a notice; also the metric label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NoticeKind {
    /// An incident opened.
    IncidentOpened,
    /// An operator acknowledged an incident.
    IncidentAcknowledged,
    /// An incident closed.
    IncidentClosed,
    /// The condition is met, but the daemon is not acting.
    Holding,
    /// The daemon would have acted, but is in alert-only mode.
    WouldAct,
    /// A probe is flapping. No action is taken until it is stable.
    Flapping,
    /// Two servers of one database accept writes.
    TwoPrimaries,
    /// The data loss exceeded the prediction.
    LossUnderpredicted,
    /// An approval was requested.
    ApprovalAsked,
    /// A run started.
    RunStarted,
    /// A run stopped and needs an operator.
    RunParked,
    /// A run is at risk of missing its RTO, or has missed it.
    RunOverdue,
    /// A run has restored the service. Its remaining steps do not count towards the recovery time.
    RunRecovered,
    /// A run ended.
    RunEnded,
    /// A manual task is still open.
    TaskOpen,
    /// Nobody has responded yet, so the next escalation level is notified.
    Escalated,
    /// Nobody responded within the time that the severity allows.
    Unanswered,
    /// A periodic status update, at the severity's interval.
    StatusUpdate,
    /// A duty of an incident is open.
    DutyOpen,
    /// Several notices combined because they exceeded a receiver's rate limit.
    Digest,
    /// A drill is upcoming, started, ended, or was missed.
    Drill,
    /// A plan no longer fits its recovery-time objective, or fits it again.
    Budget,
    /// A plan is no longer ready to run, or is ready again.
    Readiness,
    /// A service became unprotected, or is protected again.
    Protection,
    /// The sequence number and checksum of the newest journal record, to be stored externally.
    Anchor,
    /// The daemon cannot observe its targets.
    Blind,
    /// The daemon's own storage or clock is in doubt.
    Daemon,
    /// A probe is down, but no scenario's condition is met; or it is up again.
    ProbeDown,
}

impl NoticeKind {
    /// Returns the kind as spelled in JSON and in metrics, such as `incident_opened`.
    pub fn name(self) -> String {
        serde_json::to_value(self).ok().and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
    }
}

/// A message before it is formatted for a receiver.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Notice {
    /// The kind of notice.
    pub kind: NoticeKind,
    /// The urgency.
    pub importance: Importance,
    /// The time at which the notice was created.
    pub at: WallTime,
    /// The related scenario.
    pub scenario: Option<ScenarioName>,
    /// The scenario's severity.
    pub severity: Option<Severity>,
    /// The related incident.
    pub incident: Option<IncidentId>,
    /// The related run.
    pub run: Option<RunId>,
    /// A one-line summary.
    pub subject: String,
    /// The human-readable details.
    pub body: String,
    /// The pending approval request, if any. Receivers that reach an approver turn it into links.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approval: Option<ApprovalScope>,
    /// The addressed receivers; `None` means all. Each receiver's own filter still applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routes: Option<Vec<RouteName>>,
    /// The incident's status at that time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub situation: Option<Box<Situation>>,
    /// The notice's alert, unless it follows from the other fields. Read it with [`Notice::alert`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alert: Option<Box<Alert>>,
}

impl Notice {
    /// Creates a notice about the daemon itself.
    pub fn for_daemon(at: WallTime, kind: NoticeKind, importance: Importance, subject: String) -> Self {
        Self {
            kind,
            importance,
            at,
            scenario: None,
            severity: None,
            incident: None,
            run: None,
            subject,
            body: String::new(),
            approval: None,
            routes: None,
            situation: None,
            alert: None,
        }
    }

    /// Assigns the notice to an alert.
    #[must_use]
    pub fn with_alert(self, alert: Alert) -> Self {
        Self { alert: Some(Box::new(alert)), ..self }
    }

    #[doc(hidden)]
    pub fn about_scenario(self, scenario: &ScenarioName, severity: &Severity) -> Self {
        Self { scenario: Some(scenario.clone()), severity: Some(severity.clone()), ..self }
    }

    /// Returns the alert that the notice opens, adds to or ends.
    pub fn alert(&self) -> Alert {
        let derived = || Alert { key: self.derive_key(), status: self.derive_status(), labels: None };
        self.alert.as_deref().cloned().unwrap_or_else(derived)
    }

    /// Whatever waits for an operator has a key of its own, because adding to an acknowledged alert pages nobody.
    fn derive_key(&self) -> AlertKey {
        use {AlertCause as Cause, NoticeKind as Kind};
        let situation = self.situation.as_deref();
        if let Some(public) = situation.filter(|situation| situation.is_for_public)
            && let Some(outage) = public.outage.as_ref().or(self.incident.as_ref())
        {
            return AlertKey::new(Cause::Outage, outage);
        }
        let event = situation.and_then(|situation| situation.event.as_ref()).or(self.incident.as_ref());
        let is_closed = situation.is_some_and(|situation| situation.stage == Stage::Resolved);
        // Each page about a single event opens its own alert. Informational ones share one for each kind.
        let single_event = || match self.importance {
            Importance::Page => AlertKey::new(Cause::Event, format_args!("{}/{}", self.kind.name(), self.at.0)),
            Importance::Info => AlertKey::new(Cause::Event, self.kind.name()),
        };
        match (self.kind, event, &self.run, &self.scenario) {
            (Kind::LossUnderpredicted, ..) => single_event(),
            (Kind::ApprovalAsked, Some(event), ..) => AlertKey::new(Cause::Question, event),
            (Kind::Escalated | Kind::Unanswered, Some(event), ..) => AlertKey::new(Cause::Escalation, event),
            (Kind::RunParked, _, Some(run), _) => AlertKey::new(Cause::Stopped, run),
            (Kind::RunOverdue, _, Some(run), _) => AlertKey::new(Cause::Overdue, run),
            (Kind::TwoPrimaries, _, _, Some(scenario)) => AlertKey::new(Cause::TwoPrimaries, scenario),
            (Kind::Budget, _, _, Some(scenario)) => AlertKey::new(Cause::Budget, scenario),
            (kind, Some(event), run, _) if kind == Kind::IncidentClosed || !is_closed || run.is_none() => {
                AlertKey::new(Cause::Incident, event)
            }
            (_, _, Some(run), _) => AlertKey::new(Cause::Run, run),
            _ => single_event(),
        }
    }

    fn derive_status(&self) -> AlertStatus {
        let event_continues =
            self.situation.as_ref().is_some_and(|situation| situation.event_goes_on && !situation.is_for_public);
        match (self.kind, self.importance) {
            (NoticeKind::IncidentClosed, _) if !event_continues => AlertStatus::Resolved,
            (NoticeKind::TwoPrimaries | NoticeKind::Budget, Importance::Info) => AlertStatus::Resolved,
            (NoticeKind::IncidentAcknowledged, _) => AlertStatus::Acknowledged,
            _ => AlertStatus::Firing,
        }
    }

    /// Returns true if `audience` should receive this notice. Customers get separate notices. Executives are not
    /// notified of an incident that opens without a page, because it may end before anyone outside notices.
    pub fn is_for(&self, audience: Audience) -> bool {
        let situation = self.situation.as_deref();
        let is_for_public = situation.is_some_and(|situation| situation.is_for_public);
        let opens_without_page = self.kind == NoticeKind::IncidentOpened && self.importance == Importance::Info;
        match audience {
            Audience::Internal => !is_for_public,
            Audience::Customers | Audience::StatusPage => is_for_public && self.incident.is_some(),
            Audience::Executives => {
                let is_internal = situation.is_some_and(|situation| situation.is_internal);
                // An approval step of a plan is addressed to the operators who run the plan.
                let is_step_approval = self.kind == NoticeKind::ApprovalAsked && self.approval.is_none();
                self.incident.is_some()
                    && audience.receives(self.kind)
                    && !opens_without_page
                    && !is_step_approval
                    && !is_internal
                    && !is_for_public
            }
        }
    }
}

/// The subject of an approval request. An approval is bound to these values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalScope {
    /// The hash of the plan that would run.
    pub plan_hash: PlanHash,
    /// The epoch that the run would use.
    pub epoch: Epoch,
    /// The deadline for a response.
    pub until: WallTime,
    /// The incident's regional event, if several services are monitored in its region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<EventName>,
}

/// The status of an incident: the known facts, the current action and the time of the next update.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Situation {
    /// The stage, in the terms of a public status page.
    pub stage: Stage,
    /// The time of the first failed observation.
    pub outage_start: WallTime,
    /// The time at which the incident opened.
    pub opened: WallTime,
    /// The operator who responded.
    pub answered_by: Option<String>,
    /// A one-line summary of the known facts.
    pub known: String,
    /// A one-line summary of the current action.
    pub doing: String,
    /// The time at which the next update is due.
    pub next_update: Option<WallTime>,
    /// The incident under which customers are notified of this outage, if another incident detected it first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outage: Option<IncidentId>,
    /// The region, if several services are monitored in it and may fail together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<RegionName>,
    /// The incident of the same regional event whose alert this incident shares.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<IncidentId>,
    /// True if other incidents that share the alert are open.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub event_goes_on: bool,
    /// True if the notice is for operators only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_internal: bool,
    /// True if the notice is for the service's users only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_for_public: bool,
    /// The time at which the service recovered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub back: Option<WallTime>,
}

/// The stage of an incident.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// A problem was detected.
    Investigating,
    /// The remedy is known and in progress.
    Identified,
    /// The service should be working again.
    Monitoring,
    /// The incident has ended.
    Resolved,
}

impl Stage {
    /// Returns the stable name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Investigating => "investigating",
            Self::Identified => "identified",
            Self::Monitoring => "monitoring",
            Self::Resolved => "resolved",
        }
    }
}

/// The audience of a receiver, which determines the notices it gets and their wording.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Audience {
    /// Operators: all notices, in technical terms.
    #[default]
    Internal,
    /// The people accountable for the service: start, approval requests, updates and end.
    Executives,
    /// Users of the service: start, updates and end, without internal names.
    Customers,
    /// A public status page: the same notices as for customers.
    StatusPage,
}

impl Audience {
    /// Returns true if this audience receives only public information.
    pub fn is_public(self) -> bool {
        matches!(self, Self::Customers | Self::StatusPage)
    }

    /// Returns the name used in the configuration file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Internal => "internal",
            Self::Executives => "executives",
            Self::Customers => "customers",
            Self::StatusPage => "status-page",
        }
    }

    /// Returns true if this audience receives notices of `kind`.
    pub fn receives(self, kind: NoticeKind) -> bool {
        use NoticeKind as Kind;
        match self {
            Self::Internal => true,
            Self::Executives => matches!(
                kind,
                Kind::IncidentOpened
                    | Kind::ApprovalAsked
                    | Kind::Escalated
                    | Kind::Unanswered
                    | Kind::RunStarted
                    | Kind::RunRecovered
                    | Kind::StatusUpdate
                    | Kind::IncidentClosed
                    | Kind::Digest
            ),
            Self::Customers | Self::StatusPage => matches!(
                kind,
                Kind::IncidentOpened
                    | Kind::RunStarted
                    | Kind::RunRecovered
                    | Kind::StatusUpdate
                    | Kind::IncidentClosed
            ),
        }
    }
}

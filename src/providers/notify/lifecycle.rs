//! Maps notices to the lifecycle of a provider's alerts: trigger, acknowledge or resolve.

use kernel::model::{Importance, Notice, NoticeKind};

/// The effect of a notice on the provider's alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AlertAction {
    /// Opens the alert, or adds to it if it is already open.
    Open,
    Acknowledge,
    Close,
}

/// Returns the effect of a notice on its incident's alert.
pub(crate) fn alert_action(notice: &Notice) -> AlertAction {
    match notice.kind {
        NoticeKind::IncidentClosed => AlertAction::Close,
        // The informational notice means that there is a single primary again.
        NoticeKind::TwoPrimaries if notice.importance == Importance::Info => AlertAction::Close,
        NoticeKind::IncidentAcknowledged => AlertAction::Acknowledge,
        NoticeKind::IncidentOpened
        | NoticeKind::TwoPrimaries
        | NoticeKind::LossUnderpredicted
        | NoticeKind::Holding
        | NoticeKind::WouldAct
        | NoticeKind::ApprovalAsked
        | NoticeKind::RunStarted
        | NoticeKind::RunParked
        | NoticeKind::RunOverdue
        | NoticeKind::RunRecovered
        | NoticeKind::RunEnded
        | NoticeKind::TaskOpen
        | NoticeKind::Escalated
        | NoticeKind::Unanswered
        | NoticeKind::StatusUpdate
        | NoticeKind::DutyOpen
        | NoticeKind::Digest
        | NoticeKind::Flapping
        | NoticeKind::Drill
        | NoticeKind::Budget
        | NoticeKind::Readiness
        | NoticeKind::Protection
        | NoticeKind::Anchor
        | NoticeKind::Blind
        | NoticeKind::Daemon => AlertAction::Open,
    }
}

/// Returns the deduplication key: one per incident, or one per kind for notices without an incident, so that a storm
/// becomes one alert.
pub(crate) fn dedup_key(daemon: &str, notice: &Notice) -> String {
    match (&notice.incident, &notice.scenario) {
        (Some(incident), _) => format!("failoverd/{daemon}/{incident}"),
        // This condition is resolved separately for each scenario.
        (None, Some(scenario)) if notice.kind == NoticeKind::TwoPrimaries => {
            format!("failoverd/{daemon}/{}/{scenario}", kind_name(notice))
        }
        (None, _) => format!("failoverd/{daemon}/{}", kind_name(notice)),
    }
}

/// The reason that the daemon is waiting for an operator.
#[derive(Clone, Copy, Debug)]
pub enum WaitReason {
    /// An approval request needs a response.
    Question,
    /// A run has stopped and needs help.
    Stopped,
    /// An incident needs to be acknowledged.
    Escalation,
}

impl WaitReason {
    /// Returns the name of the alert for the incident or run `id`.
    pub fn alert_name(self, id: &str) -> String {
        let suffix = match self {
            Self::Question => "question",
            Self::Stopped => "stopped",
            Self::Escalation => "escalation",
        };
        format!("{id}/{suffix}")
    }
}

/// Returns the name of the notice's dedicated alert, if it needs one. Adding to an acknowledged alert would page no
/// one. <https://support.pagerduty.com/main/docs/event-management#deduplicate-incidents>
pub fn dedicated_alert(notice: &Notice) -> Option<String> {
    let event = notice
        .situation
        .as_ref()
        .and_then(|situation| situation.event.as_ref())
        .or(notice.incident.as_ref())
        .map(|id| id.as_str());
    let run = notice.run.as_ref().map(|id| id.as_str());
    match notice.kind {
        NoticeKind::ApprovalAsked => Some(
            WaitReason::Question.alert_name(run.filter(|_| notice.approval.is_none()).or(event).unwrap_or("by-hand")),
        ),
        NoticeKind::RunParked | NoticeKind::RunOverdue => Some(WaitReason::Stopped.alert_name(run?)),
        NoticeKind::Escalated | NoticeKind::Unanswered => Some(WaitReason::Escalation.alert_name(event?)),
        _ => None,
    }
}

/// Returns the deduplication key for providers whose alerts can be acknowledged.
pub(crate) fn pager_dedup_key(daemon: &str, notice: &Notice) -> String {
    dedicated_alert(notice).map_or_else(|| dedup_key(daemon, notice), |alert| format!("failoverd/{daemon}/{alert}"))
}

/// Returns the notice's kind as spelled in metrics, such as `incident_opened`.
pub(crate) fn kind_name(notice: &Notice) -> String {
    serde_json::to_value(notice.kind).ok().and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
}

/// A severity on the four-step scale that all providers support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AlertLevel {
    /// No action is needed.
    Info,
    /// Action is needed soon.
    Warning,
    /// Action is needed now.
    Error,
    /// Action is needed now, at the highest severity.
    Critical,
}

/// Derives the level from the user-defined severity, by its number (`P0`, `SEV-1`, `S2`) or its name (`critical`,
/// `high`). A paging notice with an unrecognized severity is an error.
pub(crate) fn alert_level(notice: &Notice) -> AlertLevel {
    if notice.importance == Importance::Info {
        return AlertLevel::Info;
    }
    let Some(severity) = &notice.severity else { return AlertLevel::Error };
    let name = severity.0.to_ascii_lowercase();
    let number = name.chars().rev().find(char::is_ascii_digit);
    // Both zero-based (P0) and one-based (SEV-1) scales start with the most severe.
    match (number, name.as_str()) {
        (Some('0' | '1'), _) | (None, "critical" | "disaster" | "emergency") => AlertLevel::Critical,
        (Some('2'), _) | (None, "high" | "error" | "major") => AlertLevel::Error,
        (Some(_), _) | (None, "medium" | "moderate" | "warning" | "low" | "minor") => AlertLevel::Warning,
        (None, _) => AlertLevel::Error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notify::sample;

    #[test]
    fn maps_user_defined_severities() {
        for (text, expected) in [
            ("P0", AlertLevel::Critical),
            ("SEV-1", AlertLevel::Critical),
            ("critical", AlertLevel::Critical),
            ("P2", AlertLevel::Error),
            ("High", AlertLevel::Error),
            ("sev3", AlertLevel::Warning),
            ("low", AlertLevel::Warning),
            ("terrible", AlertLevel::Error),
        ] {
            assert_eq!(alert_level(&sample::page(NoticeKind::IncidentOpened, text)), expected, "{text}");
        }
        assert_eq!(alert_level(&sample::info(NoticeKind::IncidentClosed)), AlertLevel::Info);
    }

    #[test]
    fn incident_has_one_key_and_closes_at_its_end() {
        let opened = sample::page(NoticeKind::IncidentOpened, "P0");
        let closed = sample::info(NoticeKind::IncidentClosed);
        assert_eq!(dedup_key("shop", &opened), dedup_key("shop", &closed));
        assert_eq!((alert_action(&opened), alert_action(&closed)), (AlertAction::Open, AlertAction::Close));
        let mut daemon = sample::page(NoticeKind::Daemon, "P0");
        daemon.incident = None;
        assert_eq!(dedup_key("shop", &daemon), "failoverd/shop/daemon");
    }
}

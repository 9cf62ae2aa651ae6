//! Maps alerts to a provider's deduplication keys and severities.

use crate::sdk::hex;
use model::{Alert, AlertCause, Importance, Notice};

/// Maximum length of PagerDuty's `dedup_key`, the shortest limit among the providers.
const MAX_KEY_BYTES: usize = 255;

/// Follows the name of a daemon in the source of an alert, before what makes that unique.
#[doc(hidden)]
pub const UNIQUE_SOURCE_MARK: char = '~';

/// Returns the name under which a provider knows the sender of an alert. The members of a cluster share one, so that
/// a new leader can resolve what the former one opened.
pub(crate) fn alert_source<'a>(daemon: &'a str, alert: &'a Alert) -> &'a str {
    alert.labels.as_ref().and_then(|labels| labels.cluster.as_deref()).unwrap_or(daemon)
}

/// Returns the deduplication key of the notice's alert.
pub(crate) fn dedup_key(daemon: &str, notice: &Notice) -> String {
    let alert = notice.alert();
    let key = format!("failoverd/{}/{}", alert_source(daemon, &alert), alert.key);
    if key.len() <= MAX_KEY_BYTES { key } else { format!("failoverd/{}", hex::sha256_prefix(key, 16)) }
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
    let key = notice.alert().key;
    let waits =
        matches!(key.cause, AlertCause::Question | AlertCause::Stopped | AlertCause::Overdue | AlertCause::Escalation);
    waits.then(|| key.to_string())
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
    use model::{AlertKey, AlertLabels, NoticeKind};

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
        assert_eq!(dedup_key("shop", &opened), "failoverd/shop/INC-1");
    }

    #[test]
    fn members_of_a_cluster_share_a_key_of_bounded_length() {
        let labels = Some(AlertLabels { cluster: Some("cluster-a".into()), ..AlertLabels::default() });
        let blind = |scenario: &str| {
            let alert = Alert::firing(AlertKey::new(AlertCause::Blind, scenario));
            sample::page(NoticeKind::Blind, "P0").with_alert(Alert { labels: labels.clone(), ..alert })
        };
        assert_eq!(dedup_key("b", &blind("shop")), "failoverd/cluster-a/blind/shop");
        assert!(dedup_key("b", &blind(&"x".repeat(300))).len() <= MAX_KEY_BYTES);
    }
}

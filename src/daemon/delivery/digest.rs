//! Selects the next notice for a receiver: pages before informational notices, and a storm as one digest.
//!
//! A receiver that keeps up gets notices in the order they were decided. With a backlog (the receiver was down, or
//! notices arrive faster than its rate limit), many notices of one incident become one digest. An incident's opening,
//! acknowledgement and closing are never folded into such a digest, because providers track them.

use std::fmt::Write as _;
use std::time::Duration;

use super::order::{PendingNotice, Queue};
use super::route::{ReceiverKind, Route};
use kernel::model::time_format::format_deadline;
use kernel::model::{EventName, Importance, Notice, NoticeKind, RegionName, ScenarioName, Severity, WallTime};
use providers::sdk::traits::OutboxItem;

/// This many pending notices count as a backlog.
const BACKLOG_THRESHOLD: usize = 6;
/// Minimum number of notices of one incident that are merged into a digest.
const MIN_DIGEST_SIZE: usize = 4;
/// A notice with this many failed attempts is sent alone, because the receiver may be rejecting it specifically.
const MAX_GROUPED_ATTEMPTS: u32 = 3;
/// Maximum number of notices listed in a digest.
const MAX_LISTED_NOTICES: usize = 50;
/// Maximum number of scenarios named in the subject of a regional event.
const MAX_SUBJECT_SCENARIOS: usize = 5;

/// One delivery, covering one or more outbox items.
#[derive(Debug, PartialEq)]
pub(super) struct DeliveryBatch<'a> {
    /// The outbox items covered, oldest first; never empty.
    pub(super) items: Vec<&'a OutboxItem>,
    /// The notice to send.
    pub(super) notice: Notice,
}

/// Time that a notice waits for those of other services that fail with it.
const GROUP_WAIT: Duration = Duration::from_secs(2);

/// Returns how much longer the first notice of a batch waits for others of its regional event.
pub(super) fn remaining_group_wait(first: &Notice, now: WallTime) -> Option<Duration> {
    group_key(first)?;
    // A clock step must not extend the wait.
    let waited = now.since(first.at).max(first.at.since(now));
    GROUP_WAIT.checked_sub(waited).filter(|remaining| !remaining.is_zero())
}

/// Returns the key by which notices are grouped: region, kind and importance. Applies only to regions with several
/// monitored services.
fn group_key(notice: &Notice) -> Option<(&RegionName, NoticeKind, Importance)> {
    let region = notice.situation.as_ref()?.region.as_ref()?;
    let is_groupable = matches!(
        notice.kind,
        NoticeKind::IncidentOpened
            | NoticeKind::IncidentClosed
            | NoticeKind::ApprovalAsked
            | NoticeKind::IncidentAcknowledged
            | NoticeKind::Escalated
            | NoticeKind::Unanswered
            | NoticeKind::RunParked
            | NoticeKind::RunOverdue
            | NoticeKind::Holding
            | NoticeKind::WouldAct
            | NoticeKind::RunStarted
            | NoticeKind::RunRecovered
            | NoticeKind::RunEnded
    );
    // An approval request from a run's step is answered individually.
    let is_step_approval = notice.kind == NoticeKind::ApprovalAsked && notice.approval.is_none();
    (is_groupable && !is_step_approval).then_some((region, notice.kind, notice.importance))
}

/// Returns the event whose approval the notice requests.
fn requested_event(notice: &Notice) -> Option<&EventName> {
    if notice.kind != NoticeKind::ApprovalAsked {
        return None;
    }
    notice.approval.as_ref()?.event.as_ref()
}

/// Selects a receiver's next delivery. A public audience gets only the newest of a storm. `severities` lists the most
/// severe first.
pub(super) fn next_batch<'a>(queue: &Queue<'a>, route: &Route, severities: &[Severity]) -> Option<DeliveryBatch<'a>> {
    let single = |item: &'a OutboxItem| Some(DeliveryBatch { items: vec![item], notice: item.notice.clone() });
    let first = queue.first(false, |_| true)?;
    if route.kind == ReceiverKind::Reports {
        // Each incident has its own report.
        return single(first.item);
    }
    let is_public = route.audience.is_public();
    let is_backlog = queue.len() >= BACKLOG_THRESHOLD;
    let is_fresh_page = |entry: &PendingNotice<'_>| entry.is_page() && entry.item.attempts < MAX_GROUPED_ATTEMPTS;
    let chosen = is_backlog.then(|| queue.first(true, is_fresh_page)).flatten().unwrap_or(first);
    // One message changes one alert or one public incident.
    let can_join = |entry: &PendingNotice<'_>| {
        let is_same_change = entry.alert.key == chosen.alert.key && entry.alert.status == chosen.alert.status;
        entry.item.attempts < MAX_GROUPED_ATTEMPTS && (is_same_change || !(is_public || route.keeps_alerts()))
    };
    let notice = &chosen.item.notice;
    if let Some(key @ (region, kind, _)) = group_key(notice)
        && can_join(chosen)
    {
        let items = queue.group(is_backlog, |entry| {
            let other = &entry.item.notice;
            can_join(entry) && group_key(other) == Some(key) && requested_event(other) == requested_event(notice)
        });
        if let [_, .., newest] = items[..] {
            let notice = match requested_event(notice) {
                _ if is_public => newest.notice.clone(),
                // The newest request of an event includes the services of the earlier ones.
                Some(_) => {
                    let severity = by_severity(&items, severities)[0].notice.severity.clone();
                    Notice { severity, ..newest.notice.clone() }
                }
                None => regional_digest(&items, region, kind, severities),
            };
            return Some(DeliveryBatch { items, notice });
        }
    }
    if !is_backlog || !is_digestible(chosen.item) {
        return single(chosen.item);
    }
    let items = queue.group(true, |entry| {
        let other = &entry.item.notice;
        can_join(entry)
            && is_digestible(entry.item)
            && other.incident == notice.incident
            && other.importance == notice.importance
    });
    if items.len() < MIN_DIGEST_SIZE {
        return single(chosen.item);
    }
    let newest = &items[items.len() - 1].notice;
    let notice = if is_public { newest.clone() } else { incident_digest(&items, newest, severities) };
    Some(DeliveryBatch { items, notice })
}

/// Returns the items, the most severe first and otherwise in their order.
fn by_severity<'a>(items: &[&'a OutboxItem], severities: &[Severity]) -> Vec<&'a OutboxItem> {
    let rank =
        |severity: &Severity| severities.iter().position(|ranked| ranked == severity).unwrap_or(severities.len());
    let mut sorted = items.to_vec();
    sorted.sort_by_key(|item| item.notice.severity.as_ref().map_or(usize::MAX, rank));
    sorted
}

fn is_digestible(item: &OutboxItem) -> bool {
    let is_lifecycle = matches!(
        item.notice.kind,
        NoticeKind::IncidentOpened | NoticeKind::IncidentAcknowledged | NoticeKind::IncidentClosed
    );
    // An anchor would be hard to find inside a digest.
    !is_lifecycle && item.notice.kind != NoticeKind::Anchor && item.attempts < MAX_GROUPED_ATTEMPTS
}

fn incident_digest(items: &[&OutboxItem], newest: &Notice, severities: &[Severity]) -> Notice {
    let incident_suffix = newest.incident.as_ref().map(|incident| format!(" of {incident}")).unwrap_or_default();
    let mut body = String::new();
    for item in items.iter().rev().take(MAX_LISTED_NOTICES) {
        let _infallible = writeln!(body, "{} {}", item.notice.at, item.notice.subject);
    }
    if items.len() > MAX_LISTED_NOTICES {
        let _infallible = writeln!(body, "and {} before these", items.len() - MAX_LISTED_NOTICES);
    }
    Notice {
        kind: NoticeKind::Digest,
        severity: by_severity(items, severities)[0].notice.severity.clone(),
        subject: format!("{} notices{incident_suffix}, the newest: {}", items.len(), newest.subject),
        body,
        ..newest.clone()
    }
}

/// Returns the service of a scenario that a declaration has generated for the loss of `region`, or else its own name.
/// A stored notice may be older than the settings, so only the name tells.
fn label<'a>(scenario: &'a ScenarioName, region: &RegionName) -> &'a str {
    scenario.as_str().rsplit_once(&format!("-{region}-to-")).map_or(scenario.as_str(), |(service, _)| service)
}

/// Merges the notices of several services in a region. The subject gives their number and the highest severity, and
/// the body lists each.
fn regional_digest(items: &[&OutboxItem], region: &RegionName, kind: NoticeKind, severities: &[Severity]) -> Notice {
    let items = by_severity(items, severities);
    let first = &items[0].notice;
    let mut scenarios: Vec<&str> =
        items.iter().filter_map(|item| item.notice.scenario.as_ref()).map(|name| label(name, region)).collect();
    scenarios.dedup();
    let mut names = items.iter().filter_map(|item| item.notice.scenario.as_ref());
    let noun = if names.all(|name| label(name, region) != name.as_str()) { "services" } else { "scenarios" };
    let severity = first.severity.as_ref();
    let most_severe = items.iter().filter(|item| item.notice.severity.as_ref() == severity).count();
    let count = items.len();
    let severity_suffix = match severity {
        Some(severity) if most_severe < count => format!(", {most_severe} of them {severity}"),
        _ => String::new(),
    };
    let deadline_text = first
        .approval
        .as_ref()
        .map(|request| format!(" Answer by {}.", format_deadline(first.at, request.until)))
        .unwrap_or_default();
    let headline = match kind {
        NoticeKind::IncidentOpened => format!("{region} is DOWN for {count} {noun} so far{severity_suffix}"),
        NoticeKind::IncidentClosed => format!("{region}: over for {count} {noun}{severity_suffix}"),
        NoticeKind::ApprovalAsked => {
            format!(
                "{region}: fail over {count} {noun}{severity_suffix}?{deadline_text} `failoverd approve --region {region}`"
            )
        }
        NoticeKind::IncidentAcknowledged => format!("{region}: {count} incidents are acknowledged{severity_suffix}"),
        NoticeKind::Escalated => format!("{region}: {count} incidents are escalated{severity_suffix}"),
        NoticeKind::Unanswered => format!("{region}: {count} incidents are NOT ACKNOWLEDGED{severity_suffix}"),
        NoticeKind::RunParked => format!("{region}: {count} runs are stopped and need you{severity_suffix}"),
        NoticeKind::RunOverdue => {
            format!("{region}: {count} {noun} are down, and their runs are late{severity_suffix}")
        }
        NoticeKind::RunStarted => format!("{region}: {count} failovers have begun{severity_suffix}"),
        NoticeKind::RunRecovered => format!("{region}: {count} services are back{severity_suffix}"),
        NoticeKind::RunEnded => format!("{region}: {count} runs have ended{severity_suffix}"),
        _ => format!("{region}: {count} {noun} wait{severity_suffix}"),
    };
    let names = scenarios.iter().take(MAX_SUBJECT_SCENARIOS).copied().collect::<Vec<_>>().join(", ");
    let overflow = scenarios.len().saturating_sub(MAX_SUBJECT_SCENARIOS);
    let overflow = if overflow == 0 { String::new() } else { format!(" and {overflow} more") };
    let mut body = String::new();
    for item in items.iter().take(MAX_LISTED_NOTICES) {
        let _infallible = writeln!(body, "{}", item.notice.subject);
    }
    if items.len() > MAX_LISTED_NOTICES {
        let _infallible = writeln!(body, "and {} more", items.len() - MAX_LISTED_NOTICES);
    }
    let prefix = severity.map(|severity| format!("{severity} ")).unwrap_or_default();
    // One link leads to the whole event. An escalation has one only if it includes an approval request.
    let linked = items.iter().map(|item| &item.notice).find(|notice| notice.approval.is_some()).unwrap_or(first);
    Notice {
        subject: format!("{prefix}{headline}: {names}{overflow}"),
        body,
        severity: first.severity.clone(),
        ..linked.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::delivery::order::{Bypassed, Overtaking};
    use kernel::model::Audience;
    use providers::notify::{NotifyFrom, sample};
    use providers::sdk::traits::Notifier;

    static NOT_BYPASSED: Bypassed = Bypassed::new();

    struct Discard;

    impl Notifier for Discard {
        async fn deliver(&self, _notice: &Notice) -> Result<(), String> {
            Ok(())
        }
    }

    fn route(kind: ReceiverKind, audience: Audience) -> Route {
        let (name, destination, notifier) = ("chat".into(), String::new(), std::sync::Arc::new(Discard));
        Route {
            console: None,
            name,
            min_importance: NotifyFrom::Info,
            kind,
            audience,
            fallback: None,
            destination,
            notifier,
        }
    }

    fn next_batch(pending: &[OutboxItem], is_public: bool) -> Option<DeliveryBatch<'_>> {
        let route = route(ReceiverKind::Channel, if is_public { Audience::Customers } else { Audience::Internal });
        super::next_batch(&Queue::new(pending, &NOT_BYPASSED), &route, &["P0", "P1"].map(|name| Severity(name.into())))
    }

    fn item(id: i64, kind: NoticeKind, importance: Importance) -> OutboxItem {
        let mut notice = sample::page(kind, "P0");
        notice.importance = importance;
        notice.subject = format!("number {id}");
        OutboxItem { id, route: "chat".into(), notice, attempts: 0 }
    }

    fn info_item(id: i64) -> OutboxItem {
        item(id, NoticeKind::StatusUpdate, Importance::Info)
    }

    fn next_ids(pending: &[OutboxItem]) -> Vec<i64> {
        next_batch(pending, false).unwrap().items.iter().map(|item| item.id).collect()
    }

    #[test]
    fn short_queue_is_delivered_in_order() {
        let pending = [info_item(1), item(2, NoticeKind::RunParked, Importance::Page)];
        assert_eq!(next_ids(&pending), [1]);
        assert_eq!(next_batch(&[], false), None);
    }

    #[test]
    fn page_precedes_backlog_which_becomes_a_digest() {
        let mut pending: Vec<OutboxItem> = (1..=8).map(info_item).collect();
        pending.push(item(9, NoticeKind::RunParked, Importance::Page));
        assert_eq!(next_ids(&pending), [9]);
        pending.pop();
        let batch = next_batch(&pending, false).unwrap();
        assert_eq!(batch.items.len(), 8);
        assert_eq!(batch.notice.subject, "8 notices of INC-1, the newest: number 8");
        assert!(batch.notice.body.starts_with("2026-07-30T") && batch.notice.body.contains("number 1\n"));
        assert_eq!(next_batch(&pending, true).unwrap().notice, pending[7].notice, "the public reads the newest");
    }

    fn regional_item(id: i64, severity: &str, scenario: &str) -> OutboxItem {
        let mut item = item(id, NoticeKind::IncidentOpened, Importance::Page);
        item.notice.severity = Some(kernel::model::Severity(severity.into()));
        (item.notice.scenario, item.notice.incident) =
            (Some(scenario.into()), Some(format!("INC-{id}").as_str().into()));
        item.notice.situation = Some(Box::new(kernel::model::Situation {
            stage: kernel::model::Stage::Investigating,
            outage_start: item.notice.at,
            opened: item.notice.at,
            answered_by: None,
            known: String::new(),
            doing: String::new(),
            next_update: None,
            outage: None,
            region: Some("us-east-1".into()),
            event: None,
            event_goes_on: false,
            is_internal: false,
            is_for_public: false,
            back: None,
        }));
        item
    }

    #[test]
    fn regional_event_is_one_page() {
        let pending = [
            regional_item(1, "P0", "auth"),
            regional_item(2, "P0", "pay"),
            info_item(3),
            regional_item(4, "P1", "shop"),
        ];
        let batch = next_batch(&pending, false).unwrap();
        assert_eq!(batch.items.iter().map(|item| item.id).collect::<Vec<_>>(), [1, 2, 4]);
        let expected = "P0 us-east-1 is DOWN for 3 scenarios so far, 2 of them P0: auth, pay, shop";
        assert_eq!((batch.notice.subject.as_str(), batch.notice.body.lines().count()), (expected, 3));
        let at = pending[0].notice.at;
        assert_eq!(remaining_group_wait(&pending[0].notice, at), Some(GROUP_WAIT));
        assert_eq!(remaining_group_wait(&pending[0].notice, at + GROUP_WAIT), None);
        assert_eq!(
            remaining_group_wait(&pending[0].notice, at.minus(Duration::from_secs(3600))),
            None,
            "the clock was set"
        );
        assert_eq!(remaining_group_wait(&info_item(1).notice, at), None, "of no region that several share");
        assert_eq!(next_batch(&pending[..1], false).unwrap().notice, pending[0].notice, "one is told as it is");
    }

    #[test]
    fn late_runs_of_a_region_are_one_message() {
        let mut pending = [regional_item(1, "P1", "shop"), regional_item(2, "P1", "pay")];
        pending.iter_mut().for_each(|item| item.notice.kind = NoticeKind::RunOverdue);
        let notice = next_batch(&pending, false).unwrap().notice;
        assert_eq!(notice.subject, "P1 us-east-1: 2 scenarios are down, and their runs are late: shop, pay");
    }

    #[test]
    fn digest_has_the_highest_severity() {
        let pending = [regional_item(1, "P1", "shop"), regional_item(2, "P0", "pay")];
        let notice = next_batch(&pending, false).unwrap().notice;
        assert_eq!(notice.subject, "P0 us-east-1 is DOWN for 2 scenarios so far, 1 of them P0: pay, shop");
        assert_eq!(notice.severity, pending[1].notice.severity);
    }

    #[test]
    fn newest_request_of_an_event_replaces_the_earlier_ones() {
        let request = |id, severity, event: &str| {
            let mut item = regional_item(id, severity, "shop");
            let (plan_hash, epoch, event) = ("h".into(), kernel::model::Epoch(1), Some(event.into()));
            item.notice.kind = NoticeKind::ApprovalAsked;
            item.notice.approval =
                Some(kernel::model::ApprovalScope { plan_hash, epoch, until: item.notice.at, event });
            item
        };
        let pending = [request(1, "P0", "EVT-1"), request(2, "P1", "EVT-1"), request(3, "P1", "EVT-3")];
        let batch = next_batch(&pending, false).unwrap();
        assert_eq!((batch.items.len(), batch.notice.subject.as_str()), (2, "number 2"));
        assert_eq!(batch.notice.severity, pending[0].notice.severity);
    }

    #[test]
    fn pager_gets_separate_alerts_separately() {
        let mut pending =
            [regional_item(1, "P0", "auth"), regional_item(2, "P0", "pay"), regional_item(3, "P0", "shop")];
        pending[2].notice.situation.as_mut().unwrap().event = Some("INC-1".into());
        let pager = route(ReceiverKind::Pager, Audience::Internal);
        let batch = super::next_batch(&Queue::new(&pending, &NOT_BYPASSED), &pager, &[]).unwrap();
        assert_eq!(batch.items, [&pending[0], &pending[2]]);
    }

    #[test]
    fn end_waits_for_its_failing_beginning() {
        let opened = OutboxItem { attempts: 9, ..item(1, NoticeKind::IncidentOpened, Importance::Page) };
        let mut pending = vec![item(3, NoticeKind::IncidentClosed, Importance::Info), opened];
        assert_eq!(next_ids(&pending), [1]);
        let next = |pending: &[OutboxItem], overtaking| {
            Queue::new(pending, &Bypassed::from([(1, overtaking)])).first(false, |_| true).map(|entry| entry.item.id)
        };
        assert_eq!((next(&pending, Overtaking::Pages), next(&pending, Overtaking::Any)), (None, Some(3)));
        pending.push(item(2, NoticeKind::Holding, Importance::Page));
        assert_eq!(next(&pending, Overtaking::Pages), Some(2));
    }

    #[test]
    fn lifecycle_and_failing_notices_are_not_merged() {
        let mut pending: Vec<OutboxItem> = (2..=9).map(info_item).collect();
        pending.insert(0, item(1, NoticeKind::IncidentClosed, Importance::Info));
        assert_eq!(next_ids(&pending), [1]);
        pending.remove(0);
        pending[3].attempts = MAX_GROUPED_ATTEMPTS;
        assert!(!next_ids(&pending).contains(&pending[3].id));
        let mut other = info_item(20);
        other.notice.incident = Some("INC-2".into());
        pending.push(other);
        assert!(!next_ids(&pending).contains(&20), "of another incident");
    }
}

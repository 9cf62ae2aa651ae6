//! Which notice a route is given next: the loud before the quiet, and a storm as one.
//!
//! While a route keeps up, it gets what was decided, in that order. Where notices have piled up (it was
//! down, or they come faster than it may be asked), many of one incident become one digest. The beginning
//! of an incident, its acknowledgement and its end stay what they are: providers follow these.

use std::fmt::Write as _;
use std::time::Duration;

use crate::notify::own_alert;
use crate::ports::OutboxItem;
use kernel::model::said::deadline;
use kernel::model::{Importance, Notice, NoticeKind, RegionName, WallTime};

/// With so many waiting a route does not keep up.
const PILE: usize = 6;
/// So many of one incident are told as one.
const MANY: usize = 4;
/// What was tried so often may be what the route does not take: it stays alone.
const SUSPECT: u32 = 3;
/// A digest names so many.
const NAMED: usize = 50;
/// The line of a regional event names so many.
const SHOWN: usize = 5;

/// What is delivered at once.
#[derive(Debug, PartialEq)]
pub(super) struct Parcel<'a> {
    /// What it is made of; at least one.
    pub(super) items: Vec<&'a OutboxItem>,
    /// What is said.
    pub(super) notice: Notice,
}

/// For how long a notice waits for those of the other services that fall with its own.
const GATHER: Duration = Duration::from_secs(2);

/// For how much longer the first notice waits for others of its event.
pub(super) fn gathers_for(waiting: &[OutboxItem], now: WallTime) -> Option<Duration> {
    let first = &waiting.first()?.notice;
    event(first)?;
    // A clock that was set makes nobody wait for longer.
    let waited = now.since(first.at).max(first.at.since(now));
    GATHER.checked_sub(waited).filter(|left| !left.is_zero())
}

/// Which notices are told as one: those of one kind and region, where several services are watched there.
fn event(notice: &Notice) -> Option<(&RegionName, NoticeKind, Importance)> {
    let region = notice.situation.as_ref()?.region.as_ref()?;
    let is_told_together = matches!(
        notice.kind,
        NoticeKind::IncidentOpened
            | NoticeKind::IncidentClosed
            | NoticeKind::ApprovalAsked
            | NoticeKind::Holding
            | NoticeKind::WouldAct
            | NoticeKind::RunStarted
            | NoticeKind::RunRecovered
            | NoticeKind::RunEnded
    );
    // What the step of a run asks is answered by itself.
    let asks_for_step = notice.kind == NoticeKind::ApprovalAsked && notice.approval.is_none();
    (is_told_together && !asks_for_step).then_some((region, notice.kind, notice.importance))
}

/// Leaves only what may be told together with the first: what has an alert of its own is not lost in a digest.
pub(super) fn keep_apart(waiting: &mut Vec<OutboxItem>) {
    let Some(place) = waiting.iter().position(|item| own_alert(&item.notice).is_some() && item.attempts < SUSPECT)
    else {
        return;
    };
    if waiting[..place].iter().any(|item| item.notice.importance == Importance::Page) {
        return waiting.retain(|item| own_alert(&item.notice).is_none());
    }
    let first = waiting[place].clone();
    let of = event(&first.notice);
    waiting.retain(|item| {
        item.id == first.id
            || (of.is_some() && event(&item.notice) == of && own_alert(&item.notice) == own_alert(&first.notice))
    });
}

/// What a route is given next of what waits for it, in the order of the outbox. To the public only the
/// newest of many is worth saying.
pub(super) fn next(waiting: &[OutboxItem], is_public: bool) -> Option<Parcel<'_>> {
    let alone = |item| Parcel { items: vec![item], notice: OutboxItem::clone(item).notice };
    let first = waiting.first()?;
    if let Some(of) = event(&first.notice).filter(|_| first.attempts < SUSPECT) {
        let with = |item: &&OutboxItem| event(&item.notice) == Some(of) && item.attempts < SUSPECT;
        let items: Vec<&OutboxItem> = waiting.iter().filter(with).collect();
        if items.len() > 1 {
            let notice = if is_public { first.notice.clone() } else { regional(&items, of) };
            return Some(Parcel { items, notice });
        }
    }
    if waiting.len() < PILE {
        return Some(alone(first));
    }
    let loud = waiting.iter().find(|item| item.notice.importance == Importance::Page && item.attempts < SUSPECT);
    let chosen = loud.unwrap_or(first);
    if !joins(chosen) {
        return Some(alone(chosen));
    }
    let with = |item: &&OutboxItem| {
        let (one, other) = (&item.notice, &chosen.notice);
        joins(item) && one.incident == other.incident && one.importance == other.importance
    };
    let mut items: Vec<&OutboxItem> = waiting.iter().filter(with).collect();
    if items.len() < MANY {
        return Some(alone(chosen));
    }
    items.sort_by_key(|item| item.id);
    let newest = &items[items.len() - 1].notice;
    let notice = if is_public { newest.clone() } else { digest(&items, newest) };
    Some(Parcel { items, notice })
}

fn joins(item: &OutboxItem) -> bool {
    let moves = matches!(
        item.notice.kind,
        NoticeKind::IncidentOpened | NoticeKind::IncidentAcknowledged | NoticeKind::IncidentClosed
    );
    // An anchor in a digest would have to be looked for.
    !moves && item.notice.kind != NoticeKind::Anchor && item.attempts < SUSPECT
}

fn digest(items: &[&OutboxItem], newest: &Notice) -> Notice {
    let of = newest.incident.as_ref().map(|incident| format!(" of {incident}")).unwrap_or_default();
    let mut body = String::new();
    for item in items.iter().rev().take(NAMED) {
        let _infallible = writeln!(body, "{} {}", item.notice.at, item.notice.subject);
    }
    if items.len() > NAMED {
        let _infallible = writeln!(body, "and {} before these", items.len() - NAMED);
    }
    Notice {
        kind: NoticeKind::Digest,
        subject: format!("{} notices{of}, the newest: {}", items.len(), newest.subject),
        body,
        ..newest.clone()
    }
}

/// What happened to several services of a region, as one: how many, the most severe first, and then each.
fn regional(items: &[&OutboxItem], (region, kind, _): (&RegionName, NoticeKind, Importance)) -> Notice {
    let first = &items[0].notice;
    let mut scenarios: Vec<&str> =
        items.iter().filter_map(|item| item.notice.scenario.as_ref()).map(|name| name.as_str()).collect();
    scenarios.dedup();
    let severity = first.severity.as_ref();
    let worst = items.iter().filter(|item| item.notice.severity.as_ref() == severity).count();
    let of = severity.filter(|_| worst < items.len()).map(|severity| format!(", {worst} of them {severity}"));
    let (many, of) = (items.len(), of.unwrap_or_default());
    let until = first
        .approval
        .as_ref()
        .map(|asked| format!(" Answer by {}.", deadline(first.at, asked.until)))
        .unwrap_or_default();
    let what = match kind {
        NoticeKind::IncidentOpened => format!("{region} is DOWN for {many} scenarios{of}"),
        NoticeKind::IncidentClosed => format!("{region}: over for {many} scenarios{of}"),
        NoticeKind::ApprovalAsked => {
            format!("Fail over {many} scenarios of {region}{of}?{until} `failoverd approve --region {region}`")
        }
        NoticeKind::RunStarted => format!("{region}: {many} failovers have begun{of}"),
        NoticeKind::RunRecovered => format!("{region}: {many} services are back{of}"),
        NoticeKind::RunEnded => format!("{region}: {many} runs have ended{of}"),
        _ => format!("{region}: {many} scenarios wait{of}"),
    };
    let shown = scenarios.iter().take(SHOWN).copied().collect::<Vec<_>>().join(", ");
    let more = scenarios.len().saturating_sub(SHOWN);
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    let mut body = String::new();
    for item in items.iter().take(NAMED) {
        let _infallible = writeln!(body, "{}", item.notice.subject);
    }
    if items.len() > NAMED {
        let _infallible = writeln!(body, "and {} more", items.len() - NAMED);
    }
    let prefix = severity.map(|severity| format!("{severity} ")).unwrap_or_default();
    // The page behind the link of the first has the questions of the others on it.
    Notice { subject: format!("{prefix}{what}: {shown}{more}"), body, ..first.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notify::sample;

    fn item(id: i64, kind: NoticeKind, importance: Importance) -> OutboxItem {
        let mut notice = sample::page(kind, "P0");
        notice.importance = importance;
        notice.subject = format!("number {id}");
        OutboxItem { id, route: "chat".into(), notice, attempts: 0 }
    }

    fn quiet(id: i64) -> OutboxItem {
        item(id, NoticeKind::StatusUpdate, Importance::Info)
    }

    fn ids(waiting: &[OutboxItem]) -> Vec<i64> {
        next(waiting, false).unwrap().items.iter().map(|item| item.id).collect()
    }

    #[test]
    fn a_few_are_given_as_they_were_decided() {
        let waiting = [quiet(1), item(2, NoticeKind::RunParked, Importance::Page)];
        assert_eq!(ids(&waiting), [1]);
        assert_eq!(next(&[], false), None);
    }

    #[test]
    fn the_loud_come_before_a_pile_of_the_quiet_which_becomes_one() {
        let mut waiting: Vec<OutboxItem> = (1..=8).map(quiet).collect();
        waiting.push(item(9, NoticeKind::RunParked, Importance::Page));
        assert_eq!(ids(&waiting), [9]);
        waiting.pop();
        let parcel = next(&waiting, false).unwrap();
        assert_eq!(parcel.items.len(), 8);
        assert_eq!(parcel.notice.subject, "8 notices of INC-1, the newest: number 8");
        assert!(parcel.notice.body.starts_with("2026-07-30T") && parcel.notice.body.contains("number 1\n"));
        assert_eq!(next(&waiting, true).unwrap().notice, waiting[7].notice, "the public reads the newest");
    }

    fn of_region(id: i64, severity: &str, scenario: &str) -> OutboxItem {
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
    fn what_falls_together_is_one_page() {
        let waiting = [of_region(1, "P0", "auth"), of_region(2, "P0", "pay"), quiet(3), of_region(4, "P1", "shop")];
        let parcel = next(&waiting, false).unwrap();
        assert_eq!(parcel.items.iter().map(|item| item.id).collect::<Vec<_>>(), [1, 2, 4]);
        let expected = "P0 us-east-1 is DOWN for 3 scenarios, 2 of them P0: auth, pay, shop";
        assert_eq!((parcel.notice.subject.as_str(), parcel.notice.body.lines().count()), (expected, 3));
        let at = waiting[0].notice.at;
        assert_eq!(gathers_for(&waiting, at), Some(GATHER));
        assert_eq!(gathers_for(&waiting, at + GATHER), None);
        assert_eq!(gathers_for(&waiting, at.minus(Duration::from_secs(3600))), None, "the clock was set");
        assert_eq!(gathers_for(&[quiet(1)], at), None, "of no region that several share");
        assert_eq!(next(&waiting[..1], false).unwrap().notice, waiting[0].notice, "one is told as it is");
    }

    #[test]
    fn what_providers_follow_and_what_is_suspect_stays_alone() {
        let mut waiting: Vec<OutboxItem> = (2..=9).map(quiet).collect();
        waiting.insert(0, item(1, NoticeKind::IncidentClosed, Importance::Info));
        assert_eq!(ids(&waiting), [1]);
        waiting.remove(0);
        waiting[3].attempts = SUSPECT;
        assert!(!ids(&waiting).contains(&waiting[3].id));
        let mut other = quiet(20);
        other.notice.incident = Some("INC-2".into());
        waiting.push(other);
        assert!(!ids(&waiting).contains(&20), "of another incident");
    }
}

//! The order in which a receiver gets its pending notices.
//!
//! The notices of one incident or one alert keep their order, whatever fails, so that an end never overtakes its
//! beginning. Unrelated notices do not wait for each other.

use std::collections::{BTreeMap, HashMap, HashSet};

use kernel::model::{Alert, AlertCause, AlertKey, AlertStatus, Importance, IncidentId, NoticeKind};
use providers::sdk::traits::OutboxItem;

/// The later notices that may overtake a pending one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Overtaking {
    /// Any: the receiver has just rejected its content.
    Any,
    /// Pages that open or add to an alert.
    Pages,
    None,
}

/// The notices that just failed and may be the only ones that the receiver does not take, by outbox id.
pub(super) type Bypassed = BTreeMap<i64, Overtaking>;

#[derive(PartialEq, Eq, Hash)]
enum Lane<'a> {
    Incident(&'a IncidentId),
    Alert(&'a AlertKey),
}

/// A pending notice with its alert.
pub(super) struct PendingNotice<'a> {
    pub(super) item: &'a OutboxItem,
    pub(super) alert: Alert,
    /// The position in the outbox's order of delivery.
    position: usize,
}

impl PendingNotice<'_> {
    fn lane(&self) -> Option<Lane<'_>> {
        match (self.alert.key.cause, &self.item.notice.incident) {
            (AlertCause::Outage, _) => Some(Lane::Alert(&self.alert.key)),
            (_, Some(incident)) => Some(Lane::Incident(incident)),
            (AlertCause::Event, None) => None,
            (_, None) => Some(Lane::Alert(&self.alert.key)),
        }
    }

    pub(super) fn is_page(&self) -> bool {
        self.item.notice.importance == Importance::Page && self.alert.status == AlertStatus::Firing
    }
}

/// One receiver's pending notices.
pub(super) struct Queue<'a> {
    /// Oldest first.
    entries: Vec<PendingNotice<'a>>,
    bypassed: &'a Bypassed,
}

impl<'a> Queue<'a> {
    /// `pending` is in the outbox's order of delivery.
    pub(super) fn new(pending: &'a [OutboxItem], bypassed: &'a Bypassed) -> Self {
        let entry =
            |(position, item): (usize, &'a OutboxItem)| PendingNotice { item, alert: item.notice.alert(), position };
        let mut entries: Vec<PendingNotice<'a>> = pending.iter().enumerate().map(entry).collect();
        entries.sort_unstable_by_key(|entry| entry.item.id);
        Self { entries, bypassed }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the first notice for which `is_wanted` is true and that waits for no other.
    pub(super) fn first(
        &self,
        pages_first: bool,
        is_wanted: impl Fn(&PendingNotice<'a>) -> bool,
    ) -> Option<&PendingNotice<'a>> {
        self.walk(pages_first, false, is_wanted).into_iter().min_by_key(|entry| entry.position)
    }

    /// Returns the notices for which `is_wanted` is true and that wait for none but each other, oldest first.
    pub(super) fn group(
        &self,
        pages_first: bool,
        is_wanted: impl Fn(&PendingNotice<'a>) -> bool,
    ) -> Vec<&'a OutboxItem> {
        self.walk(pages_first, true, is_wanted).into_iter().map(|entry| entry.item).collect()
    }

    /// With `pages_first`, a page overtakes informational updates.
    fn walk(
        &self,
        pages_first: bool,
        is_group: bool,
        is_wanted: impl Fn(&PendingNotice<'a>) -> bool,
    ) -> Vec<&PendingNotice<'a>> {
        let mut lanes: HashMap<Lane<'_>, Overtaking> = HashMap::new();
        let mut statuses: HashSet<(&AlertKey, AlertStatus)> = HashSet::new();
        let mut ready = Vec::new();
        for entry in &self.entries {
            let Alert { key, status, .. } = &entry.alert;
            let allowed = entry.lane().and_then(|lane| lanes.get(&lane).copied()).unwrap_or(Overtaking::Any);
            let may_pass = allowed == Overtaking::Any || (allowed == Overtaking::Pages && entry.is_page());
            // The incidents of a regional event share one alert.
            let undoes_earlier = [AlertStatus::Firing, AlertStatus::Acknowledged, AlertStatus::Resolved]
                .into_iter()
                .any(|other| other != *status && statuses.contains(&(key, other)));
            let bypassed = self.bypassed.get(&entry.item.id).copied();
            if may_pass && !undoes_earlier && bypassed.is_none() && is_wanted(entry) {
                ready.push(entry);
                if is_group {
                    continue;
                }
            }
            let notice = &entry.item.notice;
            let is_update = notice.importance == Importance::Info && notice.kind != NoticeKind::IncidentOpened;
            let overtaking = match bypassed {
                Some(Overtaking::Any) => continue,
                _ if key.cause == AlertCause::Outage => Overtaking::None,
                Some(overtaking) => overtaking,
                None if pages_first && is_update => Overtaking::Pages,
                None => Overtaking::None,
            };
            statuses.insert((key, *status));
            if let Some(lane) = entry.lane() {
                lanes.insert(lane, overtaking.max(allowed));
            }
        }
        ready
    }
}

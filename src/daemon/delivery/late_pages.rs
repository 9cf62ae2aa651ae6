//! Judges a page that had to wait when it is sent: one whose cause is settled says so, and wakes nobody.
//!
//! The workers say which alerts wait, and the event loop, which has the journal, says which of them are settled. Without
//! its word a page is sent as it is. What tells of a loss, of two primaries or of the end of a run is never settled.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use crate::sync::lock;
use kernel::model::time_format::format_clock;
use kernel::model::{AlertCause, AlertKey, AlertStatus, Importance, Notice, NoticeKind, WallTime};

/// A younger page is news, even if the daemon was faster than its delivery.
const LATE_AFTER: Duration = Duration::from_secs(10);

/// For each receiver, the alerts of its waiting pages, with the last time at which each was found settled.
#[derive(Default)]
pub(super) struct LatePages(Mutex<BTreeMap<String, BTreeMap<AlertKey, Option<WallTime>>>>);

impl LatePages {
    /// Notes the notices that wait for a receiver.
    pub(super) fn note<'a>(&self, route: &str, waiting: impl Iterator<Item = &'a Notice>) {
        let mut routes = lock(&self.0);
        let known = routes.remove(route).unwrap_or_default();
        let with_verdict = |key: AlertKey| {
            let settled = known.get(&key).copied().flatten();
            (key, settled)
        };
        routes.insert(route.to_owned(), waiting.filter_map(key_to_settle).map(with_verdict).collect());
    }

    /// Asks `settled` which of the waiting alerts are settled now.
    pub(super) fn judge(&self, now: WallTime, settled: impl FnOnce(BTreeSet<AlertKey>) -> BTreeSet<AlertKey>) {
        let mut routes = lock(&self.0);
        let waiting: BTreeSet<AlertKey> = routes.values().flat_map(BTreeMap::keys).cloned().collect();
        if !waiting.is_empty() {
            let settled = settled(waiting);
            routes.values_mut().flatten().for_each(|(key, at)| *at = settled.contains(key).then_some(now));
        }
    }

    pub(super) fn is_settled(&self, route: &str, notice: &Notice) -> bool {
        let settled = key_to_settle(notice).and_then(|key| *lock(&self.0).get(route)?.get(&key)?);
        settled.is_some_and(|at| at.since(notice.at) >= LATE_AFTER)
    }
}

/// Returns the alert of a page that asks for attention only while its cause lasts.
fn key_to_settle(notice: &Notice) -> Option<AlertKey> {
    use {AlertCause as Cause, NoticeKind as Kind};
    let alert = notice.alert();
    let can_settle = match alert.key.cause {
        Cause::Incident => matches!(notice.kind, Kind::IncidentOpened | Kind::Holding | Kind::RunStarted),
        Cause::Question | Cause::Escalation | Cause::Stopped | Cause::Overdue => true,
        _ => false,
    };
    (can_settle && alert.status == AlertStatus::Firing && notice.importance == Importance::Page).then_some(alert.key)
}

/// Returns a settled page as the information that it has become.
pub(super) fn as_settled(page: &Notice, now: WallTime) -> Notice {
    let at = format_clock(now, page.at);
    Notice {
        importance: Importance::Info,
        subject: format!("Settled, from {at}: {}", page.subject),
        body: "This page could not be delivered in time, and needs no answer any more.".to_owned(),
        approval: None,
        ..page.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(kind: NoticeKind) -> Notice {
        let notice = Notice::for_daemon(WallTime(0), kind, Importance::Page, "shop is down".to_owned());
        Notice { incident: Some("INC-1".into()), ..notice }
    }

    #[test]
    fn late_page_is_settled_only_on_the_word_of_the_journal() {
        let (pages, down) = (LatePages::default(), page(NoticeKind::IncidentOpened));
        pages.note("sms", [&down].into_iter());
        assert!(!pages.is_settled("sms", &down), "nobody has judged it");
        pages.judge(WallTime(5_000), |all| all);
        assert!(!pages.is_settled("sms", &down), "it is not late");
        pages.judge(WallTime(60_000), |all| all);
        pages.note("sms", [&down].into_iter());
        assert!(pages.is_settled("sms", &down) && !pages.is_settled("mail", &down));
        pages.judge(WallTime(61_000), |_| BTreeSet::new());
        assert!(!pages.is_settled("sms", &down), "it is down again");
    }

    #[test]
    fn recovery_settles_no_loss_and_no_end() {
        let pages = LatePages::default();
        let kinds = [
            NoticeKind::IncidentOpened,
            NoticeKind::LossUnderpredicted,
            NoticeKind::RunEnded,
            NoticeKind::IncidentClosed,
        ];
        let waiting = kinds.map(page);
        pages.note("sms", waiting.iter());
        pages.judge(WallTime(60_000), |all| all);
        assert_eq!(waiting.each_ref().map(|notice| pages.is_settled("sms", notice)), [true, false, false, false]);
    }
}

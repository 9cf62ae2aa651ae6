//! The ledger, and the effects that changes to it produce: records, notices and calls.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::event::Effect;
use crate::journal::notifications::schedule::{NotificationSchedule, Reminders, ScenarioNotices};
use crate::journal::state::ledger::Ledger;
use crate::journal::times::MonotonicTimes;
use crate::model::{Entry, Importance, Membership, MonoTime, Notice, NoticeKind, Now, Record, RegionName, Settings};
use crate::plan::shared_regions;

/// The durable state, and the ordered queue of pending effects.
#[derive(Debug)]
pub(crate) struct Journal {
    pub(crate) settings: Arc<Settings>,
    pub(crate) ledger: Ledger,
    pub(crate) times: MonotonicTimes,
    /// This daemon's role in the cluster.
    pub(crate) membership: Membership,
    /// True if some member cannot read a journal with concurrent runs.
    pub(crate) serial_runs_only: bool,
    /// The error, if the cluster store is unreachable from this daemon.
    pub(crate) store_error: Option<String>,
    /// The reason that nothing new may be started (S11).
    pub(crate) doubt: Option<String>,
    pub(crate) shutting_down: bool,
    /// The notices already sent for each scenario.
    pub(crate) notices: Vec<ScenarioNotices>,
    /// The next reminder time of each open task.
    pub(crate) reminders: Reminders,
    /// The schedule of incident notifications.
    pub(crate) notification_schedule: NotificationSchedule,
    pub(crate) effects: Vec<Effect>,
    /// The regions in which more than one service is monitored.
    pub(crate) shared_regions: BTreeSet<RegionName>,
}

impl Journal {
    /// Creates the journal for a process that starts at `now`.
    pub(crate) fn new(settings: Arc<Settings>, ledger: Ledger, now: Now) -> Self {
        let mut journal = Self {
            notices: vec![ScenarioNotices::default(); settings.scenarios.len()],
            settings,
            times: MonotonicTimes::from_ledger(&ledger, now),
            ledger,
            membership: Membership::Alone,
            serial_runs_only: false,
            store_error: None,
            doubt: None,
            shutting_down: false,
            reminders: Reminders::new(),
            notification_schedule: NotificationSchedule::default(),
            effects: Vec::new(),
            shared_regions: BTreeSet::new(),
        };
        journal.shared_regions = shared_regions(&journal.settings);
        journal
    }

    /// Returns the times at which a notification or reminder is due.
    pub(crate) fn wakeups(&self) -> impl Iterator<Item = MonoTime> {
        self.reminders.values().copied().chain(self.notification_schedule.next_due)
    }
}

impl Journal {
    /// True if this daemon is a follower and makes no decisions.
    pub(crate) fn is_follower(&self) -> bool {
        matches!(self.membership, Membership::Follows { .. })
    }

    /// True if this daemon leads in standalone mode.
    pub(crate) fn is_standalone(&self) -> bool {
        self.membership == Membership::Apart
    }

    pub(crate) fn set_doubt(&mut self, now: Now, reason: String) {
        if self.doubt.is_none() {
            let subject = format!("state in doubt, starting nothing new: {reason}");
            let notice = Notice::for_daemon(now.wall, NoticeKind::Daemon, Importance::Page, subject);
            self.effects.push(Effect::Notify(notice));
            self.doubt = Some(reason);
        }
    }

    /// Applies an entry to the ledger and queues it for the journal. Returns `false` if the entry is illegal: the state
    /// is then in doubt, and whatever depends on the record must not happen.
    pub(crate) fn commit(&mut self, now: Now, entry: Entry) -> bool {
        if self.is_follower() {
            // Only the leader writes. The caller did not check for leadership first.
            return false;
        }
        let record = Record { seq: self.ledger.seq + 1, at: now.wall, entry };
        if let Err(illegal) = self.ledger.apply(&record) {
            self.set_doubt(now, illegal.to_string());
            return false;
        }
        self.times.record(now, &record.entry, &self.ledger);
        match self.effects.last_mut() {
            // Consecutive records share one fsync.
            Some(Effect::Journal(records)) => records.push(record),
            _ => self.effects.push(Effect::Journal(vec![record])),
        }
        true
    }
}

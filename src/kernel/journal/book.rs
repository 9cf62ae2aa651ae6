//! The ledger, and what has to leave because of it: records, notices, calls.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::event::Effect;
use crate::journal::ledger::Ledger;
use crate::journal::telling::{Reminders, ScenarioNotices, Telling};
use crate::journal::times::MonotonicTimes;
use crate::model::{Entry, Importance, Membership, MonoTime, Notice, NoticeKind, Now, Record, RegionName, Settings};
use crate::plan::shared_regions;

/// What is durable, and the effects that wait to leave in their order.
#[derive(Debug)]
pub(crate) struct Journal {
    pub(crate) settings: Arc<Settings>,
    pub(crate) ledger: Ledger,
    pub(crate) times: MonotonicTimes,
    /// Among several daemons.
    pub(crate) membership: Membership,
    /// A member reads no journal with runs side by side.
    pub(crate) one_at_a_time: bool,
    /// Why the store of several daemons cannot be reached from here.
    pub(crate) store_trouble: Option<String>,
    /// Why nothing new may be started (S11).
    pub(crate) doubt: Option<String>,
    pub(crate) ending: bool,
    /// What people were told of each scenario.
    pub(crate) notices: Vec<ScenarioNotices>,
    /// When each open task is told next.
    pub(crate) reminders: Reminders,
    /// When people are told of an incident next.
    pub(crate) telling: Telling,
    pub(crate) effects: Vec<Effect>,
    /// The regions in which more than one service is watched.
    pub(crate) shared_regions: BTreeSet<RegionName>,
}

impl Journal {
    /// Of a life that begins now.
    pub(crate) fn new(settings: Arc<Settings>, ledger: Ledger, now: Now) -> Self {
        let mut journal = Self {
            notices: vec![ScenarioNotices::default(); settings.scenarios.len()],
            settings,
            times: MonotonicTimes::of(&ledger, now),
            ledger,
            membership: Membership::Alone,
            one_at_a_time: false,
            store_trouble: None,
            doubt: None,
            ending: false,
            reminders: Reminders::new(),
            telling: Telling::default(),
            effects: Vec::new(),
            shared_regions: BTreeSet::new(),
        };
        journal.shared_regions = shared_regions(&journal.settings);
        journal
    }

    /// When people have to be told something.
    pub(crate) fn wakes(&self) -> impl Iterator<Item = MonoTime> {
        self.reminders.values().copied().chain(self.telling.wake)
    }
}

impl Journal {
    /// Does it leave the deciding to others?
    pub(crate) fn follows(&self) -> bool {
        matches!(self.membership, Membership::Follows { .. })
    }

    /// Does it lead without the cluster?
    pub(crate) fn is_apart(&self) -> bool {
        self.membership == Membership::Apart
    }

    pub(crate) fn set_doubt(&mut self, now: Now, what: String) {
        if self.doubt.is_none() {
            let subject = format!("state in doubt, starting nothing new: {what}");
            let notice = Notice::of_daemon(now.wall, NoticeKind::Daemon, Importance::Page, subject);
            self.effects.push(Effect::Notify(notice));
            self.doubt = Some(what);
        }
    }

    /// Applies an entry to the ledger and hands it to the journal. `false` where it does not
    /// follow: then the state is in doubt, and what was to come after the record must not.
    pub(crate) fn commit(&mut self, now: Now, entry: Entry) -> bool {
        if self.follows() {
            // The leader writes. What came here was not asked first whose turn it is.
            return false;
        }
        let record = Record { seq: self.ledger.seq + 1, at: now.wall, entry };
        if let Err(illegal) = self.ledger.apply(&record) {
            self.set_doubt(now, illegal.to_string());
            return false;
        }
        self.times.note(now, &record.entry, &self.ledger);
        match self.effects.last_mut() {
            // One fsync for records that nothing stands between.
            Some(Effect::Journal(records)) => records.push(record),
            _ => self.effects.push(Effect::Journal(vec![record])),
        }
        true
    }
}

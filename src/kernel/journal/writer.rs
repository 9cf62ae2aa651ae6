//! Applies records to the ledger and queues them for the store.

use crate::event::buffer::Effects;
use crate::journal::cluster::status::DaemonStatus;
use crate::journal::state::ledger::{IllegalRecord, Ledger};
use crate::journal::state::run::RunLedger;
use crate::journal::times::MonotonicTimes;
use crate::model::{Entry, Now, Record, RunId};

/// The durable state, and the ages of its events. It changes only by applying records.
#[derive(Debug)]
pub(crate) struct Journal {
    ledger: Ledger,
    times: MonotonicTimes,
}

impl Journal {
    /// Creates the journal for a process that starts at `now`.
    pub(crate) fn new(ledger: Ledger, now: Now) -> Self {
        Self { times: MonotonicTimes::from_ledger(&ledger, now), ledger }
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    pub(crate) fn times(&self) -> &MonotonicTimes {
        &self.times
    }

    /// Returns a run that is known to exist.
    pub(crate) fn run(&self, id: &RunId) -> &RunLedger {
        &self.ledger.runs[id]
    }

    /// Applies an entry to the ledger and queues it for the store. Returns `false` if the entry is illegal: the state
    /// is then in doubt, and whatever depends on the record must not happen.
    pub(crate) fn commit(&mut self, status: &mut DaemonStatus, effects: &mut Effects, now: Now, entry: Entry) -> bool {
        if status.is_follower() {
            // Only the leader writes. The caller did not check for leadership first.
            return false;
        }
        let record = Record { seq: self.ledger.seq + 1, at: now.wall, entry };
        if let Err(illegal) = self.apply(now, &record) {
            status.set_doubt(effects, now, illegal.to_string());
            return false;
        }
        effects.append_record(record);
        true
    }

    /// Applies a record without queueing it. `now` is the current time on the clock of the record's writer.
    pub(crate) fn apply(&mut self, now: Now, record: &Record) -> Result<(), IllegalRecord> {
        self.ledger.apply(record)?;
        self.times.record(now, &record.entry, &self.ledger);
        Ok(())
    }

    /// Replaces the ledger with the state that is known to be durable.
    pub(crate) fn reset(&mut self, durable: Ledger, now: Now) {
        // Keep the marks if possible, because the wall times may come from another member's clock.
        if self.ledger != durable {
            self.times = MonotonicTimes::from_ledger(&durable, now);
        }
        self.ledger = durable;
    }

    /// Restores the marks that a checkpoint saved.
    pub(crate) fn restore_times(&mut self, times: MonotonicTimes) {
        self.times = times;
        self.times.rebuild_indexes(&self.ledger);
    }
}

//! Applies records to the ledger and queues them for the store.

use crate::event::Refusal;
use crate::event::buffer::Effects;
use crate::journal::cluster::status::DaemonStatus;
use crate::journal::legacy;
use crate::journal::state::ledger::{IllegalRecord, Ledger};
use crate::journal::state::run::RunLedger;
use crate::journal::times::MonotonicTimes;
use crate::model::encoding::encode_record;
use crate::model::response::order::{OrderChange, Orders};
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{JournalEntry, JournalFormat, JournalRecord, Now, RunId};
use crate::wording::commands::DaemonRefusal;

/// The origin of the records that are being committed. It decides what an illegal record leads to.
#[derive(Debug)]
pub(crate) enum Origin {
    /// The engine's own decisions. An illegal record is a bug, and puts the state in doubt.
    Engine,
    /// An operator's command, including the code that it shares with the engine. An illegal record refuses it.
    Command { refusal: Option<Refusal> },
}

/// Drops the result of a commit that no further action depends on. The journal has reported a rejection already.
pub(crate) fn nothing_depends_on(_is_recorded: bool) {}

/// Turns the result of code that a command shares with the engine into the command's refusal.
pub(crate) fn require_recorded(is_recorded: bool) -> Result<(), Refusal> {
    if is_recorded { Ok(()) } else { Err(Refusal::new(DaemonRefusal::JournalNotWritable)) }
}

fn refuse_illegal(illegal: &IllegalRecord) -> Refusal {
    Refusal::new(DaemonRefusal::RecordRejected { reason: &illegal.reason })
}

/// The durable state, and the ages of its events. It changes only by applying records.
#[derive(Debug)]
pub(crate) struct Journal {
    ledger: Ledger,
    times: MonotonicTimes,
    origin: Origin,
    /// The changes that the record of the present command will carry.
    order_changes: Vec<OrderChange>,
    /// The orders that cannot be recorded: on a member that does not lead, or in an earlier format.
    pub(crate) unrecorded_orders: Orders,
}

impl Journal {
    /// Creates the journal for a process that starts at `now`.
    pub(crate) fn new(ledger: Ledger, now: Now) -> Self {
        Self {
            times: MonotonicTimes::from_ledger(&ledger, now),
            ledger,
            origin: Origin::Engine,
            order_changes: Vec::new(),
            unrecorded_orders: Orders::default(),
        }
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

    /// Sets the origin of the following records, and returns the previous one.
    pub(crate) fn replace_origin(&mut self, origin: Origin) -> Origin {
        std::mem::replace(&mut self.origin, origin)
    }

    /// Applies an entry to the ledger and queues it for the store. Returns `false` if the entry is illegal: whatever
    /// depends on the record must not happen. See [`Origin`] for how that is reported.
    #[must_use]
    pub(crate) fn commit(
        &mut self,
        status: &mut DaemonStatus,
        effects: &mut Effects,
        now: Now,
        entry: JournalEntry,
    ) -> bool {
        if status.is_follower() {
            // Only the leader writes. The caller did not check for leadership first.
            return false;
        }
        let Err(illegal) = self.append(self.format(status), effects, now, entry) else { return true };
        match &mut self.origin {
            Origin::Engine => status.set_doubt(effects, now, illegal.to_string()),
            Origin::Command { refusal } => {
                refusal.get_or_insert_with(|| refuse_illegal(&illegal));
            }
        }
        false
    }

    /// Commits an entry of a command. An illegal entry changes nothing, and refuses the command.
    pub(crate) fn commit_or_refuse(
        &mut self,
        status: &mut DaemonStatus,
        effects: &mut Effects,
        now: Now,
        entry: JournalEntry,
    ) -> Result<(), Refusal> {
        if status.is_follower() {
            return Err(Refusal::new(DaemonRefusal::FollowerCannotWrite));
        }
        match self.append(self.format(status), effects, now, entry) {
            Err(illegal) if is_caused(Harm::CommandsUnchecked) => {
                status.set_doubt(effects, now, illegal.to_string());
                Ok(())
            }
            result => result.map_err(|illegal| refuse_illegal(&illegal)),
        }
    }

    fn records_orders(&self, status: &DaemonStatus) -> bool {
        !status.is_follower() && self.format(status) == JournalFormat::Typed
    }

    pub(crate) fn orders(&self, status: &DaemonStatus) -> &Orders {
        if self.records_orders(status) { &self.ledger.orders } else { &self.unrecorded_orders }
    }

    /// Changes the orders with the record of the present command.
    pub(crate) fn change_orders(&mut self, status: &DaemonStatus, now: Now, change: OrderChange) {
        if self.records_orders(status) {
            self.order_changes.push(change);
        } else {
            self.unrecorded_orders.apply(now.wall, &[change]);
        }
    }

    pub(crate) fn take_order_changes(&mut self) -> Vec<OrderChange> {
        std::mem::take(&mut self.order_changes)
    }

    /// Returns the format of the next record.
    pub(crate) fn format(&self, status: &DaemonStatus) -> JournalFormat {
        if self.ledger.has_typed_records { JournalFormat::Typed } else { status.readable_format() }
    }

    fn append(
        &mut self,
        format: JournalFormat,
        effects: &mut Effects,
        now: Now,
        entry: JournalEntry,
    ) -> Result<(), IllegalRecord> {
        let before = match format {
            JournalFormat::Typed => Vec::new(),
            _ => legacy::abort::entries_before(&self.ledger, &entry),
        };
        for entry in before.into_iter().chain([entry]) {
            let seq = self.ledger.seq + 1;
            let record =
                encode_record(format, seq, now.wall, entry).map_err(|error| IllegalRecord::unreadable(seq, &error))?;
            self.apply(now, &record)?;
            effects.append_record(record);
        }
        Ok(())
    }

    /// Applies a record without queueing it. `now` is the current time on the clock of the record's writer.
    pub(crate) fn apply(&mut self, now: Now, record: &JournalRecord) -> Result<(), IllegalRecord> {
        self.ledger.apply_record(record)?;
        self.times.record(now, &record.entry, &self.ledger);
        Ok(())
    }

    /// Replaces the ledger with the state that is known to be durable.
    pub(crate) fn reset(&mut self, durable: Ledger, now: Now) {
        self.unrecorded_orders = Orders::default();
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

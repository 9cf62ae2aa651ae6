//! The released methods that take or return records, and the released trait of a journal.

use std::sync::Mutex;

use crate::metrics::Metrics;
use crate::store::etcd::{EtcdJournal, PeerState, StandaloneJournal};
use crate::store::journal::JournalStore;
use crate::store::{LockedStore, Replay, SqliteJournal, SqliteState};
use kernel::journal::state::ledger::Ledger;
use kernel::model::{Entry, JournalRecord, Record};
use providers::sdk::traits::{AddressedNotice, Journal, JournalError, Outbox};

fn to_records(records: &[Record]) -> Result<Vec<JournalRecord>, JournalError> {
    let convert = |record: &Record| {
        JournalRecord::try_from(record.clone()).map_err(|error| JournalError::Write {
            path: "the journal".to_owned(),
            reason: format!("record {} could not be read again: {error}", record.seq),
        })
    };
    records.iter().map(convert).collect()
}

macro_rules! released_journal {
    ($($store:ty),+) => {$(
        impl Journal for $store {
            fn sound(&self) -> Result<(), JournalError> {
                JournalStore::sound(self)
            }

            fn newest(&self) -> Option<(u64, String)> {
                JournalStore::newest(self)
            }

            fn append(&mut self, records: &[Record]) -> Result<(), JournalError> {
                JournalStore::append(self, &to_records(records)?)
            }

            fn append_and_tell(
                &mut self,
                records: &[Record],
                notices: &[AddressedNotice],
                outbox: &Mutex<dyn Outbox>,
            ) -> Result<(), JournalError> {
                JournalStore::append_and_tell(self, &to_records(records)?, notices, outbox)
            }

            fn replicate(&mut self, records: &[Record]) -> Result<(), JournalError> {
                JournalStore::replicate(self, &to_records(records)?)
            }

            fn replay(&mut self) -> Result<Vec<Record>, JournalError> {
                Ok(JournalStore::replay(self)?.into_iter().map(Into::into).collect())
            }
        }
    )+};
}
released_journal!(SqliteJournal, EtcdJournal);

#[doc(hidden)]
impl LockedStore {
    #[cfg_attr(clippy, deprecated = "use `verify`")]
    pub fn read(self, mut visit: impl FnMut(Record)) -> Result<SqliteState, JournalError> {
        self.verify(|record| visit(record.into()))
    }
}

#[doc(hidden)]
impl Replay {
    #[cfg_attr(clippy, deprecated = "use `enqueue`")]
    pub fn push(&mut self, record: Record) {
        self.enqueue(record.decode_or_command());
    }
}

#[doc(hidden)]
impl StandaloneJournal {
    #[cfg_attr(clippy, deprecated = "use `unmerged`")]
    pub fn records(&self) -> &[Record] {
        self.views.get_or_init(|| self.unmerged().iter().cloned().map(Into::into).collect())
    }

    #[cfg_attr(clippy, deprecated = "use `begin`")]
    pub fn enter(&mut self, journal: &[Record]) {
        self.begin(&Vec::from_iter(journal.iter().map(Record::decode_or_command)));
    }

    #[cfg_attr(clippy, deprecated = "use `set_unmerged`")]
    pub fn replace(&mut self, records: Vec<Record>) -> Result<(), JournalError> {
        self.set_unmerged(to_records(&records)?)
    }
}

#[doc(hidden)]
impl PeerState {
    #[cfg_attr(clippy, deprecated = "use `on_replicated`")]
    pub fn record_replicated(&self, records: u64, new_records: &[Record]) {
        self.on_replicated(records, &Vec::from_iter(new_records.iter().map(Record::decode_or_command)));
    }
}

#[doc(hidden)]
impl Metrics {
    #[cfg_attr(clippy, deprecated = "use `record_attempt`")]
    pub fn probe_attempt(
        &self,
        probe: &kernel::model::ProbeName,
        observation: &kernel::model::Observation,
        elapsed: std::time::Duration,
    ) {
        self.record_attempt(probe, &observation.clone().into(), elapsed);
    }

    #[cfg_attr(clippy, deprecated = "use `observe_entry`")]
    pub fn record_entry(&self, entry: &Entry, ledger: &Ledger) {
        self.observe_entry(&entry.clone().into(), ledger);
    }
}

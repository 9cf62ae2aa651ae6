//! The trait through which the daemon writes and reads the journal, on disk or in etcd.

use std::sync::{Mutex, PoisonError};

use kernel::model::JournalRecord;
use providers::sdk::traits::{AddressedNotice, JournalError, Outbox};

/// A durable, append-only log with a single writer.
#[doc(hidden)]
pub trait JournalStore: Send {
    /// Checks that the journal is still writable. Called between writes, so that a lost store is detected before an
    /// incident needs it (S11).
    fn sound(&self) -> Result<(), JournalError>;

    /// Returns the sequence number and checksum of the newest record, or `None` if the journal is empty.
    fn newest(&self) -> Option<(u64, String)>;

    /// Appends the records atomically and in order. They are on disk when this returns `Ok`.
    ///
    /// # Errors
    /// Returns [`JournalError::Write`], which must not be retried.
    fn append(&mut self, records: &[JournalRecord]) -> Result<(), JournalError>;

    /// Appends records and enqueues their notices, so that a crash cannot leave a record without its notice. A store
    /// that cannot write both atomically writes the notices first: a duplicate notice is better than a lost one.
    ///
    /// # Errors
    /// Returns [`JournalError::Write`], which must not be retried.
    fn append_and_tell(
        &mut self,
        records: &[JournalRecord],
        notices: &[AddressedNotice],
        outbox: &Mutex<dyn Outbox>,
    ) -> Result<(), JournalError> {
        let mut outbox = outbox.lock().unwrap_or_else(PoisonError::into_inner);
        notices.iter().try_for_each(|addressed| outbox.put(&addressed.routes, &addressed.notice))?;
        drop(outbox);
        self.append(records)
    }

    /// Stores records that another daemon wrote to the shared state, skipping those already present.
    ///
    /// # Errors
    /// Returns [`JournalError::Write`], which must not be retried.
    fn replicate(&mut self, records: &[JournalRecord]) -> Result<(), JournalError> {
        let newest_seq = self.newest().map_or(0, |(seq, _)| seq);
        let first_new = records.iter().position(|record| record.seq > newest_seq).unwrap_or(records.len());
        self.append(&records[first_new..])
    }

    /// Returns all records in order.
    ///
    /// # Errors
    /// Returns [`JournalError::Corrupt`] if a record before the tail is unreadable.
    fn replay(&mut self) -> Result<Vec<JournalRecord>, JournalError>;
}

//! A journal record: an entry with its place in the journal, and the form in which it is stored.

use super::entry::JournalEntry;
use super::journal_format::JournalFormat;
use super::time::WallTime;

#[doc(hidden)]
pub use crate::compat::paths::record::*;

/// A journal record.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct JournalRecord {
    /// The sequence number, starting at 1 and without gaps.
    pub seq: u64,
    /// The time of the decision.
    pub at: WallTime,
    /// The content of the record. To change it, make a new record.
    pub entry: JournalEntry,
    #[doc(hidden)]
    pub stored: StoredEntry,
}

/// The JSON that stands for an entry in the store. The audit chain covers these bytes, so every copy of a record keeps
/// them, whichever release wrote them.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub enum StoredEntry {
    /// The record is new. It will be stored in the current format.
    NotYet,
    Typed(Box<str>),
    Legacy(Box<str>),
}

#[doc(hidden)]
impl JournalRecord {
    /// Creates a record in the current format.
    pub fn new(seq: u64, at: WallTime, entry: JournalEntry) -> Self {
        Self { seq, at, entry, stored: StoredEntry::NotYet }
    }

    /// Returns the oldest format whose readers understand this record, apart from the runs that are active beside it.
    pub fn format(&self) -> JournalFormat {
        match (&self.stored, &self.entry) {
            (StoredEntry::NotYet | StoredEntry::Typed(_), _) => JournalFormat::Typed,
            (StoredEntry::Legacy(_), JournalEntry::EpochsSkipped { .. }) => JournalFormat::SkippedEpochs,
            (StoredEntry::Legacy(_), _) => JournalFormat::SerialRuns,
        }
    }
}

/// Two releases may spell the same entry differently, so the stored form is not compared.
impl PartialEq for JournalRecord {
    fn eq(&self, other: &Self) -> bool {
        (self.seq, self.at, &self.entry) == (other.seq, other.at, &other.entry)
    }
}

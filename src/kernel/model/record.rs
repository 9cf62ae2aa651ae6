//! A journal record: an entry with its place in the journal, and the form in which it is stored.

use super::entry::JournalEntry;
use super::time::WallTime;

#[doc(hidden)]
pub use crate::compat::model::record::*;

/// A journal record.
#[derive(Clone, Debug)]
pub struct JournalRecord {
    /// The sequence number, starting at 1 and without gaps.
    pub seq: u64,
    /// The time of the decision.
    pub at: WallTime,
    /// The content of the record. To change it, make a new record.
    pub entry: JournalEntry,
    /// The JSON that stands for the entry in an earlier format. The audit chain covers these bytes, so every copy of
    /// the record keeps them.
    pub(crate) legacy_json: Box<str>,
}

/// Two releases may spell the same entry differently, so the stored form is not compared.
impl PartialEq for JournalRecord {
    fn eq(&self, other: &Self) -> bool {
        (self.seq, self.at, &self.entry) == (other.seq, other.at, &other.entry)
    }
}

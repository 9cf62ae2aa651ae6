//! Journal records with their checksums, from which reports are built.

use serde::{Deserialize, Serialize};

use crate::model::JournalRecord;

/// A record with its checksum in the chain.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
#[doc(hidden)]
pub struct ChainLink {
    pub record: JournalRecord,
    /// The checksum of this record and all before it, in hexadecimal.
    pub checksum: String,
}

#[doc(hidden)]
impl ChainLink {
    /// Pairs a record with its checksum.
    pub fn new(record: JournalRecord, checksum: String) -> Self {
        Self { record, checksum }
    }
}

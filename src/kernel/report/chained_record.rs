//! Journal records with their checksums, from which reports are built.

use serde::{Deserialize, Serialize};

use crate::model::Record;

/// A record with its checksum in the chain.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChainedRecord {
    /// The record.
    pub record: Record,
    /// The checksum of this record and all before it, in hexadecimal.
    pub checksum: String,
}

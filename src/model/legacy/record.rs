//! Reads and writes whole records in the earlier formats.

use super::entry::{Entry, Record};
use super::translate::decode;
use crate::record::StoredEntry;
use crate::{JournalEntry, JournalRecord, WallTime};

/// Returns the record that stores `entry` in an earlier format. Its content is what a reader gets back, which may be
/// less than `entry` says.
#[doc(hidden)]
pub fn encode(seq: u64, at: WallTime, entry: JournalEntry) -> Result<JournalRecord, serde_json::Error> {
    JournalRecord::try_from(Record { seq, at, entry: entry.into() })
}

/// Reads the stored JSON of an entry.
#[doc(hidden)]
pub fn parse(seq: u64, at: WallTime, json: &str) -> Result<JournalRecord, serde_json::Error> {
    let entry = decode(serde_json::from_slice(json.as_bytes())?)?;
    Ok(JournalRecord { seq, at, entry, stored: StoredEntry::Legacy(json.into()) })
}

impl TryFrom<Record> for JournalRecord {
    type Error = serde_json::Error;

    fn try_from(Record { seq, at, entry }: Record) -> Result<Self, Self::Error> {
        let stored = StoredEntry::Legacy(serde_json::to_string(&entry)?.into());
        Ok(Self { seq, at, entry: decode(entry)?, stored })
    }
}

impl From<JournalRecord> for Record {
    fn from(record: JournalRecord) -> Self {
        let stored: Option<Entry> = match &record.stored {
            StoredEntry::Legacy(json) => serde_json::from_slice(json.as_bytes()).ok(),
            StoredEntry::NotYet | StoredEntry::Typed(_) => None,
        };
        Self { seq: record.seq, at: record.at, entry: stored.unwrap_or_else(|| record.entry.into()) }
    }
}

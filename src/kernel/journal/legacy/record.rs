//! Reads and writes whole records in the earlier formats.

use super::entry::{Entry, Record};
use super::translate::decode;
use crate::model::{JournalEntry, JournalRecord, WallTime};

/// Returns the record that stores `entry` in an earlier format. Its content is what a reader gets back, which may be
/// less than `entry` says.
pub(crate) fn encode(seq: u64, at: WallTime, entry: JournalEntry) -> Result<JournalRecord, serde_json::Error> {
    JournalRecord::try_from(Record { seq, at, entry: entry.into() })
}

/// Reads the stored JSON of an entry.
pub(crate) fn parse(seq: u64, at: WallTime, json: &str) -> Result<JournalRecord, serde_json::Error> {
    let entry = decode(serde_json::from_slice(json.as_bytes())?)?;
    Ok(JournalRecord { seq, at, entry, legacy_json: json.into() })
}

impl TryFrom<Record> for JournalRecord {
    type Error = serde_json::Error;

    fn try_from(Record { seq, at, entry }: Record) -> Result<Self, Self::Error> {
        let legacy_json = serde_json::to_string(&entry)?.into();
        Ok(Self { seq, at, entry: decode(entry)?, legacy_json })
    }
}

impl From<JournalRecord> for Record {
    fn from(record: JournalRecord) -> Self {
        let stored: Option<Entry> = serde_json::from_slice(record.legacy_json.as_bytes()).ok();
        Self { seq: record.seq, at: record.at, entry: stored.unwrap_or_else(|| record.entry.into()) }
    }
}

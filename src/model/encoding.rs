//! The stored form of a record.

use std::borrow::Cow;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::legacy;
use crate::record::StoredEntry;
use crate::{JournalEntry, JournalFormat, JournalRecord, WallTime};

/// An entry of the current format. Its number tells it from an earlier one, whose texts must be interpreted.
#[derive(Serialize)]
struct Numbered<'a> {
    #[serde(flatten)]
    entry: &'a JournalEntry,
    format: u32,
}

#[derive(Deserialize)]
struct FormatNumber {
    format: Option<u32>,
}

/// Returns the record that holds `entry` in a journal of this format.
#[doc(hidden)]
pub fn encode_record(
    format: JournalFormat,
    seq: u64,
    at: WallTime,
    entry: JournalEntry,
) -> Result<JournalRecord, serde_json::Error> {
    match format {
        JournalFormat::Typed => Ok(JournalRecord::new(seq, at, entry)),
        _ => legacy::record::encode(seq, at, entry),
    }
}

/// Reads a record from the stored JSON of its entry.
///
/// # Errors
/// Fails if this release does not know the entry.
#[doc(hidden)]
pub fn parse_record(seq: u64, at: WallTime, json: &str) -> Result<JournalRecord, serde_json::Error> {
    let FormatNumber { format } = serde_json::from_slice(json.as_bytes())?;
    match format {
        None => legacy::record::parse(seq, at, json),
        Some(number) if number == JournalFormat::Typed as u32 => {
            let entry = serde_json::from_slice(json.as_bytes())?;
            Ok(JournalRecord { seq, at, entry, stored: StoredEntry::Typed(json.into()) })
        }
        Some(number) => Err(de::Error::custom(format_args!("it is in journal format {number}"))),
    }
}

/// Returns the JSON of the record's entry, which the store keeps and the audit chain covers.
///
/// # Errors
/// Fails if the entry cannot be written as JSON.
#[doc(hidden)]
pub fn stored_json(record: &JournalRecord) -> Result<Cow<'_, str>, serde_json::Error> {
    match &record.stored {
        StoredEntry::Typed(json) | StoredEntry::Legacy(json) => Ok(Cow::Borrowed(json)),
        StoredEntry::NotYet => {
            serde_json::to_string(&Numbered { entry: &record.entry, format: JournalFormat::Typed as u32 })
                .map(Cow::Owned)
        }
    }
}

/// Returns the kind of a record as it is stored, and its other fields as JSON. The JSON is empty if there are none.
#[doc(hidden)]
pub fn kind_and_details(record: &JournalRecord) -> (String, String) {
    let stored = stored_json(record).and_then(|json| serde_json::from_slice(json.as_bytes()));
    let Ok(Value::Object(mut fields)) = stored else { return Default::default() };
    fields.remove("format");
    let kind = fields.remove("kind").and_then(|kind| kind.as_str().map(str::to_owned)).unwrap_or_default();
    (kind, if fields.is_empty() { String::new() } else { Value::Object(fields).to_string() })
}

/// A record outside the store's table: in a recording, in a member's standalone file, or in `audit list --json`.
#[derive(Serialize, Deserialize)]
struct Envelope {
    seq: u64,
    at: WallTime,
    entry: Box<RawValue>,
}

impl Serialize for JournalRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let entry = stored_json(self).and_then(|json| RawValue::from_string(json.into_owned()));
        Envelope { seq: self.seq, at: self.at, entry: entry.map_err(ser::Error::custom)? }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for JournalRecord {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Envelope { seq, at, entry } = Envelope::deserialize(deserializer)?;
        parse_record(seq, at, entry.get()).map_err(de::Error::custom)
    }
}

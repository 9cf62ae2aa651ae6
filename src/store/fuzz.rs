//! Fuzzing entry points for journal rows and recording segments.

use serde_json::Value;

use super::chain::{Row, Tail, compute_checksum, verify_row};
use super::inputs::{Blocks, InputsError, parse_blocks};
use kernel::model::JournalRecord;

/// Verifies rows given one per line as `{"at": …, "entry": …, "checksum": …}`. A `null` checksum is replaced by the
/// correct one.
pub(crate) fn verify_rows(data: &[u8]) {
    let mut tail = Tail::default();
    for line in data.split(|byte| *byte == b'\n').take(64) {
        let Ok(value) = serde_json::from_slice::<Value>(line) else { continue };
        let entry = match &value["entry"] {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let at = value["at"].as_i64().unwrap_or_default();
        let seq = i64::try_from(tail.seq).unwrap_or_default() + 1;
        let correct = compute_checksum(&tail.checksum, seq, at, &entry);
        let checksum = value["checksum"].as_str().map_or(correct, str::to_owned);
        if let Ok((_record, next)) = verify_row(&tail, &Row { seq, at, entry, checksum }) {
            tail = next;
        }
    }
}

/// Pairs records with their checksums, stopping at the first record that cannot be chained.
pub(crate) fn with_checksums(records: &[JournalRecord]) -> Vec<(JournalRecord, String)> {
    let mut tail = Tail::default();
    let mut chained = Vec::new();
    for record in records {
        let Ok((row, next)) = tail.append(record) else { break };
        chained.push((record.clone(), row.checksum.clone()));
        let decoded = verify_row(&tail, &row);
        assert!(decoded.is_ok_and(|(decoded, _)| decoded == *record), "it does not read what it wrote");
        tail = next;
    }
    chained
}

/// Parses the blocks of a segment.
pub(crate) fn parse_segment(data: &[u8]) -> Result<Option<Blocks>, InputsError> {
    parse_blocks(data, std::path::Path::new("1.segment"))
}

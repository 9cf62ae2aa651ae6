//! The journal as it lies in the cluster: a row for each record, in the same chain as in the embedded store.

use super::keys::Keys;
use super::remote::{Remote, Unreachable};
use super::wire::{KeyValue, Op, Txn};
use crate::state::chain::{Row, Tail, check};
use kernel::model::Record;

/// So many rows are read at one go.
const PAGE: i64 = 100;

/// Why the journal in the cluster is not what this member knows of it.
#[derive(Debug, thiserror::Error)]
pub enum RollError {
    /// The cluster did not answer.
    #[error(transparent)]
    Unreachable(#[from] Unreachable),
    /// What comes next was removed from the cluster.
    #[error(
        "this member lacks records that etcd keeps no longer (`etcd.keep_records`): it waits for the leader to hand them on"
    )]
    Trimmed,
    /// It does not go on where this member's copy ends.
    #[error(
        "the journal in the cluster is not the one that this member has a copy of: record {seq}: {reason}; was the cluster set back to an older copy, or made anew? Nothing is led on it. The newest copy is put back once all of [members] run. If it is not, restore etcd from a newer backup. Do not delete the copies"
    )]
    Diverged {
        /// Which record.
        seq: u64,
        /// How.
        reason: String,
    },
}

/// The end of the journal, as a value: the number of the last record and its checksum.
pub fn tail_text(tail: &Tail) -> String {
    format!("{} {}", tail.seq, tail.checksum)
}

/// The number of the last record.
pub fn tail_seq(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value).ok()?.split(' ').next()?.parse().ok()
}

/// A row as a value.
pub fn row_text(row: &Row) -> String {
    serde_json::json!({ "at": row.at, "entry": row.entry, "checksum": row.checksum }).to_string()
}

fn row(seq: u64, value: &[u8]) -> Result<Row, String> {
    #[derive(serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Value {
        at: i64,
        entry: String,
        checksum: String,
    }
    let value: Value = serde_json::from_slice(value).map_err(|error| format!("it is not a record: {error}"))?;
    let seq = i64::try_from(seq).map_err(|_| "its number is too large".to_owned())?;
    Ok(Row { seq, at: value.at, entry: value.entry, checksum: value.checksum })
}

/// The next records behind a tail, at most a page of them, and the tail behind these.
///
/// # Errors
/// [`RollError`]; then nothing was taken.
pub async fn next_page(
    remote: &Remote,
    keys: &Keys,
    tail: &Tail,
    trimmed: u64,
) -> Result<(Vec<Record>, Tail), RollError> {
    let (from, end) = (keys.record(tail.seq + 1), keys.records_end());
    let answer = remote.txn(Txn::new(Vec::new(), vec![Op::between(from, end, PAGE)])).await?;
    let mut records = Vec::new();
    let mut tail = tail.clone();
    for found in answer.found().flatten() {
        // What was handed on ends here, or was not handed on yet.
        if tail.seq < trimmed && found.key != keys.record(tail.seq + 1).as_bytes() {
            if records.is_empty() {
                return Err(RollError::Trimmed);
            }
            break;
        }
        let (record, next) = take(keys, &tail, &found)?;
        records.push(record);
        tail = next;
    }
    Ok((records, tail))
}

fn take(keys: &Keys, tail: &Tail, found: &KeyValue) -> Result<(Record, Tail), RollError> {
    let seq = tail.seq + 1;
    let diverged = |reason: String| RollError::Diverged { seq, reason };
    if found.key != keys.record(seq).as_bytes() {
        let key = String::from_utf8_lossy(&found.key).into_owned();
        return Err(diverged(format!("it is missing: {key} comes next")));
    }
    let row = row(seq, &found.value).map_err(diverged)?;
    check(tail, &row).map_err(|(seq, reason)| RollError::Diverged { seq, reason })
}

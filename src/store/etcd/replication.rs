//! Encodes and reads the journal in etcd: one key per record, with the same checksum chain as the embedded store.

use super::client::keys::Keys;
use super::client::wire::{KeyValue, Op, Txn};
use super::client::{EtcdClient, EtcdError};
use crate::store::chain::{Row, RowError, Tail, verify_row};
use kernel::model::encoding::parse_record;
use kernel::model::{JournalFormat, JournalRecord, WallTime};

/// The newest journal schema version that this release reads and writes. A member that supports only an older version
/// cannot lead once the journal has a newer one. From 3 on, a version is set by the first record that needs it.
pub const JOURNAL_SCHEMA: u32 = JournalFormat::Typed as u32;

/// Number of rows read per request.
const PAGE_SIZE: i64 = 100;

/// An error replicating the journal from etcd.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReplicationError {
    /// The request to etcd failed.
    #[error(transparent)]
    Unreachable(#[from] EtcdError),
    /// The next records were already deleted from etcd.
    #[error(
        "this member lacks records that etcd no longer keeps (`etcd.keep_records`): it waits for the leader to send them"
    )]
    Trimmed,
    /// The journal in etcd does not continue this member's replica.
    #[error(
        "the journal in the cluster is not the one that this member has a copy of: record {seq}: {reason}; was the cluster set back to an older copy, or recreated? There is no leader until this is repaired. The newest copy is put back once all of [members] run. If it is not, restore etcd from a newer backup. Do not delete the copies"
    )]
    Diverged {
        /// Sequence number at which they diverge.
        seq: u64,
        /// Description of the mismatch.
        reason: String,
    },
}

/// Encodes the value of the tail key: the last record's sequence number and checksum.
pub(super) fn encode_tail(tail: &Tail) -> String {
    format!("{} {}", tail.seq, tail.checksum)
}

/// Parses the sequence number from the value of the tail key.
pub(super) fn parse_tail_seq(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value).ok()?.split(' ').next()?.parse().ok()
}

/// Encodes a row as the value of its key.
pub(super) fn encode_row(row: &Row) -> String {
    serde_json::json!({ "at": row.at, "entry": row.entry, "checksum": row.checksum }).to_string()
}

/// Returns the write that raises the schema version above `current`, if one of the rows needs that. It belongs in their
/// transaction, so that an older member never reads them.
pub(super) fn schema_write(keys: &Keys, current: u32, rows: &[Row]) -> Option<Op> {
    if current >= JOURNAL_SCHEMA {
        return None;
    }
    let records = rows.iter().filter_map(|row| parse_record(0, WallTime(row.at), &row.entry).ok());
    let needed =
        records.map(|record| record.format()).max().filter(|format| *format >= JournalFormat::SkippedEpochs)?;
    (needed as u32 > current).then(|| Op::put(keys.schema(), (needed as u32).to_string()))
}

fn decode_row(seq: u64, value: &[u8]) -> Result<Row, RowError> {
    #[derive(serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Value {
        at: i64,
        entry: String,
        checksum: String,
    }
    let value: Value = serde_json::from_slice(value).map_err(RowError::Malformed)?;
    let seq = i64::try_from(seq).map_err(|_| RowError::SeqTooLarge)?;
    Ok(Row { seq, at: value.at, entry: value.entry, checksum: value.checksum })
}

/// Reads up to one page of records after `tail`. Returns them with the new tail.
///
/// # Errors
/// Returns [`ReplicationError`] on failure, in which case no records are returned.
pub(super) async fn next_page(
    client: &EtcdClient,
    keys: &Keys,
    tail: &Tail,
    trimmed: u64,
) -> Result<(Vec<JournalRecord>, Tail), ReplicationError> {
    let (from, end) = (keys.record(tail.seq + 1), keys.records_end());
    let response = client.txn(Txn::new(Vec::new(), vec![Op::get_range(from, end, PAGE_SIZE)])).await?;
    let mut records = Vec::new();
    let mut tail = tail.clone();
    for stored in response.into_ranges().flatten() {
        // The backfilled records end here, or the backfill has not started yet.
        if tail.seq < trimmed && stored.key != keys.record(tail.seq + 1).as_bytes() {
            if records.is_empty() {
                return Err(ReplicationError::Trimmed);
            }
            break;
        }
        let (record, next) = verify_next(keys, &tail, &stored)?;
        records.push(record);
        tail = next;
    }
    Ok((records, tail))
}

fn verify_next(keys: &Keys, tail: &Tail, stored: &KeyValue) -> Result<(JournalRecord, Tail), ReplicationError> {
    let seq = tail.seq + 1;
    let diverged = |reason: String| ReplicationError::Diverged { seq, reason };
    if stored.key != keys.record(seq).as_bytes() {
        let key = String::from_utf8_lossy(&stored.key).into_owned();
        return Err(diverged(format!("it is missing: {key} comes next")));
    }
    let verified = decode_row(seq, &stored.value).and_then(|row| verify_row(tail, &row));
    verified.map_err(|error| diverged(error.to_string()))
}

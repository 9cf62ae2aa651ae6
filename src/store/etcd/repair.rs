//! Repairs an etcd cluster that was rolled back or emptied, from the newest replica among the members.
//!
//! The journal is a chain: if etcd's last record is also in a replica, the rest of that replica follows from it. A
//! leader writes to etcd, then to its replica, and acts only after both. The newest of *all* replicas therefore has
//! every record that was acted on, and its epochs are granted only once.

use super::client::EtcdError;
use super::client::wire::{Compare, KeyValue, Op, Txn};
use super::journal::{BATCH_SIZE, txn_row_count};
use super::replication::{encode_row, encode_tail, parse_tail_seq, schema_write};
use super::shared::Shared;
use super::snapshot::ClusterSnapshot;
use crate::store::SqliteJournal;
use crate::store::chain::{Row, Tail, verify_row};
use kernel::journal::cluster::restore::Copies;

/// Restores the records missing after etcd's last one and returns their range. Returns `None` if nothing is missing, if
/// the records cannot be proved to belong there, or if another member has more.
///
/// # Errors
/// Returns [`EtcdError`] if a request fails. Some records may have been restored by then, and the next attempt restores
/// the rest.
pub(super) async fn restore_missing_records(
    shared: &Shared,
    replica: &SqliteJournal,
    snapshot: &ClusterSnapshot,
    replicas: Copies<'_>,
) -> Result<Option<(u64, u64)>, EtcdError> {
    let (local_tail, Some(mut remote_tail)) = (replica.tail(), parse_tail(snapshot.tail.as_ref())) else {
        return Ok(None);
    };
    if !replicas.should_write_back(&shared.local_member.name, local_tail.seq, remote_tail.seq) {
        return Ok(None);
    }
    let (first, mut revision) = (remote_tail.seq + 1, snapshot.tail.as_ref().map_or(0, |tail| tail.mod_revision));
    let mut pending = Vec::new();
    while remote_tail.seq < local_tail.seq {
        // Records that are unreadable or do not chain are left to an operator.
        if pending.is_empty() {
            pending = replica
                .read_rows(remote_tail.seq + 1..=local_tail.seq.min(remote_tail.seq + BATCH_SIZE))
                .inspect_err(|error| tracing::warn!("{error}"))
                .unwrap_or_default();
        }
        let rows: Vec<Row> = pending.drain(..txn_row_count(&pending)).collect();
        let is_contiguous = rows.first().is_some_and(|first| verify_row(&remote_tail, first).is_ok());
        let Some(last) = rows.last() else { return Ok(None) };
        if !is_contiguous {
            return Ok(None);
        }
        let next = Tail { seq: last.seq.unsigned_abs(), checksum: last.checksum.clone(), ..Tail::default() };
        let keys = &shared.keys;
        let conditions = vec![Compare::created(keys.leader(), 0), Compare::modified(keys.tail(), revision)];
        let put_record = |row: &Row| Op::put(keys.record(u64::try_from(row.seq).unwrap_or(0)), encode_row(row));
        let mut writes: Vec<Op> = rows.iter().map(put_record).collect();
        writes.extend(schema_write(keys, snapshot.schema.unwrap_or(0), &rows));
        writes.push(Op::put(keys.tail(), encode_tail(&next)));
        // Requests brought back by the backup were executed long ago.
        writes.extend(snapshot.asked.iter().map(|request| Op::delete(keys.request(&request.id))));
        let transaction = Txn::new(conditions, writes);
        let response = shared.remote.txn(transaction).await?;
        if !response.succeeded {
            return Ok(None);
        }
        revision = response.revision();
        remote_tail = next;
    }
    Ok(Some((first, local_tail.seq)))
}

/// Parses the tail key. Returns `None` if its value is malformed.
fn parse_tail(tail: Option<&KeyValue>) -> Option<Tail> {
    let Some(tail) = tail else { return Some(Tail::default()) };
    let checksum = std::str::from_utf8(&tail.value).ok()?.split_once(' ')?.1.to_owned();
    Some(Tail { seq: parse_tail_seq(&tail.value)?, checksum, ..Tail::default() })
}

//! A cluster that was set back to an older copy, or emptied, gets back what it lost, from the newest copy of the members.
//!
//! The journal is a chain: where the cluster's last record is in a copy too, the rest of that copy follows from it. A
//! leader writes to the cluster, then to its own copy, and acts only after both: so the newest of *all* copies has all
//! that anybody acted on, and its epochs are granted once.

use super::cluster::Shared;
use super::journal::{BATCH, fitting};
use super::look::Look;
use super::remote::Unreachable;
use super::roll::{row_text, tail_seq, tail_text};
use super::wire::{Compare, KeyValue, Op, Txn};
use crate::state::SqliteJournal;
use crate::state::chain::{Row, Tail, check};
use kernel::journal::restore::Copies;

/// Puts back what is missing behind the cluster's last record, and says which records that were. `None`: nothing is
/// missing, it cannot be proved to belong there, or another member has more of it.
///
/// # Errors
/// [`Unreachable`]; a part may have been put back then, and the rest is by the next try.
pub async fn put_back(
    shared: &Shared,
    copy: &SqliteJournal,
    seen: &Look,
    copies: Copies<'_>,
) -> Result<Option<(u64, u64)>, Unreachable> {
    let (own, Some(mut end)) = (copy.tail(), end_of(seen.tail.as_ref())) else { return Ok(None) };
    if !copies.puts_back(&shared.me.name, own.seq, end.seq) {
        return Ok(None);
    }
    let (first, mut revision) = (end.seq + 1, seen.tail.as_ref().map_or(0, |tail| tail.mod_revision));
    let mut pending = Vec::new();
    while end.seq < own.seq {
        // What cannot be read, or does not follow, is for a person.
        if pending.is_empty() {
            pending = copy
                .rows(end.seq + 1..=own.seq.min(end.seq + BATCH))
                .inspect_err(|error| tracing::warn!("{error}"))
                .unwrap_or_default();
        }
        let rows: Vec<Row> = pending.drain(..fitting(&pending)).collect();
        let follows = rows.first().is_some_and(|first| check(&end, first).is_ok());
        let Some(last) = rows.last().filter(|_| follows) else { return Ok(None) };
        let next = Tail { seq: last.seq.unsigned_abs(), checksum: last.checksum.clone(), ..Tail::default() };
        let keys = &shared.keys;
        let holds = vec![Compare::created(keys.leader(), 0), Compare::modified(keys.tail(), revision)];
        let record = |row: &Row| Op::put(keys.record(u64::try_from(row.seq).unwrap_or(0)), row_text(row));
        let mut writes: Vec<Op> = rows.iter().map(record).collect();
        writes.push(Op::put(keys.tail(), tail_text(&next)));
        // Commands that the snapshot brought back were carried out long ago.
        writes.extend(seen.asked.iter().map(|asked| Op::delete(keys.ask(&asked.id))));
        let transaction = Txn::new(holds, writes);
        let answer = shared.remote.txn(transaction).await?;
        if !answer.succeeded {
            return Ok(None);
        }
        revision = answer.revision();
        end = next;
    }
    Ok(Some((first, own.seq)))
}

/// Where the cluster's journal ends; `None` where the key does not say it.
fn end_of(tail: Option<&KeyValue>) -> Option<Tail> {
    let Some(tail) = tail else { return Some(Tail::default()) };
    let checksum = std::str::from_utf8(&tail.value).ok()?.split_once(' ')?.1.to_owned();
    Some(Tail { seq: tail_seq(&tail.value)?, checksum, ..Tail::default() })
}

//! A cluster that was set back to an older copy, or emptied, gets back what it lost, from the newest copy of the members.
//!
//! The journal is a chain: where the cluster's last record is in a copy too, the rest of that copy follows from it. A
//! leader writes to the cluster, then to its own copy, and acts only after both: so the newest of *all* copies has all
//! that anybody acted on, and its epochs are granted once.

use super::MemberCard;
use super::cluster::Shared;
use super::journal::{BATCH, fitting};
use super::look::Look;
use super::remote::Unreachable;
use super::roll::{row_text, tail_seq, tail_text};
use super::wire::{Compare, KeyValue, Op, Txn};
use crate::state::SqliteJournal;
use crate::state::chain::{Row, Tail, check};
use kernel::model::VantageId;

/// Puts back what is missing behind the cluster's last record, and says which records that were. `None`: nothing is
/// missing, it cannot be proved to belong there, or another member has more of it. `leaderless`: for how long the store has
/// answered, without a leader.
///
/// # Errors
/// [`Unreachable`]; a part may have been put back then, and the rest is by the next try.
pub async fn put_back(
    shared: &Shared,
    copy: &SqliteJournal,
    seen: &Look,
    leaderless: std::time::Duration,
) -> Result<Option<(u64, u64)>, Unreachable> {
    let (own, Some(mut end)) = (copy.tail(), end_of(seen.tail.as_ref())) else { return Ok(None) };
    if end.seq >= own.seq || !is_newest(own.seq, &shared.me.name, &shared.members, &seen.members) {
        return Ok(None);
    }
    // A snapshot brings back the cards of its time, also that of a member that is away and has more now. A card with more
    // records than the store is none of them; the others end with their leases.
    if leaderless < shared.ttl * 3 && seen.members.iter().any(|card| card.records <= end.seq) {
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

/// Has every member said how much it has, and none more than this one? Of several that have as much, the first by name.
fn is_newest(own: u64, me: &VantageId, members: &[VantageId], there: &[MemberCard]) -> bool {
    let all_said = members.iter().all(|member| there.iter().any(|card| card.name == *member));
    let comes_first = |card: &MemberCard| card.records > own || (card.records == own && card.name < *me);
    all_said && !there.iter().any(comes_first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernel::model::WallTime;

    #[test]
    fn only_the_newest_of_all_copies_is_put_back() {
        let card = |name: &str, records| MemberCard {
            apart: false,
            name: name.into(),
            domain: name.into(),
            version: String::new(),
            schema: 1,
            since: WallTime::default(),
            records,
            decides: std::collections::BTreeMap::new(),
        };
        let members = ["a", "b", "c"].map(VantageId::from);
        let newest = |me: &str, own, there: &[MemberCard]| is_newest(own, &me.into(), &members, there);
        let all = [card("a", 7), card("b", 9), card("c", 9)];
        assert!(newest("b", 9, &all), "the first of those that have most");
        assert!(!newest("c", 9, &all) && !newest("a", 7, &all));
        assert!(!newest("b", 9, &all[..2]), "c may have more");
    }
}

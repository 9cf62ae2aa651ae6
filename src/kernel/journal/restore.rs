//! A store that was restored from a snapshot: how that is seen, and whose copy of the journal goes back into it.
//!
//! The copies of the members that run cannot show every restore: a leader may act on records that only it and the store
//! have, and both may be lost. etcd shows it itself. Each revision takes an entry of its Raft log, and a restore keeps the
//! revisions but begins a new log.

use std::collections::BTreeMap;
use std::time::Duration;

use super::campaign::{Unproven, silent};
use crate::model::VantageId;

/// How far a store has counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Its writes.
    pub revision: u64,
    /// The entries of its log.
    pub index: u64,
}

/// The index of a mark that no log reaches: a restore that was seen once stays known, however long the new log gets.
pub const RESTORED: u64 = u64::MAX;

/// `mark` was written into the store: at that revision, and after the log had reached that index. Is the log too short
/// for it `now`? A server that has not yet applied the mark proves nothing.
pub fn is_restored(mark: Position, now: Position) -> bool {
    let since = now.revision.checked_sub(mark.revision);
    mark.index == RESTORED || since.is_some_and(|since| now.index <= mark.index.saturating_add(since))
}

/// What the cards in a store without a leader say of the members' copies.
#[derive(Clone, Copy, Debug)]
pub struct Copies<'a> {
    /// Who there is, by the configuration.
    pub members: &'a [VantageId],
    /// How many records each has that has said so.
    pub said: &'a BTreeMap<VantageId, u64>,
    /// For how long the store has answered without a leader.
    pub leaderless: Duration,
    /// Of a lease.
    pub ttl: Duration,
}

impl Copies<'_> {
    /// A snapshot brings back the cards of its time, also that of a member that is away and has more now. They end with
    /// their leases.
    fn are_fresh(&self) -> bool {
        self.leaderless >= self.ttl * 3
    }

    /// Does this member put its `own` records behind the store's `end`? The first by name of those that have most does.
    pub fn puts_back(&self, me: &VantageId, own: u64, end: u64) -> bool {
        let comes_first = |(name, records): (&VantageId, &u64)| *records > own || (*records == own && name < me);
        // A card with more records than the store is not from its snapshot.
        let are_fresh = self.are_fresh() || self.said.values().all(|records| *records > end);
        own > end && are_fresh && silent(self.members, self.said).is_empty() && !self.said.iter().any(comes_first)
    }

    /// Has every member said how much it has, since the restore?
    ///
    /// # Errors
    /// [`Unproven::Restored`].
    pub fn are_all_known(&self) -> Result<(), Unproven> {
        let silent = silent(self.members, self.said);
        if silent.is_empty() && self.are_fresh() { Ok(()) } else { Err(Unproven::Restored { silent }) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(10);

    fn with<T>(said: &[(&str, u64)], leaderless: Duration, ask: impl FnOnce(Copies<'_>) -> T) -> T {
        let said = said.iter().map(|(name, records)| ((*name).into(), *records)).collect();
        ask(Copies { members: &["a", "b", "c"].map(VantageId::from), said: &said, leaderless, ttl: TTL })
    }

    #[test]
    fn a_log_that_is_too_short_for_its_revisions_is_a_new_one() {
        let at = |revision, index| Position { revision, index };
        let mark = at(10, 50);
        assert!(!is_restored(mark, at(10, 51)) && !is_restored(mark, at(110, 151)), "one entry for each revision");
        assert!(is_restored(mark, at(10, 50)) && is_restored(mark, at(110, 150)));
        assert!(!is_restored(mark, at(9, 3)), "a server that lags");
        assert!(is_restored(at(10, RESTORED), at(9, 1_000_000)));
    }

    #[test]
    fn only_the_newest_of_all_copies_is_put_back() {
        let all = [("a", 7), ("b", 9), ("c", 9)];
        let puts = |said, me: &str, own, end| with(said, TTL, |copies| copies.puts_back(&me.into(), own, end));
        assert!(puts(&all, "b", 9, 3), "the first of those that have most");
        assert!(!puts(&all, "c", 9, 3) && !puts(&all, "a", 7, 3));
        assert!(!puts(&all[..2], "b", 9, 3), "c may have more");
        assert!(!puts(&all, "b", 9, 7), "the card of a may be the snapshot's");
        assert!(with(&all, TTL * 3, |copies| copies.puts_back(&"b".into(), 9, 7)));
        assert!(!with(&all, TTL * 3, |copies| copies.puts_back(&"b".into(), 9, 9)), "nothing is missing");
    }

    #[test]
    fn after_a_restore_every_member_is_waited_for_and_named() {
        let all = [("a", 7), ("b", 7), ("c", 7)];
        let known = |said, leaderless| with(said, leaderless, |copies| copies.are_all_known());
        assert_eq!(known(&all, TTL * 3), Ok(()));
        assert!(known(&all, TTL).unwrap_err().to_string().contains("three times `etcd.ttl`"));
        assert!(known(&all[1..], TTL * 3).unwrap_err().to_string().contains("may lack what a did"));
    }
}

//! Detects that the store was restored from a snapshot, and chooses the member whose copy of the journal is written
//! back.
//!
//! The copies of the running members cannot reveal every restore: a leader may act on records that only it and the
//! store have, and both may be lost. etcd itself reveals it. Each revision takes one Raft log entry, and a restore
//! keeps the revisions but starts a new log.

use std::collections::BTreeMap;
use std::time::Duration;

use super::campaign::{UnverifiedJournal, unreported_members};
use crate::model::VantageId;

/// The counters of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The number of writes.
    pub revision: u64,
    /// The number of Raft log entries.
    pub index: u64,
}

/// A marker index that no log reaches. It keeps a detected restore known, however long the new log grows.
pub const RESTORED: u64 = u64::MAX;

/// True if the log at `now` is too short for `mark`, which was written to the store at its revision and after the log
/// had reached its index. A server that has not yet applied the mark proves nothing.
pub fn is_restored(mark: Position, now: Position) -> bool {
    let revisions_since = now.revision.checked_sub(mark.revision);
    mark.index == RESTORED
        || revisions_since.is_some_and(|revisions_since| now.index <= mark.index.saturating_add(revisions_since))
}

/// The sizes of the members' journal copies, as registered in a store that has no leader.
#[derive(Clone, Copy, Debug)]
pub struct Copies<'a> {
    /// The configured members.
    pub members: &'a [VantageId],
    /// The record count of each member that has reported one.
    pub said: &'a BTreeMap<VantageId, u64>,
    /// The time for which the store has been reachable without a leader.
    pub leaderless: Duration,
    /// The lease TTL.
    pub ttl: Duration,
}

impl Copies<'_> {
    /// True once stale registrations have expired with their leases. A snapshot restores the registrations of its time,
    /// including that of an absent member that now has more records.
    fn are_fresh(&self) -> bool {
        self.leaderless >= self.ttl * 3
    }

    /// True if this member should append its `local_records` after the store's `end`. The writer is the first by name
    /// of the members with the most records.
    pub fn should_write_back(&self, local_id: &VantageId, local_records: u64, end: u64) -> bool {
        let comes_first = |(name, records): (&VantageId, &u64)| {
            *records > local_records || (*records == local_records && name < local_id)
        };
        local_records > end
            && self.are_fresh()
            && unreported_members(self.members, self.said).is_empty()
            && !self.said.iter().any(comes_first)
    }

    /// Checks that every member has reported its record count since the restore.
    ///
    /// # Errors
    /// Returns [`UnverifiedJournal::Restored`] if not.
    pub fn check_all_reported(&self) -> Result<(), UnverifiedJournal> {
        let silent = unreported_members(self.members, self.said);
        if silent.is_empty() && self.are_fresh() { Ok(()) } else { Err(UnverifiedJournal::Restored { silent }) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(10);

    fn with_copies<T>(reported: &[(&str, u64)], leaderless: Duration, query: impl FnOnce(Copies<'_>) -> T) -> T {
        let reported = reported.iter().map(|(name, records)| ((*name).into(), *records)).collect();
        query(Copies { members: &["a", "b", "c"].map(VantageId::from), said: &reported, leaderless, ttl: TTL })
    }

    #[test]
    fn log_shorter_than_revisions_means_restore() {
        let at = |revision, index| Position { revision, index };
        let mark = at(10, 50);
        assert!(!is_restored(mark, at(10, 51)) && !is_restored(mark, at(110, 151)), "one entry for each revision");
        assert!(is_restored(mark, at(10, 50)) && is_restored(mark, at(110, 150)));
        assert!(!is_restored(mark, at(9, 3)), "a server that lags");
        assert!(is_restored(at(10, RESTORED), at(9, 1_000_000)));
    }

    #[test]
    fn only_newest_copy_is_written_back() {
        let counts = [("a", 7), ("b", 9), ("c", 9)];
        let writes_back = |reported, local_id: &str, local_records, end| {
            with_copies(reported, TTL * 3, |copies| copies.should_write_back(&local_id.into(), local_records, end))
        };
        assert!(writes_back(&counts, "b", 9, 3), "the first of those that have most");
        assert!(!writes_back(&counts, "c", 9, 3) && !writes_back(&counts, "a", 7, 3));
        assert!(!writes_back(&counts[..2], "b", 9, 3), "c may have more");
        assert!(!writes_back(&counts, "b", 9, 9), "nothing is missing");
        // A snapshot from the middle of an earlier repair has registrations with more records than itself.
        assert!(!with_copies(&counts, TTL, |copies| copies.should_write_back(&"b".into(), 9, 3)));
    }

    #[test]
    fn restore_waits_for_every_member_and_names_missing_ones() {
        let counts = [("a", 7), ("b", 7), ("c", 7)];
        let check = |reported, leaderless| with_copies(reported, leaderless, |copies| copies.check_all_reported());
        assert_eq!(check(&counts, TTL * 3), Ok(()));
        assert!(check(&counts, TTL).unwrap_err().to_string().contains("three times `etcd.ttl`"));
        assert!(check(&counts[1..], TTL * 3).unwrap_err().to_string().contains("may lack what a did"));
    }
}

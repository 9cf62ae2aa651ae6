//! Decides which member takes a free lease: long-running members go before members that have just started.
//!
//! A member that started during an outage never observed the primary, so it overestimates the data loss. If it leads, a
//! failover waits for an operator although another member could have executed it.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::model::VantageId;

/// True if a member may campaign now for a lease with the given `ttl`. `up_for` is its uptime, and `free_for` is how
/// long it has known the lease to be free.
///
/// A leader that crashed and restarted has been up for less than `ttl` when its old lease expires. It gives the other
/// members a head start of a quarter of `ttl`.
pub fn may_campaign(ttl: Duration, up_for: Duration, free_for: Duration) -> bool {
    up_for >= ttl * 2 || free_for >= ttl / 4
}

/// The reason that the cluster's journal may not be the one that the members wrote. No member leads on such a journal,
/// because it could grant an epoch twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnverifiedJournal {
    /// A member has more records than the cluster: the journal was rolled back.
    SetBack {
        /// The member with the longer copy.
        member: VantageId,
        /// The number of records in that member's copy.
        records: u64,
        /// The number of records in the cluster.
        end: u64,
    },
    /// The journal is empty, and some members have not reported whether they have a copy. It may be new or wiped.
    Empty {
        /// The members that have not reported.
        silent: Vec<VantageId>,
    },
    /// The journal was restored from a snapshot, and not all members have since reported whether they have more
    /// records.
    Restored {
        /// The members that have not registered in the restored cluster.
        silent: Vec<VantageId>,
    },
}

impl fmt::Display for UnverifiedJournal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SetBack { member, records, end } => write!(
                f,
                "the journal in the cluster has {end} records, and {member} has a copy of {records}: was the cluster set back to an older copy, or recreated? There is no leader until this is repaired. The newest copy is put back once all of [members] run. If it is not, restore etcd from a newer backup. Do not delete the copies"
            ),
            Self::Restored { silent } if silent.is_empty() => f.write_str(
                "etcd was restored from a snapshot. Keep all of [members] running: one of them takes the lead after three times `etcd.ttl`",
            ),
            Self::Restored { silent } => {
                let silent = silent.iter().map(VantageId::as_str).collect::<Vec<_>>().join(", ");
                write!(
                    f,
                    "etcd was restored from a snapshot, and may lack what {silent} did. There is a leader once all of [members] run: start {silent}. If that is impossible, check by hand what was failed over, then remove it from [members] and restart"
                )
            }
            Self::Empty { silent } => {
                let silent: Vec<&str> = silent.iter().map(VantageId::as_str).collect();
                write!(
                    f,
                    "the journal in the cluster is empty: new, or wiped? There is no leader until each member has confirmed that it has no copy either; no response yet from: {}. Start the missing members, or remove them from [members] and restart",
                    silent.join(", ")
                )
            }
        }
    }
}

/// Checks that it is safe to lead on the cluster's journal, which ends at record `end`. `members` are the configured
/// members, and `copies` holds the record count of each member that has reported one.
///
/// # Errors
/// Returns [`UnverifiedJournal`] if the journal may be incomplete.
pub fn verify_journal(
    end: u64,
    members: &[VantageId],
    copies: &BTreeMap<VantageId, u64>,
) -> Result<(), UnverifiedJournal> {
    let longest = copies.iter().max_by_key(|(_, records)| **records);
    if let Some((member, records)) = longest.filter(|(_, records)| **records > end) {
        return Err(UnverifiedJournal::SetBack { member: member.clone(), records: *records, end });
    }
    let silent = unreported_members(members, copies);
    if end == 0 && !silent.is_empty() { Err(UnverifiedJournal::Empty { silent }) } else { Ok(()) }
}

/// Returns the members that have not reported their record count.
pub(crate) fn unreported_members(members: &[VantageId], copies: &BTreeMap<VantageId, u64>) -> Vec<VantageId> {
    members.iter().filter(|member| !copies.contains_key(member)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_journal_is_accepted_once_all_members_report_empty_copies() {
        let members: Vec<VantageId> = ["a", "b"].map(VantageId::from).to_vec();
        let copies = |counts: &[(&str, u64)]| counts.iter().map(|(name, records)| ((*name).into(), *records)).collect();
        assert_eq!(verify_journal(0, &members, &copies(&[("a", 0), ("b", 0)])), Ok(()));
        let silent = UnverifiedJournal::Empty { silent: vec!["b".into()] };
        assert_eq!(verify_journal(0, &members, &copies(&[("a", 0)])), Err(silent));
        let rolled_back = |records, end| UnverifiedJournal::SetBack { member: "b".into(), records, end };
        assert_eq!(verify_journal(0, &members, &copies(&[("a", 0), ("b", 3)])), Err(rolled_back(3, 0)));
        // Once the journal is verified, a member may be absent.
        assert_eq!(verify_journal(3, &members, &copies(&[("a", 0)])), Ok(()));
        assert_eq!(verify_journal(3, &members, &copies(&[("a", 3), ("b", 4)])), Err(rolled_back(4, 3)));
    }

    #[test]
    fn new_member_campaigns_after_established_members() {
        let (seconds, ttl) = (Duration::from_secs, Duration::from_secs(8));
        assert!(may_campaign(ttl, seconds(16), Duration::ZERO));
        assert!(!may_campaign(ttl, seconds(15), Duration::from_millis(1_999)));
        assert!(may_campaign(ttl, Duration::ZERO, seconds(2)), "where nobody else comes it must not wait for ever");
    }

    #[test]
    fn unverified_journal_error_gives_details() {
        let rolled_back = UnverifiedJournal::SetBack { member: "b".into(), records: 7, end: 3 }.to_string();
        assert!(rolled_back.contains("has 3 records, and b has a copy of 7"), "{rolled_back}");
        let empty = UnverifiedJournal::Empty { silent: vec!["b".into(), "c".into()] }.to_string();
        assert!(empty.contains("no response yet from: b, c."), "{empty}");
    }
}

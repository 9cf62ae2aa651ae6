//! Peer state exchanged without the store: which member leads without the cluster, and which clocks are skewed.
//!
//! A member that leads without the cluster is *standalone*. While it is reachable, no other member leads. If it becomes
//! unreachable before the cluster has its records, the next leader starts paused, so that an operator establishes what
//! happened.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{JournalEntry, JournalRecord, MonoTime, Now, VantageId, WallTime};
use crate::wording::cluster::{BetterMember, ClockSkew};

/// The actor recorded for the pause when a standalone member's actions are unknown.
pub const PAUSED_BY: &str = "the cluster (a member led without it)";
/// Clocks that differ by more than this many milliseconds disagree. It is well above the time that a response may take.
const MAX_CLOCK_SKEW_MS: u64 = 5_000;
/// An unreachable member's last clock reading stays valid for this long, which covers the election of its successor.
const CLOCK_READING_TTL: Duration = Duration::from_secs(600);

/// The status that a member reports to its peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerStatus {
    /// The member's wall clock.
    pub wall: WallTime,
    /// The number of the cluster's journal records in its local copy.
    pub records: u64,
    /// True if it can use the store, so it leads or could lead.
    pub can_lead: bool,
    /// True if it has records that the cluster lacks.
    pub apart: bool,
    /// The standalone members whose records it still waits for.
    pub awaited: BTreeSet<VantageId>,
}

#[derive(Clone, Debug, Default)]
struct Peer {
    /// The time at which the newest completed poll was sent.
    polled_at: Option<MonoTime>,
    status: Option<PeerStatus>,
    clock: Option<(MonoTime, WallTime)>,
}

/// One member's view of the other members.
#[derive(Clone, Debug)]
pub struct Peers {
    local_id: VantageId,
    others: BTreeMap<VantageId, Peer>,
    /// The members that were standalone. Once one has rejoined, the value is the record up to which the journal holds
    /// its actions.
    awaited: BTreeMap<VantageId, Option<u64>>,
}

impl Peers {
    /// Creates the view. `awaited` is the last value of [`Self::awaited`] before a restart.
    pub fn new(local_id: VantageId, members: &[VantageId], awaited: BTreeSet<VantageId>) -> Self {
        let others =
            members.iter().filter(|name| **name != local_id).map(|name| (name.clone(), Peer::default())).collect();
        Self { local_id, others, awaited: awaited.into_iter().map(|name| (name, None)).collect() }
    }

    /// Records the response to a poll sent at `sent_at`, or `None` if there was no response.
    pub fn record_response(
        &mut self,
        name: &VantageId,
        (sent_at, now): (MonoTime, MonoTime),
        status: Option<PeerStatus>,
    ) {
        let peer = self.others.entry(name.clone()).or_default();
        if let Some(status) = &status {
            peer.clock = Some((now.minus(now.since(sent_at) / 2), status.wall));
            if status.apart {
                self.awaited.insert(name.clone(), None);
            } else if let Some(last_record) = self.awaited.get_mut(name) {
                last_record.get_or_insert(status.records);
            }
        }
        (peer.polled_at, peer.status) = (Some(sent_at), status);
    }

    /// Drops the peers that were removed from the configuration, so that nothing waits for their responses.
    pub fn retain(&mut self, keep: impl Fn(&VantageId) -> bool) {
        self.others.retain(|name, _| keep(name));
    }

    /// Records that the local copy now has `records` records, of which `new` were just added.
    #[doc(hidden)]
    pub fn on_replicated(&mut self, records: u64, new: &[JournalRecord]) {
        let was_paused =
            new.iter().any(|record| matches!(record.entry, JournalEntry::Paused { after_standalone: true, .. }));
        self.awaited
            .retain(|_, last_record| !was_paused && last_record.is_none_or(|last_record| records < last_record));
    }

    /// Returns the members whose records this member waits for. The caller must persist the set across restarts.
    pub fn awaited(&self) -> BTreeSet<VantageId> {
        self.awaited.keys().cloned().collect()
    }

    /// Returns the other configured members.
    #[doc(hidden)]
    pub fn names(&self) -> impl Iterator<Item = &VantageId> {
        self.others.keys()
    }

    /// Returns the peers that responded to the last poll.
    pub fn responding(&self) -> impl Iterator<Item = (&VantageId, &PeerStatus)> {
        self.others.iter().filter_map(|(name, peer)| Some((name, peer.status.as_ref()?)))
    }

    /// True if every peer has been polled since `since`.
    pub fn all_polled_since(&self, since: MonoTime) -> bool {
        self.others.values().all(|peer| peer.polled_at.is_some_and(|sent_at| sent_at >= since))
    }

    /// Returns another member that is currently standalone.
    pub fn standalone_peer(&self) -> Option<&VantageId> {
        self.responding().find(|(_, status)| status.apart).map(|(name, _)| name)
    }

    /// True if every responding peer knows that this member is standalone.
    pub fn all_aware(&self) -> bool {
        self.responding().all(|(_, status)| status.awaited.contains(&self.local_id))
    }

    /// Returns the peers that have not confirmed that this member is standalone.
    pub fn unaware(&self) -> impl Iterator<Item = &VantageId> {
        let unaware = self
            .others
            .iter()
            .filter(|(_, peer)| peer.status.as_ref().is_none_or(|status| !status.awaited.contains(&self.local_id)));
        unaware.map(|(name, _)| name)
    }

    /// Returns the members whose actions may be missing from the journal. If there are any, a new leader pauses first.
    pub fn unaccounted(&self) -> BTreeSet<VantageId> {
        let reported = self.responding().flat_map(|(_, status)| &status.awaited);
        let silent =
            reported.filter(|name| **name != self.local_id && self.responding().all(|(other, _)| other != *name));
        self.awaited.keys().chain(silent).cloned().collect()
    }

    /// Returns the reason that this member must not lead standalone. Of two members that are already standalone, the
    /// first by name may.
    pub fn objection(&self, records: u64, is_standalone: bool) -> Option<String> {
        if let Some(name) = self.standalone_peer().filter(|name| !is_standalone || **name < self.local_id) {
            return Some(BetterMember::LeadsAlready(name).to_string());
        }
        if is_standalone {
            return None;
        }
        if let Some((name, _)) = self.responding().find(|(_, status)| status.can_lead) {
            return Some(BetterMember::CanUseStore(name).to_string());
        }
        let (name, newest) = self.responding().max_by_key(|(_, status)| status.records)?;
        (newest.records > records).then(|| BetterMember::HasNewerJournal(name).to_string())
    }

    /// Returns each clock's offset from this member's, in milliseconds; positive means ahead.
    fn clock_offsets(&self, now: Now) -> BTreeMap<&VantageId, i64> {
        let others = self.others.iter().filter_map(|(name, peer)| {
            let (at, wall) = peer.clock.filter(|(at, _)| now.mono.since(*at) < CLOCK_READING_TTL)?;
            Some((name, wall.0.saturating_sub(now.wall_of(at).0)))
        });
        others.chain([(&self.local_id, 0)]).collect()
    }

    /// Describes a member's clock skew relative to a majority of clocks that agree.
    pub fn clock_skew(&self, name: &VantageId, now: Now) -> Option<String> {
        let clocks = self.clock_offsets(now);
        let offset = *clocks.get(name)?;
        let distant = || clocks.values().copied().filter(|other| other.abs_diff(offset) > MAX_CLOCK_SKEW_MS);
        let count_agreeing =
            |candidate: i64| distant().filter(|other| other.abs_diff(candidate) <= MAX_CLOCK_SKEW_MS).count();
        let majority_offset = distant().find(|candidate| 2 * count_agreeing(*candidate) > self.others.len() + 1)?;
        Some(ClockSkew { member: name, ahead_ms: offset.saturating_sub(majority_offset), reference: None }.to_string())
    }

    /// Returns the reason that this member leaves leadership to another. A leader with a skewed clock is better than
    /// none.
    pub fn yield_reason(&self, now: Now) -> Option<String> {
        let has_better_candidate =
            self.responding().any(|(name, status)| status.can_lead && self.clock_skew(name, now).is_none());
        if has_better_candidate { self.clock_skew(&self.local_id, now) } else { None }
    }

    /// Returns the clock warnings for operators, by member. Without a majority, a warning can only state that clocks
    /// differ.
    pub fn clock_warnings(&self, now: Now) -> BTreeMap<VantageId, String> {
        let clocks = self.clock_offsets(now);
        let skewed: BTreeMap<_, _> =
            clocks.keys().filter_map(|name| Some(((*name).clone(), self.clock_skew(name, now)?))).collect();
        if !skewed.is_empty() {
            return skewed;
        }
        let distant = clocks.into_iter().filter(|(_, ahead)| ahead.unsigned_abs() > MAX_CLOCK_SKEW_MS);
        distant
            .map(|(member, ahead_ms)| {
                (member.clone(), ClockSkew { member, ahead_ms, reference: Some(&self.local_id) }.to_string())
            })
            .collect()
    }
}

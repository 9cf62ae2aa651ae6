//! What members know of each other without the store: who leads without the cluster, and whose clock is wrong.
//!
//! A member that leads without the cluster is *apart*. While it is heard, nobody else leads. If it falls silent before the
//! cluster has its records, the next leader begins paused: what may have happened is asked, not assumed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::said::span;
use crate::model::{Entry, MonoTime, Now, Record, VantageId, WallTime};

/// Who pauses, in the journal, where it is not known what a member did without the cluster.
pub const PAUSED_BY: &str = "the cluster (a member led without it)";
/// Clocks that differ by more milliseconds disagree. Well above the time that an answer may take.
const CLOCKS_AGREE: u64 = 5_000;
/// The clock of a silent member counts for so long: its successor is chosen in that time.
const CLOCK_COUNTS: Duration = Duration::from_secs(600);

/// What a member says of itself to the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// Its wall clock.
    pub wall: WallTime,
    /// So many records of the cluster's journal are in its copy.
    pub records: u64,
    /// It can use the store: it leads, or could.
    pub can_lead: bool,
    /// It has records that the cluster has not.
    pub apart: bool,
    /// Whom it has heard to be apart, and still waits for.
    pub awaited: BTreeSet<VantageId>,
}

#[derive(Clone, Debug, Default)]
struct Peer {
    /// When the newest question that has come to an end was sent.
    asked: Option<MonoTime>,
    standing: Option<Standing>,
    clock: Option<(MonoTime, WallTime)>,
}

/// The other members, as one of them has heard them.
#[derive(Clone, Debug)]
pub struct Peers {
    own: VantageId,
    others: BTreeMap<VantageId, Peer>,
    /// Who was apart; once it is back, the record up to which the journal holds what it did.
    awaited: BTreeMap<VantageId, Option<u64>>,
}

impl Peers {
    /// `awaited`: what [`Self::awaited`] last said, before a restart.
    pub fn new(own: VantageId, members: &[VantageId], awaited: BTreeSet<VantageId>) -> Self {
        let others = members.iter().filter(|name| **name != own).map(|name| (name.clone(), Peer::default())).collect();
        Self { own, others, awaited: awaited.into_iter().map(|name| (name, None)).collect() }
    }

    /// Takes the answer to a question that was sent at `asked`, or that there was none.
    pub fn heard(&mut self, name: &VantageId, (asked, now): (MonoTime, MonoTime), standing: Option<Standing>) {
        let peer = self.others.entry(name.clone()).or_default();
        if let Some(standing) = &standing {
            peer.clock = Some((now.minus(now.since(asked) / 2), standing.wall));
            if standing.apart {
                self.awaited.insert(name.clone(), None);
            } else if let Some(until) = self.awaited.get_mut(name) {
                until.get_or_insert(standing.records);
            }
        }
        (peer.asked, peer.standing) = (Some(asked), standing);
    }

    /// The others were taken out of the configuration: nobody waits for their answers.
    pub fn only(&mut self, is_asked: impl Fn(&VantageId) -> bool) {
        self.others.retain(|name, _| is_asked(name));
    }

    /// This member's copy has so many records now, of which these are new.
    pub fn copied(&mut self, records: u64, new: &[Record]) {
        let is_asked = new.iter().any(|record| matches!(&record.entry, Entry::Paused { by } if by == PAUSED_BY));
        self.awaited.retain(|_, until| !is_asked && until.is_none_or(|until| records < until));
    }

    /// Whose records this member waits for. It has to outlive a restart.
    pub fn awaited(&self) -> BTreeSet<VantageId> {
        self.awaited.keys().cloned().collect()
    }

    /// Those that answered the last question.
    pub fn answering(&self) -> impl Iterator<Item = (&VantageId, &Standing)> {
        self.others.iter().filter_map(|(name, peer)| Some((name, peer.standing.as_ref()?)))
    }

    /// Was each asked since then?
    pub fn are_asked_since(&self, since: MonoTime) -> bool {
        self.others.values().all(|peer| peer.asked.is_some_and(|asked| asked >= since))
    }

    /// Another member that is apart now.
    pub fn apart(&self) -> Option<&VantageId> {
        self.answering().find(|(_, standing)| standing.apart).map(|(name, _)| name)
    }

    /// Does each that answers know that this member is apart?
    pub fn all_know(&self) -> bool {
        self.answering().all(|(_, standing)| standing.awaited.contains(&self.own))
    }

    /// Those that have not said that they know it.
    pub fn unaware(&self) -> impl Iterator<Item = &VantageId> {
        let unaware = self
            .others
            .iter()
            .filter(|(_, peer)| peer.standing.as_ref().is_none_or(|standing| !standing.awaited.contains(&self.own)));
        unaware.map(|(name, _)| name)
    }

    /// Who may have done what the journal does not say. Whoever takes the lead then pauses first.
    pub fn unaccounted(&self) -> BTreeSet<VantageId> {
        let told = self.answering().flat_map(|(_, standing)| &standing.awaited);
        let silent = told.filter(|name| **name != self.own && self.answering().all(|(other, _)| other != *name));
        self.awaited.keys().chain(silent).cloned().collect()
    }

    /// Why this member must not lead without the cluster. Of two that are apart already, the first by name may.
    pub fn objection(&self, records: u64, is_apart: bool) -> Option<String> {
        if let Some(name) = self.apart().filter(|name| !is_apart || **name < self.own) {
            return Some(format!("{name} leads without the cluster already: give the command there"));
        }
        if is_apart {
            return None;
        }
        if let Some((name, _)) = self.answering().find(|(_, standing)| standing.can_lead) {
            return Some(format!("{name} can still use etcd: give the command there"));
        }
        let (name, newest) = self.answering().max_by_key(|(_, standing)| standing.records)?;
        (newest.records > records).then(|| format!("{name} has a newer copy of the journal: give the command there"))
    }

    /// How many milliseconds each clock is ahead of this member's.
    fn clocks(&self, now: Now) -> BTreeMap<&VantageId, i64> {
        let others = self.others.iter().filter_map(|(name, peer)| {
            let (at, wall) = peer.clock.filter(|(at, _)| now.mono.since(*at) < CLOCK_COUNTS)?;
            Some((name, wall.0.saturating_sub(now.wall_of(at).0)))
        });
        others.chain([(&self.own, 0)]).collect()
    }

    /// How a member's clock differs from those of a majority that agrees.
    pub fn wrong_clock(&self, name: &VantageId, now: Now) -> Option<String> {
        let clocks = self.clocks(now);
        let its = *clocks.get(name)?;
        let far = || clocks.values().copied().filter(|other| other.abs_diff(its) > CLOCKS_AGREE);
        let agree = |one: i64| far().filter(|other| other.abs_diff(one) <= CLOCKS_AGREE).count();
        let right = far().find(|one| 2 * agree(*one) > self.others.len() + 1)?;
        Some(differs(name, its.saturating_sub(right), "those of the other members"))
    }

    /// Why this member leaves the lead to another. A leader with a wrong clock is better than none.
    pub fn yields(&self, now: Now) -> Option<String> {
        let is_needless =
            self.answering().any(|(name, standing)| standing.can_lead && self.wrong_clock(name, now).is_none());
        self.wrong_clock(&self.own, now).filter(|_| is_needless)
    }

    /// What people are told about the clocks, by member. Without a majority it is only known that they differ.
    pub fn clock_warnings(&self, now: Now) -> BTreeMap<VantageId, String> {
        let clocks = self.clocks(now);
        let wrong: BTreeMap<_, _> =
            clocks.keys().filter_map(|name| Some(((*name).clone(), self.wrong_clock(name, now)?))).collect();
        if !wrong.is_empty() {
            return wrong;
        }
        let far = clocks.into_iter().filter(|(_, ahead)| ahead.unsigned_abs() > CLOCKS_AGREE);
        far.map(|(name, ahead)| (name.clone(), differs(name, ahead, &format!("that of {}", self.own)))).collect()
    }
}

fn differs(name: &VantageId, ahead: i64, from: &str) -> String {
    let by = span(Duration::from_secs((ahead.unsigned_abs() + 500) / 1000));
    format!("the clock of {name} is {by} {} {from}", if ahead > 0 { "ahead of" } else { "behind" })
}

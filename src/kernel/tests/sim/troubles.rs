//! A store that is restored, emptied or full, and clocks that were wrong from the start: the faults, what a member does about
//! them (a double of `state::etcd::keeper` around the real rules), and the person who does what the page says.

use std::collections::BTreeSet;
use std::time::Duration;

use failoverd_kernel::journal::campaign::proven;
use failoverd_kernel::journal::peers::{Peers, Standing};
use failoverd_kernel::journal::restore::Copies;
use failoverd_kernel::model::*;

use crate::mutation::Mutation;
use crate::rng::Rng;
use crate::setup::CHAOS;
use crate::sim::{Sim, What};
use crate::store::{Ask, Look, Store, TTL};
use crate::trace::Violation;

/// What a page about a full store tells people to do.
pub const REMEDY: &str = "make room";

#[derive(Clone, Debug)]
pub struct Troubles {
    /// How far each wall clock is set forward, in milliseconds.
    pub clocks: [i64; 3],
    /// The store is restored from any earlier snapshot then, or made anew.
    pub restores: Vec<u64>,
    /// At the first change the leader dies, and the store is restored to what the others have read.
    pub loses_a_run: bool,
    /// It takes no writes from then on, until somebody makes room.
    pub fills: Option<u64>,
}

impl Troubles {
    pub fn draw(rng: &mut Rng) -> Self {
        let at = |rng: &mut Rng| rng.between(5_000, CHAOS - 10_000);
        Self {
            clocks: [(); 3].map(|()| *rng.pick(&[0, 0, 0, 0, 3_600_000, -3_600_000])),
            restores: (0..rng.below(3)).map(|_| at(rng)).collect(),
            loses_a_run: rng.chance(500),
            fills: rng.chance(400).then(|| at(rng)),
        }
    }
}

impl Sim {
    /// How many records a member has in its own copy, which outlives it.
    pub fn copy_of(&self, node: usize) -> u64 {
        self.nodes[node].check.shadow.seq
    }

    pub fn restore_any(&mut self) {
        let snapshot = self.rng.below(self.snapshots.len() as u64 + 1) as usize;
        let snapshot = self.snapshots.get(snapshot).filter(|_| self.rng.chance(800)).cloned();
        self.trace.count(if snapshot.is_some() { "store restored" } else { "store made anew" });
        self.restore(snapshot);
    }

    /// A change has just left.
    pub fn may_lose_the_run(&mut self) {
        let Some(troubles) = self.case.troubles.as_mut().filter(|_| self.now < CHAOS) else { return };
        if !std::mem::take(&mut troubles.loses_a_run) {
            return;
        }
        let known = (0..3).filter(|node| *node != self.me).map(|node| self.copy_of(node)).max().unwrap_or(0);
        let Some(snapshot) = self.snapshots.iter().rfind(|snapshot| snapshot.end == known).cloned() else { return };
        self.nodes[self.me].full_until = self.now + self.rng.between(20_000, 60_000);
        self.crash("only a dead leader knows of a change");
        self.restore(Some(snapshot));
    }

    fn restore(&mut self, snapshot: Option<Store>) {
        self.restored = self.now + self.rng.between(200, 12_000);
        self.store = snapshot.unwrap_or_default().restored(self.restored);
        let (end, until) = (self.store.end, self.restored);
        self.trace.note(self.now, "restore", || format!("to record {end}, out of reach until {until}"));
        // Every connection breaks.
        self.nodes.iter_mut().filter_map(|node| node.shell.as_mut()).for_each(crate::member::Shell::forget_requests);
        // What is in no copy was not acted on.
        let kept = (0..3).map(|node| self.copy_of(node)).fold(end, u64::max);
        self.durable.truncate(kept as usize);
        self.ledger = failoverd_kernel::journal::ledger::Ledger::replay(&self.durable).expect("it replayed before");
        self.snapshots.retain(|snapshot| snapshot.end <= kept);
    }

    /// Somebody reads a page, and does what it says.
    pub fn follow_advice(&mut self, page: &str) {
        if page.contains(REMEDY) {
            let wait = self.rng.between(2_000, 20_000);
            self.after(wait, What::MakeRoom);
        }
    }

    /// A member that does not lead has caught up with a store in which nobody does. `Ok(true)`: it may be led on.
    pub fn is_whole(&mut self, look: &Look, leaderless: Duration) -> Result<bool, String> {
        let (own, members) = (self.copy_of(self.me), self.members());
        let copies = Copies { members: &members, said: &look.copies, leaderless, ttl: Duration::from_millis(TTL) };
        if copies.puts_back(&members[self.me], own, look.end) {
            self.trace.count("copy put back");
            self.ask(Ask::PutBack { after: look.end, end: own });
            return Ok(false);
        }
        if own > look.end {
            return Err("set back".to_owned());
        }
        proven(look.end, &members, &look.copies).map_err(|why| why.to_string())?;
        if !self.sees_restore(look) {
            return Ok(true);
        }
        copies.are_all_known().map_err(|why| why.to_string())?;
        self.trace.count("a restore lost nothing");
        self.ask(Ask::Vouch);
        Ok(false)
    }

    pub fn sees_restore(&self, look: &Look) -> bool {
        look.is_restored && self.mutation != Mutation::RestoreUnseen
    }

    fn members(&self) -> Vec<VantageId> {
        self.nodes.iter().map(|node| node.name.into()).collect()
    }

    /// Does this member leave the lead to one whose clock is right?
    pub fn yields(&mut self) -> bool {
        if self.case.troubles.is_none() {
            return false;
        }
        let (now, members) = (self.time(), self.members());
        let mut peers = Peers::new(members[self.me].clone(), &members, BTreeSet::new());
        for (place, node) in self.nodes.iter().enumerate().filter(|(place, _)| *place != self.me) {
            let standing = node.shell.as_ref().filter(|_| node.frozen_until.is_none()).map(|shell| Standing {
                wall: node.clock.now(self.now).wall,
                records: self.copy_of(place),
                can_lead: shell.can_lead(),
                apart: false,
                awaited: BTreeSet::new(),
            });
            peers.heard(&members[place], (now.mono, now.mono), standing);
        }
        let yields = peers.yields(now).is_some();
        if yields {
            self.trace.count("a wrong clock yields");
        }
        yields
    }

    /// The store has taken these behind its end. Where a copy goes on differently, a run may be carried out twice (S1).
    pub fn stored(&mut self, records: Vec<Record>) -> Result<(), Violation> {
        for record in records {
            match self.durable.get(record.seq as usize - 1) {
                None => self.becomes_durable(record)?,
                Some(known) if *known == record => {}
                Some(known) => {
                    return Err(Violation::new("S1", format!("{record:?} is written in the place of {known:?}")));
                }
            }
        }
        Ok(())
    }
}

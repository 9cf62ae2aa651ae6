//! Faults of a store that is restored, emptied or full, and clocks that are skewed from the start. Includes the
//! members' responses (a test double of the etcd elector around the real rules) and the operator who follows the page's
//! advice.

use std::collections::BTreeSet;
use std::time::Duration;

use failoverd_kernel::journal::cluster::campaign::verify_journal;
use failoverd_kernel::journal::cluster::peers::{PeerStatus, Peers};
use failoverd_kernel::journal::cluster::restore::Copies;
use failoverd_kernel::model::*;

use crate::mutation::Mutation;
use crate::setup::FAULTS_END_MS;
use crate::sim::{Sim, SimEvent};
use crate::store::{LEASE_TTL_MS, Operation, Snapshot, Store};
use crate::support::rng::Rng;
use crate::trace::Violation;

/// The advice in a page about a full store.
pub const REMEDY: &str = "make room";

#[derive(Clone, Debug)]
pub struct StoreFaults {
    /// The offset of each wall clock, in milliseconds. Positive is forward.
    pub clock_offsets: [i64; 3],
    /// The times at which the store is restored from a random earlier snapshot, or recreated empty.
    pub restores: Vec<u64>,
    /// True if the leader crashes at the first change and the store is restored to what the other members have read.
    pub loses_a_run: bool,
    /// The time from which the store rejects writes, until an operator frees space.
    pub full_at: Option<u64>,
}

impl StoreFaults {
    pub fn draw(rng: &mut Rng) -> Self {
        let draw_time = |rng: &mut Rng| rng.between(5_000, FAULTS_END_MS - 10_000);
        Self {
            clock_offsets: [(); 3].map(|()| *rng.pick(&[0, 0, 0, 0, 3_600_000, -3_600_000])),
            restores: (0..rng.below(3)).map(|_| draw_time(rng)).collect(),
            loses_a_run: rng.chance(500),
            full_at: rng.chance(400).then(|| draw_time(rng)),
        }
    }
}

impl Sim {
    /// Returns the number of records in a member's local copy, which survives a crash.
    pub fn local_record_count(&self, node: usize) -> u64 {
        self.nodes[node].checker.durable_ledger.seq
    }

    pub fn restore_random_snapshot(&mut self) {
        let snapshot = self.rng.below(self.snapshots.len() as u64 + 1) as usize;
        let snapshot = self.snapshots.get(snapshot).filter(|_| self.rng.chance(800)).cloned();
        self.trace.count(if snapshot.is_some() { "store restored" } else { "store made anew" });
        self.restore_store(snapshot);
    }

    /// Called just after a change is sent. Crashes the leader and restores the store if the case asks for that.
    pub fn maybe_lose_run(&mut self) {
        let Some(faults) = self.case.store_faults.as_mut().filter(|_| self.now < FAULTS_END_MS) else { return };
        if !std::mem::take(&mut faults.loses_a_run) {
            return;
        }
        let replicated =
            (0..3).filter(|node| *node != self.current).map(|node| self.local_record_count(node)).max().unwrap_or(0);
        let Some(snapshot) = self.snapshots.iter().rfind(|snapshot| snapshot.end == replicated).cloned() else {
            return;
        };
        self.nodes[self.current].full_until = self.now + self.rng.between(20_000, 60_000);
        self.crash("only a dead leader knows of a change");
        self.restore_store(Some(snapshot));
    }

    fn restore_store(&mut self, snapshot: Option<Store>) {
        self.restored_at = self.now + self.rng.between(200, 12_000);
        self.store = snapshot.unwrap_or_default().restored(self.restored_at);
        let (end, until) = (self.store.end, self.restored_at);
        self.trace.record(self.now, "restore", || format!("to record {end}, out of reach until {until}"));
        // Every connection breaks.
        self.nodes.iter_mut().filter_map(|node| node.shell.as_mut()).for_each(crate::member::Shell::forget_requests);
        // A record that is in no copy was never acted on.
        let retained = (0..3).map(|node| self.local_record_count(node)).fold(end, u64::max);
        self.durable.truncate(retained as usize);
        self.ledger =
            failoverd_kernel::journal::state::ledger::Ledger::from_records(&self.durable).expect("it replayed before");
        self.snapshots.retain(|snapshot| snapshot.end <= retained);
    }

    /// Simulates an operator who reads a page and follows its advice.
    pub fn follow_advice(&mut self, page: &str) {
        if page.contains(REMEDY) {
            let wait = self.rng.between(2_000, 20_000);
            self.schedule_after(wait, SimEvent::FreeStoreSpace);
        }
    }

    /// Checks the journal of a leaderless store that a follower has caught up with. Returns `Ok(true)` if it is
    /// complete, so that the member may campaign.
    pub fn check_journal_complete(&mut self, snapshot: &Snapshot, leaderless: Duration) -> Result<bool, String> {
        let (local_count, members) = (self.local_record_count(self.current), self.member_ids());
        let copies =
            Copies { members: &members, said: &snapshot.copies, leaderless, ttl: Duration::from_millis(LEASE_TTL_MS) };
        if copies.should_write_back(&members[self.current], local_count, snapshot.end) {
            self.trace.count("copy put back");
            self.send_request(Operation::RestoreRecords { after: snapshot.end, end: local_count });
            return Ok(false);
        }
        if local_count > snapshot.end {
            return Err("set back".to_owned());
        }
        verify_journal(snapshot.end, &members, &snapshot.copies).map_err(|reason| reason.to_string())?;
        if !self.detects_restore(snapshot) {
            return Ok(true);
        }
        copies.check_all_reported().map_err(|reason| reason.to_string())?;
        self.trace.count("a restore lost nothing");
        self.send_request(Operation::WriteMarker);
        Ok(false)
    }

    pub fn detects_restore(&self, snapshot: &Snapshot) -> bool {
        snapshot.is_restored && self.mutation != Mutation::RestoreUndetected
    }

    fn member_ids(&self) -> Vec<VantageId> {
        self.nodes.iter().map(|node| node.name.into()).collect()
    }

    /// Returns true if this member yields leadership to one with a correct clock.
    pub fn should_yield(&mut self) -> bool {
        if self.case.store_faults.is_none() {
            return false;
        }
        let (now, members) = (self.local_time(), self.member_ids());
        let mut peers = Peers::new(members[self.current].clone(), &members, BTreeSet::new());
        for (index, node) in self.nodes.iter().enumerate().filter(|(index, _)| *index != self.current) {
            let status = node.shell.as_ref().filter(|_| node.frozen_until.is_none()).map(|shell| PeerStatus {
                wall: node.clock.now(self.now).wall,
                records: self.local_record_count(index),
                can_lead: shell.can_lead(),
                apart: false,
                awaited: BTreeSet::new(),
            });
            peers.record_response(&members[index], (now.mono, now.mono), status);
        }
        let yields = peers.yield_reason(now).is_some();
        if yields {
            self.trace.count("a wrong clock yields");
        }
        yields
    }

    /// Commits records that the store has appended. If they conflict with a member's copy, a run could be executed
    /// twice (S1).
    pub fn commit_appended(&mut self, records: Vec<JournalRecord>) -> Result<(), Violation> {
        for record in records {
            match self.durable.get(record.seq as usize - 1) {
                None => self.commit_record(record)?,
                Some(existing) if *existing == record => {}
                Some(existing) => {
                    return Err(Violation::new("S1", format!("{record:?} is written in the place of {existing:?}")));
                }
            }
        }
        Ok(())
    }
}

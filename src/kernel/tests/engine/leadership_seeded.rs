//! Seeded tests of three members in one long outage, with crashes, clock skew, and a store that is lost, full or
//! restored. Operators follow the advice in the messages. No plan may run twice without an operator's authorization,
//! and no epoch may be granted twice.
//!
//! The engines, `Peers`, journal adoption and the store completeness check are real. The store and the daemon shell are
//! test doubles that advance once a second. Two members may be down at once, and each may be partitioned from the
//! store. The simulator (`../sim`) covers lost and late messages.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::commands::failover;
use crate::settings::*;
use failoverd_kernel::journal::cluster::adopt::{merge, next_term, standalone_pause};
use failoverd_kernel::journal::cluster::campaign::verify_journal;
use failoverd_kernel::journal::cluster::peers::{PeerStatus, Peers};
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, Engine, EngineEvent};

use crate::harness::Harness;
use crate::support::rng::Rng;

const NAMES: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mutation {
    Intact,
    Adoption,
    Pause,
    Proof,
    /// A restore is detected only by comparing the copies of running members.
    RestoreMarker,
    /// Operators start uninformed members while the former standalone leader is down.
    Advice,
}

struct Member {
    harness: Harness,
    peers: Peers,
    replica: Vec<JournalRecord>,
    standalone_records: Vec<JournalRecord>,
    can_lead: bool,
    is_down: bool,
    /// True if the member reaches its peers but not the store.
    is_partitioned: bool,
    /// The members that this member's standalone command reported as not informed.
    uninformed: BTreeSet<VantageId>,
}

impl Member {
    fn membership(&self) -> &Membership {
        self.harness.engine.membership()
    }

    fn is_follower(&self) -> bool {
        matches!(self.membership(), Membership::Follows { .. })
    }

    fn step_down(&mut self) {
        if !self.is_follower() {
            self.harness.durable.clone_from(&self.replica);
            self.harness.step_down(usize::MAX);
        }
    }

    fn catch_up(&mut self, store: &[JournalRecord]) {
        let Some(new_records) = store.strip_prefix(&self.replica[..]) else { return };
        self.replica = store.to_vec();
        self.peers.on_replicated(store.len() as u64, new_records);
        if self.is_follower() {
            self.harness.durable.extend_from_slice(new_records);
            self.harness.send_event(EngineEvent::Replicated {
                records: new_records.to_vec(),
                within: Some(Duration::from_secs(1)),
            });
        }
    }

    fn rebase(&mut self) {
        let ledger = self.harness.engine.ledger();
        self.standalone_records = merge(ledger.clone(), &self.replica, &self.standalone_records)
            .unwrap_or_else(|_| vec![standalone_pause(JournalFormat::Typed, ledger.seq, self.harness.now.wall)]);
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum EtcdState {
    Healthy,
    Full,
    Unreachable,
}

struct World {
    members: [Member; 3],
    is_restored: bool,
    store: Vec<JournalRecord>,
    etcd: EtcdState,
    mutation: Mutation,
    /// The epochs of the runs started by any member.
    runs: Vec<Epoch>,
    /// True if an operator continued after being warned that a run may be unknown.
    is_authorized: bool,
    coverage: BTreeSet<&'static str>,
}

fn settings(index: usize) -> Settings {
    Settings { name: NAMES[index].into(), ..slow_plan_settings() }
}

fn peers(index: usize, awaited: BTreeSet<VantageId>) -> Peers {
    Peers::new(NAMES[index].into(), &NAMES.map(Into::into), awaited)
}

impl World {
    fn running_members(&self) -> Vec<usize> {
        (0..3).filter(|index| !self.members[*index].is_down).collect()
    }

    fn reaches_store(&self, index: usize) -> bool {
        self.etcd != EtcdState::Unreachable && !self.members[index].is_down && !self.members[index].is_partitioned
    }

    /// Formats the world as one line, which is printed for the seed in `SIM_SEED`.
    fn describe(&self) -> String {
        let member = |peer: &Member| {
            let state =
                if peer.is_down { "away".to_owned() } else { format!("{:.6}", format!("{:?}", peer.membership())) };
            format!(
                "{state} {}+{} cut {} awaits {:?}",
                peer.replica.len(),
                peer.standalone_records.len(),
                peer.is_partitioned,
                peer.peers.awaited()
            )
        };
        let members = self.members.iter().map(member).collect::<Vec<_>>().join(" | ");
        format!("{:?} {} restored {} | {members} | {:?}", self.etcd, self.store.len(), self.is_restored, self.runs)
    }

    fn leader(&self) -> Option<usize> {
        self.members.iter().position(|member| matches!(member.membership(), Membership::Leads { .. }))
    }

    /// Runs `action` on a member's harness and stores the records that it wrote.
    fn drive_member(&mut self, index: usize, action: impl FnOnce(&mut Harness)) -> Result<(), String> {
        let member = &mut self.members[index];
        let before = member.harness.durable.len();
        action(&mut member.harness);
        let new_records = member.harness.durable[before..].to_vec();
        for record in &new_records {
            let JournalEntry::RunStarted { purpose, epoch, .. } = &record.entry else { continue };
            // The operator was warned that the uninformed members may have failed over already.
            let was_warned = purpose.is_manual() && !member.uninformed.is_empty();
            if !self.is_authorized
                && !was_warned
                && ((!purpose.is_manual() && !self.runs.is_empty()) || self.runs.contains(epoch))
            {
                return Err(format!("{} runs it again under epoch {epoch}, after {:?}", NAMES[index], self.runs));
            }
            self.runs.push(*epoch);
        }
        if *member.membership() == Membership::Apart {
            member.standalone_records.extend(new_records);
        } else {
            member.replica.extend(new_records.clone());
            self.store.extend(new_records);
        }
        Ok(())
    }

    fn exchange_status(&mut self) {
        for index in self.running_members() {
            for other in (0..3).filter(|other| *other != index) {
                let peer = &self.members[other];
                let status = PeerStatus {
                    wall: peer.harness.now.wall,
                    records: peer.replica.len() as u64,
                    can_lead: peer.can_lead,
                    apart: !peer.standalone_records.is_empty(),
                    awaited: peer.peers.awaited(),
                };
                let (now, responds) = (self.members[index].harness.now.mono, !peer.is_down);
                self.members[index].peers.record_response(&NAMES[other].into(), (now, now), responds.then_some(status));
            }
        }
    }

    fn election_round(&mut self, index: usize) -> Result<(), String> {
        let copies = (0..3)
            .filter(|index| self.reaches_store(*index))
            .map(|index| (NAMES[index].into(), self.members[index].replica.len() as u64))
            .collect();
        let is_complete = verify_journal(self.store.len() as u64, &NAMES.map(Into::into), &copies).is_ok();
        let is_proven = self.mutation == Mutation::Proof
            || (is_complete && (!self.is_restored || self.mutation == Mutation::RestoreMarker));
        let (leader, reaches, member) = (self.leader(), self.reaches_store(index), &mut self.members[index]);
        if reaches {
            member.catch_up(&self.store);
        }
        let is_standalone = !member.standalone_records.is_empty();
        member.can_lead = self.etcd == EtcdState::Healthy
            && reaches
            && is_proven
            && member.replica == self.store
            && (is_standalone || member.peers.standalone_peer().is_none());
        member.harness.send_event(EngineEvent::StoreReached { trouble: (!member.can_lead).then(String::new) });
        let yields = !is_standalone && member.peers.yield_reason(member.harness.now).is_some();
        if leader == Some(index) && (!member.can_lead || yields) {
            self.coverage.insert(if yields { "a wrong clock yields" } else { "stepped down" });
            member.step_down();
        }
        if leader.is_some() || !member.can_lead || yields {
            return Ok(());
        }
        member.step_down();
        member.rebase();
        let standalone_records = std::mem::take(&mut member.standalone_records);
        if is_standalone && self.mutation != Mutation::Adoption {
            self.coverage.insert("adopted");
            self.store.extend(standalone_records);
        }
        member.catch_up(&self.store);
        if member.peers.standalone_peer().is_some() {
            return Ok(());
        }
        if !member.peers.unaccounted().is_empty() && self.mutation != Mutation::Pause {
            self.coverage.insert("paused");
            self.store.push(standalone_pause(JournalFormat::Typed, self.store.len() as u64, member.harness.now.wall));
            member.catch_up(&self.store);
        }
        self.drive_member(index, |harness| {
            harness.send_event(EngineEvent::Leads { term: next_term(harness.engine.ledger()) })
        })
    }

    /// Simulates an operator who attempts a failover and follows the advice in the refusal.
    fn operator_failover(&mut self, index: usize) -> Result<(), String> {
        let member = &mut self.members[index];
        if !member.is_follower() {
            return Ok(());
        }
        let is_advised = member.harness.command(failover(REGIONAL)).unwrap_err().message.contains("--without-cluster");
        if !is_advised
            || member.peers.objection(member.replica.len() as u64, !member.standalone_records.is_empty()).is_some()
        {
            return Ok(());
        }
        member.harness.command(Command::LeadWithoutCluster).map_err(|reason| reason.message)?;
        self.is_authorized |= !member.peers.unaccounted().is_empty();
        member.rebase();
        member.harness.replicate(&member.standalone_records);
        self.drive_member(index, |harness| harness.send_event(EngineEvent::LeadsApart { by: "ann".into() }))?;
        self.exchange_status();
        self.exchange_status();
        let member = &mut self.members[index];
        member.uninformed = member.peers.unaware().cloned().collect();
        self.drive_member(index, |harness| drop(harness.command(failover(REGIONAL))))
    }

    fn inject_fault(&mut self, rng: &mut Rng) -> Result<(), String> {
        let index = *rng.pick(&self.running_members());
        let (is_last, member) = (self.running_members().len() == 1, &mut self.members[index]);
        match rng.below(40) {
            0..=1 => {
                member.step_down();
                member.is_down = true;
                if is_last {
                    let first = rng.below(3) as usize;
                    (first..first + 3).any(|index| self.restart(index % 3));
                }
            }
            2 | 11..=13 => drop(self.restart(rng.below(3) as usize)),
            14 | 15 => member.is_partitioned = rng.chance(400),
            3 => member.harness.clock_offset_ms = if rng.chance(500) { 0 } else { *rng.pick(&[3_600_000, -3_600_000]) },
            4..=6 => {
                self.etcd =
                    *rng.pick(&[EtcdState::Healthy, EtcdState::Healthy, EtcdState::Full, EtcdState::Unreachable])
            }
            7 => {
                let end = if rng.chance(500) {
                    member.replica.len()
                } else {
                    rng.between(0, self.store.len() as u64) as usize
                };
                self.store.truncate(end);
                self.is_restored = true;
            }
            8..=10 => self.operator_failover(index)?,
            _ => {}
        }
        Ok(())
    }

    /// Restarts a member, following the advice "Start them only while this member runs."
    fn restart(&mut self, index: usize) -> bool {
        let name = VantageId::from(NAMES[index]);
        let must_wait = self
            .members
            .iter()
            .any(|other| other.is_down && !other.standalone_records.is_empty() && other.uninformed.contains(&name));
        if !self.members[index].is_down || (must_wait && self.mutation != Mutation::Advice) {
            return false;
        }
        let member = &mut self.members[index];
        member.is_down = false;
        member.harness.engine = Engine::from_records(settings(index), &member.replica, member.harness.now).unwrap();
        member.harness.engine.join();
        (member.peers, member.can_lead) = (peers(index, member.peers.awaited()), false);
        self.exchange_status();
        for other in self.running_members() {
            self.members[other].uninformed.remove(&name);
        }
        true
    }

    fn tick(&mut self) -> Result<(), String> {
        let newest = self.members.iter().map(|member| &member.replica).max_by_key(|copy| copy.len()).unwrap();
        if self.etcd == EtcdState::Healthy
            && (0..3).all(|index| self.reaches_store(index))
            && self.mutation != Mutation::Proof
        {
            self.is_restored = false;
            if newest.len() > self.store.len() {
                self.coverage.insert("put back");
                self.store.clone_from(newest);
            }
        }
        self.exchange_status();
        self.running_members().into_iter().try_for_each(|index| self.election_round(index))?;
        (0..3).try_for_each(|index| self.drive_member(index, Harness::advance_to_next_second))?;
        self.exchange_status();
        Ok(())
    }
}

fn run_seed(seed: u64, mutation: Mutation) -> Result<BTreeSet<&'static str>, String> {
    let member = |index| Member {
        harness: Harness::follower(settings(index)),
        peers: peers(index, BTreeSet::new()),
        replica: Vec::new(),
        standalone_records: Vec::new(),
        can_lead: false,
        is_down: false,
        is_partitioned: false,
        uninformed: BTreeSet::new(),
    };
    let mut world = World {
        members: [0, 1, 2].map(member),
        is_restored: false,
        store: Vec::new(),
        etcd: EtcdState::Healthy,
        mutation,
        runs: Vec::new(),
        is_authorized: false,
        coverage: BTreeSet::new(),
    };
    let mut rng = Rng::new(seed);
    (0..5).try_for_each(|_| world.tick())?;
    world.members.iter_mut().for_each(|member| member.harness.start_outage());
    for second in 0..120 {
        world.inject_fault(&mut rng)?;
        if mutation == Mutation::Intact
            && std::env::var("SIM_SEED").is_ok_and(|traced_seed| traced_seed == seed.to_string())
        {
            println!("{second}: {}", world.describe());
        }
        world.tick()?;
    }
    for index in (0..3).cycle().take(9) {
        world.restart(index);
        world.members[index].is_partitioned = false;
    }
    world.etcd = EtcdState::Healthy;
    (0..5).try_for_each(|_| world.tick())?;
    if mutation == Mutation::Intact {
        // The operator follows the advice "Start it; then `failoverd resume`".
        world.drive_member(world.leader().ok_or("nobody leads")?, |harness| drop(harness.command(Command::Resume)))?;
        (0..50).try_for_each(|_| world.tick())?;
        assert!(
            world.members.iter().all(|member| member.replica == world.store && member.standalone_records.is_empty()),
            "seed {seed}"
        );
        assert!(
            world
                .store
                .iter()
                .any(|record| matches!(record.entry, JournalEntry::RunEnded { result: RunResult::Done, .. })),
            "seed {seed}"
        );
    }
    Ok(world.coverage)
}

/// So many seeds reach every transition. CI plays them, on an optimized kernel.
const COVERING_SEEDS: u64 = 300;

#[test]
fn no_schedule_repeats_a_plan_without_authorization() {
    let usual = if std::env::var_os("SIM_FULL").is_some() { COVERING_SEEDS } else { 10 };
    let seeds = std::env::var("SIM_SEEDS").map_or(usual, |seeds| seeds.parse().unwrap());
    let coverage: BTreeSet<_> = (0..seeds)
        .flat_map(|seed| run_seed(seed, Mutation::Intact).unwrap_or_else(|reason| panic!("seed {seed}: {reason}")))
        .collect();
    if seeds >= COVERING_SEEDS {
        assert_eq!(coverage, ["a wrong clock yields", "adopted", "paused", "put back", "stepped down"].into());
    }
}

#[test]
#[ignore = "a test of the tester: make sim"]
fn removing_any_safeguard_repeats_a_plan() {
    for mutation in [Mutation::Adoption, Mutation::Pause, Mutation::Proof, Mutation::RestoreMarker, Mutation::Advice] {
        assert!(
            (0..2_000).any(|seed| run_seed(seed, mutation).is_err_and(|reason| reason.contains("runs it again"))),
            "{mutation:?}"
        );
    }
}

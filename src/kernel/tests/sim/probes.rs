//! Simulated probe attempts and witness votes, with their faults.

use std::collections::BTreeMap;
use std::time::Duration;

use failoverd_kernel::EngineEvent;
use failoverd_kernel::model::*;

use crate::setup::{ANCHOR, PRIMARY_PROBES, PROBE_INTERVAL_MS, Peer, STANDBY};
use crate::sim::{Sim, SimEvent};

/// A witness that votes Down after two consecutive failures.
pub struct PeerState {
    peer: Peer,
    failures: BTreeMap<&'static str, (u32, Option<u64>)>,
}

impl PeerState {
    pub fn new(peer: Peer) -> Self {
        Self { peer, failures: BTreeMap::new() }
    }
}

/// Returns the standby's replication identity.
fn follower() -> Follower {
    Follower { name: Some("standby".into()), slot: None }
}

impl Sim {
    /// Returns the standby's actual lag. While replication is stuck, the lag grows by one second per second.
    pub fn true_lag(&self, at: u64) -> u64 {
        match self.case.replication_stall {
            Some((from, to)) if (from..to).contains(&at) => 100 + at - from,
            _ => 100,
        }
    }

    /// Returns the actual data loss if the primary failed at `failed_at`.
    pub fn true_loss(&self, failed_at: u64) -> u64 {
        let was_synchronous = self.case.synchronous_until.is_some_and(|until| failed_at < until);
        if was_synchronous { 0 } else { self.true_lag(failed_at) }
    }

    /// Returns the primary's `synchronous` fact. It is `None` while commits hang because replication is stuck.
    fn synchronous_fact(&self) -> Option<bool> {
        let stuck = self.case.replication_stall.is_some_and(|(from, to)| (from..to).contains(&self.now));
        match self.case.synchronous_until {
            Some(until) if self.now < until => (!stuck).then_some(true),
            _ => Some(false),
        }
    }

    /// Returns the primary's log offset. The primary writes one byte per millisecond, except while commits hang.
    fn primary_offset(&self, at: u64) -> u64 {
        let is_synchronous = self.case.synchronous_until.is_some_and(|until| at < until);
        match self.case.replication_stall {
            Some((from, to)) if is_synchronous && (from..to).contains(&at) => from,
            _ => at,
        }
    }

    /// Returns the log offset that the standby has received.
    fn standby_offset(&self) -> u64 {
        let last = self.case.outages.down_since(self.now).unwrap_or(self.now);
        self.primary_offset(last).min(last.saturating_sub(self.true_lag(last)))
    }

    fn observe_probe(&self, probe: &str) -> ProbeObservation {
        let is_isolated =
            self.current == 0 && self.case.isolation.is_some_and(|(from, to)| (from..to).contains(&self.now));
        let up = match probe {
            ANCHOR | STANDBY => true,
            _ => self.case.is_up(probe, self.now),
        };
        if (is_isolated && probe != STANDBY) || !up {
            return ProbeObservation::down(CauseKind::Timeout, "");
        }
        let facts = match probe {
            STANDBY => self.standby_facts(),
            "db" => ProbeFacts {
                role: Some(Role::Primary),
                synchronous: self.synchronous_fact(),
                offset: self.case.reports_offsets.then(|| self.primary_offset(self.now)),
                waits_for: if self.synchronous_fact() == Some(true) { vec![follower()] } else { Vec::new() },
                ..ProbeFacts::default()
            },
            _ => return ProbeObservation::up(Duration::from_millis(5)),
        };
        ProbeObservation::Up { latency: Duration::from_millis(5), facts: Some(Box::new(facts)), degraded: None }
    }

    fn standby_facts(&self) -> ProbeFacts {
        let lag = match self.case.outages.down_since(self.now) {
            None => Some(self.true_lag(self.now)),
            Some(_) if self.case.standby_lies => Some(0),
            Some(_) => None,
        };
        let lag = lag.map(|lag| Lag { time: Duration::from_millis(lag), bytes: None });
        ProbeFacts {
            role: Some(Role::Replica),
            streaming: Some(lag.is_some()),
            lag,
            follower: Some(follower()),
            offset: self.case.reports_offsets.then(|| self.standby_offset()),
            ..ProbeFacts::default()
        }
    }

    pub fn run_scheduled_probe(&mut self, probe: &ProbeName) {
        let wait = PROBE_INTERVAL_MS - 100 + self.rng.below(101);
        self.schedule_after(wait, SimEvent::Probe(self.current, probe.clone()));
        self.run_probe(probe);
    }

    fn is_silent(&self) -> bool {
        self.current == 0 && self.case.silence.is_some_and(|(from, to)| (from..to).contains(&self.now))
    }

    /// Starts one probe attempt.
    pub fn run_probe(&mut self, probe: &ProbeName) {
        let node = &self.nodes[self.current];
        if node.engine.is_none() || node.frozen_until.is_some() {
            return;
        }
        if self.is_silent() {
            return self.trace.count("silence");
        }
        let mut observation = self.observe_probe(probe.as_str());
        let mut wait =
            if observation.health() == Health::Up { self.rng.between(2, 60) } else { self.rng.between(2, 1_000) };
        let mut copies = 1;
        if self.rng.chance(self.faults.observation) {
            match self.rng.below(5) {
                0 => {
                    self.trace.count("observation dropped");
                    return;
                }
                1 => {
                    self.trace.count("observation late");
                    wait += self.rng.between(500, 9_000);
                }
                2 => {
                    self.trace.count("observation twice");
                    copies = 2;
                }
                3 => {
                    self.trace.count("observation unknown");
                    observation = ProbeObservation::unknown(CauseKind::LocalResource, "");
                }
                _ => {
                    self.trace.count("observation wrong");
                    observation = ProbeObservation::down(CauseKind::Timeout, "");
                }
            }
        }
        let (incarnation, started) = (self.nodes[self.current].incarnation, self.local_time().mono);
        for copy in 0..copies {
            let event = EngineEvent::Probed { probe: probe.clone(), started, observation: observation.clone() };
            self.schedule_after(wait + copy * 700, SimEvent::Deliver(incarnation, Box::new(event)));
        }
    }

    /// Runs one probe round of a witness and sends its votes.
    pub fn run_witness_round(&mut self, index: usize) {
        let wait = PROBE_INTERVAL_MS - 50 + self.rng.below(101);
        self.schedule_after(wait, SimEvent::WitnessRound(index));
        if self.case.witness_in_primary && !self.case.outages.is_up(self.now) {
            return self.trace.count("a witness that fell with its region");
        }
        let partition =
            index == 0 && self.case.witness_partition.is_some_and(|(from, to)| (from..to).contains(&self.now));
        if partition {
            self.trace.count("partition of a witness");
        }
        for probe in PRIMARY_PROBES.into_iter().chain([STANDBY]) {
            let up = probe == STANDBY || (self.case.is_up(probe, self.now) && !partition);
            let now = self.now;
            let state = &mut self.witnesses[index];
            let (failure_count, first_bad) = state.failures.entry(probe).or_default();
            (*failure_count, *first_bad) = if up { (0, None) } else { (*failure_count + 1, first_bad.or(Some(now))) };
            if *failure_count == 1 {
                continue;
            }
            let (health, first_bad) = if up { (Health::Up, None) } else { (Health::Down, *first_bad) };
            let (vantage, domain) = (state.peer.name, state.peer.domain);
            let is_lie = self.case.witness_lies && index == 0 && probe != STANDBY && self.rng.chance(200);
            let (health, first_bad) = if is_lie { (Health::Down, Some(now)) } else { (health, first_bad) };
            if is_lie {
                self.trace.count("a witness lied");
            }
            for node in 0..self.nodes.len() {
                self.current = node;
                let clock = self.nodes[node].clock;
                self.send_vote(EngineEvent::PeerVote {
                    vantage: vantage.into(),
                    domain: domain.into(),
                    probe: probe.into(),
                    health,
                    seen: clock.mono(now),
                    first_bad: first_bad.map(|at| clock.mono(at)),
                    degraded: false,
                    cause: None,
                });
            }
        }
    }

    fn send_vote(&mut self, vote: EngineEvent) {
        let incarnation = self.nodes[self.current].incarnation;
        let mut wait = self.rng.between(5, 200);
        if self.is_silent() {
            return;
        }
        if self.rng.chance(self.faults.observation) {
            match self.rng.below(3) {
                0 => {
                    self.trace.count("vote dropped");
                    return;
                }
                1 => {
                    self.trace.count("vote late");
                    wait += self.rng.between(500, 9_000);
                }
                _ => {
                    self.trace.count("vote twice");
                    self.schedule_after(wait + 900, SimEvent::Deliver(incarnation, Box::new(vote.clone())));
                }
            }
        }
        self.schedule_after(wait, SimEvent::Deliver(incarnation, Box::new(vote)));
    }
}

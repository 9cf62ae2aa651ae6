//! The simulator: virtual time and one event queue around the real engines.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::time::Duration;

use failoverd_kernel::journal::state::ledger::Ledger;
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEvent};

use crate::mutation::Mutation;
use crate::node::{Clock, Node};
use crate::probes::PeerState;
use crate::setup::{Case, FAULTS_END_MS, FaultRates, PROBE_INTERVAL_MS};
use crate::store::{Request, Response, Store};
use crate::support::rng::Rng;
use crate::trace::{Trace, Violation, ensure};
use crate::transcripts::Transcript;
use crate::world::World;

/// Maximum time, after fault injection stops, for every run to end or settle.
const MAX_SETTLE_MS: u64 = 600_000;
/// Time, after fault injection stops, by which there must be a leader.
const MAX_ELECTION_MS: u64 = 30_000;

/// A scheduled simulation event. An event for an incarnation that has ended is dropped.
#[derive(Debug)]
pub enum SimEvent {
    /// Starts a probe attempt on the given daemon.
    Probe(usize, ProbeName),
    /// Runs a probe round of the given witness.
    WitnessRound(usize),
    /// Delivers an engine event to the given incarnation.
    Deliver(u64, Box<EngineEvent>),
    /// Sends a change from the given incarnation.
    SendChange(u64, Box<StepCall>),
    /// Applies a change at its target. The change was sent by the given incarnation in the given term.
    ApplyChange(u64, Box<StepCall>, Term),
    /// Polls for a change to become visible, until the given deadline.
    Poll(u64, Box<StepCall>, u64),
    /// Runs the heartbeat of a cluster member.
    Heartbeat(u64),
    /// Delivers a request to the store.
    Request(Box<Request>),
    /// Delivers the store's response to the given incarnation.
    Response(u64, u64, Box<Response>),
    Operator,
    Stall,
    ClockJump,
    Freeze,
    /// Resumes the given daemon, which has been frozen since the given time.
    Thaw(usize, u64),
    Reload,
    Doubt,
    Crash,
    LeaderCrash,
    Shutdown,
    /// Completes the shutdown of the given incarnation.
    Exit(u64),
    Restart(usize),
    ResetTargets,
    RestoreStore,
    FillStore,
    FreeStoreSpace,
}

#[derive(Debug)]
struct Scheduled {
    at: u64,
    seq: u64,
    event: SimEvent,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.seq == other.seq
    }
}
impl Eq for Scheduled {}
impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.seq).cmp(&(other.at, other.seq))
    }
}

pub struct Sim {
    pub case: Case,
    pub rng: Rng,
    pub trace: Trace,
    pub world: World,
    pub faults: FaultRates,
    pub mutation: Mutation,
    /// The simulation time, in milliseconds.
    pub now: u64,
    /// The single daemon, or the members that share a store.
    pub nodes: Vec<Node>,
    /// The index of the daemon that the current event applies to.
    pub current: usize,
    pub incarnations: u64,
    pub witnesses: Vec<PeerState>,
    pub store: Store,
    /// The store's state before each append, in cases that may restore it.
    pub snapshots: Vec<Store>,
    /// The time at which the last restore finished.
    pub restored_at: u64,
    pub requests: u64,
    /// The durable journal.
    pub durable: Vec<JournalRecord>,
    /// The ledger that results from the durable journal.
    pub ledger: Ledger,
    /// The changes in flight, by the incarnation and call that sent them.
    pub in_flight: BTreeMap<(u64, CallId), StepName>,
    pub cancelled: BTreeSet<(u64, CallId)>,
    queue: BinaryHeap<Reverse<Scheduled>>,
    seq: u64,
    pub first_intent: Option<u64>,
    /// True once fault injection has stopped.
    pub faults_stopped: bool,
    /// The number of events after which the engine is checkpointed and restored.
    pub checkpoint_interval: Option<u64>,
    pub transcript: Option<Transcript>,
}

impl Sim {
    pub fn new(case: Case, mutation: Mutation, verbose: bool) -> Self {
        crate::choose_packing();
        let names = ["here", "there", "yonder"];
        let wall_offsets = case.store_faults.as_ref().map_or([0; 3], |store_faults| store_faults.clock_offsets);
        let clock = |index: usize| Clock {
            rate: case.clock_rates[index],
            uptime_offset: index as u64 * 12_345,
            wall_offset: wall_offsets[index],
        };
        let nodes =
            (0..case.members).map(|i| Node::new(names[i], clock(i), &case.settings, &case.reload_settings)).collect();
        let mut sim = Self {
            rng: Rng::new(case.seed ^ 0xabcd),
            trace: Trace::new(verbose),
            world: World::new(mutation == Mutation::WorldIgnoresEpochs, case.epochless_targets.clone()),
            faults: case.faults,
            mutation,
            now: 1_000,
            nodes,
            current: 0,
            incarnations: 0,
            witnesses: case.peers.iter().map(|peer| PeerState::new(peer.clone())).collect(),
            store: Store::default(),
            snapshots: Vec::new(),
            restored_at: 0,
            requests: 0,
            durable: Vec::new(),
            ledger: Ledger::default(),
            in_flight: BTreeMap::new(),
            cancelled: BTreeSet::new(),
            queue: BinaryHeap::new(),
            seq: 0,
            first_intent: None,
            faults_stopped: false,
            checkpoint_interval: None,
            transcript: None,
            case,
        };
        sim.schedule_initial_events();
        sim
    }

    /// Schedules the events that do not depend on the engine.
    fn schedule_initial_events(&mut self) {
        for node in 0..self.nodes.len() {
            self.schedule_at(1_000 + 50 * node as u64, SimEvent::Restart(node));
            for probe in self.case.settings.probes.clone() {
                let at = 1_001 + self.rng.below(PROBE_INTERVAL_MS);
                self.schedule_at(at, SimEvent::Probe(node, probe.name));
            }
        }
        for peer in 0..self.witnesses.len() {
            let at = 1_001 + self.rng.below(PROBE_INTERVAL_MS);
            self.schedule_at(at, SimEvent::WitnessRound(peer));
        }
        let faults = self.faults;
        let kinds: [(u64, fn() -> SimEvent); 6] = [
            (faults.operator, || SimEvent::Operator),
            (faults.clock, || SimEvent::Stall),
            (faults.clock, || SimEvent::ClockJump),
            (faults.reload, || SimEvent::Reload),
            (faults.crash, || SimEvent::Crash),
            (faults.freeze, || SimEvent::Freeze),
        ];
        for (per_mille, make_event) in kinds.into_iter().filter(|(per_mille, _)| *per_mille > 0) {
            let mean = 3_000 + 300_000 / per_mille;
            let mut at = 4_000 + self.rng.below(mean);
            while at < FAULTS_END_MS {
                self.schedule_at(at, make_event());
                at += self.rng.between(500, 2 * mean);
            }
        }
        if let Some(store_faults) = self.case.store_faults.clone() {
            store_faults.restores.into_iter().for_each(|at| self.schedule_at(at, SimEvent::RestoreStore));
            store_faults.full_at.into_iter().for_each(|at| self.schedule_at(at, SimEvent::FillStore));
        }
        if let Some(at) = self.case.doubt_at {
            self.schedule_at(at, SimEvent::Doubt);
        }
        if let Some(at) = self.case.shutdown_at {
            self.schedule_at(at, SimEvent::Shutdown);
        }
        if let Some(at) = self.case.leader_crash_at {
            self.schedule_at(at, SimEvent::LeaderCrash);
        }
        if let crate::setup::OutagePattern::Outage(_, to) = self.case.outages {
            self.schedule_at(to.min(FAULTS_END_MS + MAX_SETTLE_MS * 2).saturating_add(3_000), SimEvent::ResetTargets);
        }
    }

    pub fn schedule_at(&mut self, at: u64, event: SimEvent) {
        self.seq += 1;
        self.queue.push(Reverse(Scheduled { at, seq: self.seq, event }));
    }

    pub fn schedule_after(&mut self, wait: u64, event: SimEvent) {
        self.schedule_at(self.now + wait, event);
    }

    /// Returns the time on the current daemon's clocks.
    pub fn local_time(&self) -> Now {
        self.nodes[self.current].clock.now(self.now)
    }

    /// Runs the simulation to its end and checks the promises.
    pub fn run(&mut self) -> Result<(), Violation> {
        while self.step()? {
            self.check_leaders()?;
        }
        self.check_replay()?;
        self.check_termination()?;
        self.check_detection_budget()
    }

    /// Returns the earliest requested wake-up and the index of its daemon.
    fn next_wake(&self) -> Option<(u64, usize)> {
        let wake = |(index, node): (usize, &Node)| {
            let at = node.clock.sim_time_of(node.engine.as_ref()?.next_wake()?);
            Some((at.max(self.now).max(node.frozen_until.unwrap_or(0)), index))
        };
        self.nodes.iter().enumerate().filter_map(wake).min()
    }

    /// Processes the next event. Returns false once the simulation has ended.
    pub fn step(&mut self) -> Result<bool, Violation> {
        let wake = self.next_wake();
        let next = self.queue.peek().map_or(u64::MAX, |item| item.0.at);
        self.now = next.min(wake.map_or(u64::MAX, |(at, _)| at)).max(self.now);
        if !self.faults_stopped && self.now >= FAULTS_END_MS {
            self.stop_faults()?;
        }
        if self.faults_stopped && self.is_finished() {
            return Ok(false);
        }
        if let Some((_, node)) = wake.filter(|(wake, _)| *wake < next) {
            self.current = node;
            self.deliver_event(EngineEvent::Tick)?;
        } else if let Some(Reverse(item)) = self.queue.pop() {
            self.handle_event(item.event)?;
        }
        Ok(true)
    }

    /// Makes the daemon of the given incarnation current. Returns false if that incarnation has ended.
    fn select_incarnation(&mut self, incarnation: u64) -> bool {
        let node = self.nodes.iter().position(|node| node.incarnation == incarnation);
        node.inspect(|node| self.current = *node).is_some()
    }

    fn handle_event(&mut self, event: SimEvent) -> Result<(), Violation> {
        match event {
            SimEvent::Deliver(incarnation, _)
            | SimEvent::SendChange(incarnation, _)
            | SimEvent::Poll(incarnation, ..)
            | SimEvent::Heartbeat(incarnation)
            | SimEvent::Response(incarnation, ..)
            | SimEvent::Exit(incarnation) => {
                if !self.select_incarnation(incarnation) {
                    if matches!(event, SimEvent::Deliver(..)) {
                        self.trace.count("answer after a crash");
                    }
                    return Ok(());
                }
                match self.nodes[self.current].frozen_until {
                    Some(until) => self.schedule_at(until, event),
                    None => return self.handle_daemon_event(event),
                }
            }
            SimEvent::Probe(node, probe) => {
                self.current = node;
                self.run_scheduled_probe(&probe);
            }
            SimEvent::WitnessRound(peer) => self.run_witness_round(peer),
            SimEvent::ApplyChange(incarnation, call, term) => return self.apply_change(incarnation, &call, term),
            SimEvent::Request(request) => return self.handle_request(&request),
            SimEvent::Thaw(node, frozen_since) => return self.thaw(node, frozen_since),
            SimEvent::Restart(node) => {
                self.current = node;
                return self.restart();
            }
            SimEvent::ResetTargets if self.ledger.active_runs().next().is_none() => self.world.reset(),
            SimEvent::ResetTargets => {}
            SimEvent::RestoreStore => self.restore_random_snapshot(),
            SimEvent::FillStore => self.store.is_full = true,
            SimEvent::FreeStoreSpace => {
                self.trace.count("room was made");
                self.store.is_full = false;
            }
            // A stall may have delayed a fault past the end of fault injection.
            _ if self.faults_stopped => {}
            fault => return self.inject_fault(fault),
        }
        Ok(())
    }

    fn handle_daemon_event(&mut self, event: SimEvent) -> Result<(), Violation> {
        match event {
            SimEvent::Deliver(_, event) => self.deliver_event(*event),
            SimEvent::SendChange(_, call) => self.send_change(call),
            SimEvent::Poll(incarnation, call, until) => {
                self.poll_verification(incarnation, call, until);
                Ok(())
            }
            SimEvent::Heartbeat(incarnation) => self.heartbeat(incarnation),
            SimEvent::Response(_, number, response) => self.handle_response(number, *response),
            _ => {
                self.resign();
                self.crash("ended");
                Ok(())
            }
        }
    }

    /// Injects a fault into one daemon.
    fn inject_fault(&mut self, event: SimEvent) -> Result<(), Violation> {
        let random_node = self.rng.below(self.nodes.len() as u64) as usize;
        let leader = self.nodes.iter().position(Node::is_deciding);
        // Prefer the leader, where a fault does the most harm.
        self.current = leader.filter(|_| self.rng.chance(600)).unwrap_or(random_node);
        match event {
            SimEvent::Operator => return self.run_operator(),
            SimEvent::LeaderCrash if leader.is_some() => {
                self.current = leader.unwrap_or(random_node);
                self.crash("the leader died");
                return Ok(());
            }
            SimEvent::Crash => self.crash("crash between events"),
            _ if self.nodes[self.current].frozen_until.is_some() => {}
            SimEvent::Stall if self.nodes.len() == 1 => {
                let by = self.rng.between(1_000, 20_000);
                self.trace.count("stall");
                self.now += by;
                return self.deliver_event(EngineEvent::Stalled { by: Duration::from_millis(by) });
            }
            SimEvent::Stall | SimEvent::Freeze => drop(self.freeze("frozen")),
            SimEvent::ClockJump => {
                let by = self.rng.between(1_000, 4_000_000) as i64;
                let by = if self.rng.chance(500) { by } else { -by };
                self.nodes[self.current].clock.wall_offset += by;
                self.trace.count("clock jump");
                return self.deliver_event(EngineEvent::Stalled { by: Duration::from_millis(by.unsigned_abs()) });
            }
            SimEvent::Reload => {
                self.trace.count("reload");
                let node = &mut self.nodes[self.current];
                std::mem::swap(&mut node.settings, &mut node.reload_settings);
                let settings = node.settings.clone();
                return self.deliver_event(EngineEvent::Reload(Box::new(settings)));
            }
            SimEvent::Doubt => {
                self.trace.count("doubt");
                return self.deliver_event(EngineEvent::StateInDoubt { what: "fsync failed".into() });
            }
            SimEvent::Shutdown => return self.shut_down(),
            _ => {}
        }
        Ok(())
    }

    /// Stops fault injection and ends any pause.
    fn stop_faults(&mut self) -> Result<(), Violation> {
        self.faults_stopped = true;
        self.faults = FaultRates::default();
        self.trace.record(self.now, "calm", || "the faults stop".into());
        self.end_pause()
    }

    /// Ends any pause with an operator command, once fault injection has stopped and a leader is available.
    pub fn end_pause(&mut self) -> Result<(), Violation> {
        let is_available_leader = |node: &Node| node.is_deciding() && node.frozen_until.is_none();
        let Some(leader) = self.nodes.iter().position(is_available_leader) else { return Ok(()) };
        if self.now >= FAULTS_END_MS && self.nodes[leader].checker.durable_ledger.paused.is_some() {
            self.current = leader;
            self.send_command("ann", Command::Resume)?;
        }
        let paused = self.nodes[leader].checker.durable_ledger.active_runs().find(|run| run.paused.is_some());
        if let Some(run) = paused.filter(|_| self.now >= FAULTS_END_MS).map(|run| run.id.clone()) {
            self.current = leader;
            self.send_command("ann", Command::ResumeRun { run })?;
        }
        Ok(())
    }

    /// Returns true if the run is waiting for an operator who has been paged.
    fn is_settled(&self, run: &failoverd_kernel::journal::state::run::RunLedger) -> bool {
        let doubt = self.nodes.iter().any(|node| node.is_deciding() && node.checker.doubt_paged);
        let paged = self.nodes.iter().any(|node| node.checker.paged_runs.contains(&run.id));
        doubt || (paged && crate::check::Checker::is_stuck(run))
    }

    fn is_finished(&self) -> bool {
        let settled = self.ledger.active_runs().all(|run| self.is_settled(run));
        let has_leader = self.nodes.iter().any(|node| node.is_deciding() && !node.checker.shutting_down);
        (settled && has_leader && self.ledger.paused.is_none() && self.now >= FAULTS_END_MS + MAX_ELECTION_MS)
            || self.now >= FAULTS_END_MS + MAX_SETTLE_MS
    }

    /// Checks S12: the journal replays to the same state, byte for byte.
    fn check_replay(&self) -> Result<(), Violation> {
        let replayed =
            Ledger::from_records(&self.durable).map_err(|illegal| Violation::new("S12", illegal.to_string()))?;
        ensure(replayed == self.ledger, "S12", || "another state after a replay".into())?;
        let bytes = serde_json::to_vec(&replayed).unwrap();
        let parsed: Ledger =
            serde_json::from_slice(&bytes).map_err(|error| Violation::new("S12", error.to_string()))?;
        ensure(serde_json::to_vec(&parsed).unwrap() == bytes, "S12", || "another state after it was written".into())
    }

    /// Checks L2: some daemon is deciding, and every run has ended or is waiting after a page.
    fn check_termination(&self) -> Result<(), Violation> {
        ensure(self.nodes.iter().any(Node::is_deciding), "L2", || "nobody leads".into())?;
        for run in self.ledger.runs.values() {
            // A run that has just started and changed nothing may not be known to any checker yet.
            let mut pinned = self.nodes.iter().filter_map(|node| node.checker.plans.get(&run.id)).peekable();
            let is_as_pinned =
                (pinned.peek().is_none() && run.intended.is_empty()) || pinned.any(|plan| *plan == run.plan);
            ensure(is_as_pinned, "S9", || format!("the plan of {} changed", run.id))?;
            ensure(run.ended.is_some() || self.is_settled(run), "L2", || {
                format!("{} neither ended nor waits: {:?}", run.id, run.steps)
            })?;
        }
        Ok(())
    }

    /// Checks L1: with a real outage, a healthy quorum and no faults, the first change happens within the budget.
    fn check_detection_budget(&mut self) -> Result<(), Violation> {
        let crate::setup::OutagePattern::Outage(from, _) = self.case.outages else { return Ok(()) };
        if !self.case.must_fail_over() {
            return Ok(());
        }
        self.trace.count("quiet outage acted upon");
        let scenario = self.case.expected_scenario();
        let budget = failoverd_kernel::plan::recovery_budget(&self.case.settings, scenario).unwrap();
        // Allow for one more attempt, because the precheck's probes may hang until their timeout.
        let waits = budget.confirmation.max(budget.grace) + budget.correlation;
        let mut deadline = from + (budget.detection + waits + Duration::from_millis(2_500)).as_millis() as u64;
        if let Some(crashed_at) = self.case.leader_crash_at {
            // The lease must expire first. The next leader's observations in that time count.
            deadline = deadline.max(
                crashed_at
                    + crate::store::LEASE_TTL_MS
                    + 5_000
                    + self.case.settings.startup_grace.get().as_millis() as u64,
            );
        }
        ensure(self.first_intent.is_some_and(|at| at <= deadline), "L1", || {
            format!(
                "the outage began at {from}, the first change came at {:?}, expected by {deadline}",
                self.first_intent
            )
        })
    }
}

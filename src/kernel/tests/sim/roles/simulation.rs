//! Runs real engines against the world, and checks the promises after each step of time.

use std::collections::BTreeSet;
use std::time::Duration;

use super::referee::{Referee, Scene, check_no_doubt};
use failoverd_kernel::journal::state::ledger::Ledger;
use failoverd_kernel::model::*;
use failoverd_kernel::report::view::{StandbyState, StatusView};
use failoverd_kernel::{Answer, Command, Engine, EngineEffect, EngineEvent, Refusal};

use super::setup::{REGIONS, Setup, Standby, probe_name};
use super::world::{Daemon, Provider, Status, TICK_MS, World};
use crate::support::{Requests, START_WALL_MS, now_at};
use crate::trace::Violation;

pub struct Simulation {
    pub world: World,
    pub setup: Setup,
    /// The time in milliseconds.
    pub time: u64,
    pub notices: Vec<Notice>,
    pub records: Vec<JournalRecord>,
    /// The first violated promise.
    pub violation: Option<Violation>,
    engines: Vec<Engine>,
    leader: usize,
    term: u64,
    requests: Requests,
    second: Option<SecondDaemon>,
    pub referee: Referee,
}

/// A daemon with the same configuration and a journal of its own.
struct SecondDaemon {
    engine: Engine,
    requests: Requests,
}

impl Simulation {
    /// Starts the daemons and lets them observe a healthy world.
    pub fn new(setup: Setup) -> Self {
        crate::choose_packing();
        let mut sim = Self {
            world: World::new(setup.regions, setup.services),
            setup,
            time: 0,
            notices: Vec::new(),
            records: Vec::new(),
            violation: None,
            engines: Vec::new(),
            leader: 0,
            term: 0,
            requests: Requests::default(),
            second: None,
            referee: Referee::default(),
        };
        sim.world.has_pilot_lights = setup.standby == Standby::PilotLight;
        sim.world.shares_database = setup.shares_database;
        sim.world.shares_traffic = setup.shares_traffic;
        if setup.is_managed {
            let lag = Duration::from_secs(90);
            sim.world.provider = Some(Provider { is_multi_az: false, status: Status::Available, lag });
        }
        if !setup.has_database {
            // Any region can serve.
            (1..setup.regions).for_each(|region| sim.world.promote(0, region));
        }
        sim.engines = (0..=usize::from(setup.is_cluster)).map(|member| sim.new_engine(member)).collect();
        sim.crash();
        sim.run_for(6);
        sim
    }

    fn now(&self) -> Now {
        now_at(self.time)
    }

    fn readable_format(&self) -> JournalFormat {
        if self.time >= self.setup.upgraded_at_ms { JournalFormat::Typed } else { JournalFormat::SkippedEpochs }
    }

    /// Creates an engine from the journal as it is stored.
    fn new_engine(&self, member: usize) -> Engine {
        let stored = serde_json::to_string(&self.records).expect("JSON");
        let records: Vec<JournalRecord> = serde_json::from_slice(stored.as_bytes()).expect("the same");
        let mut engine =
            Engine::from_records(self.setup.settings(member), &records, self.now()).expect("its own records");
        engine.set_readable_format(self.readable_format());
        if self.setup.is_cluster {
            engine.join();
        }
        engine
    }

    /// Returns a copy of the world and its daemons, without a second daemon and with a new referee.
    pub fn fork(&self) -> Self {
        let copy = |engine: &Engine| {
            Engine::from_checkpoint(engine.checkpoint(self.now(), "test"), &self.records).expect("its own records")
        };
        Self {
            world: self.world.clone(),
            notices: Vec::new(),
            records: self.records.clone(),
            violation: None,
            engines: self.engines.iter().map(copy).collect(),
            requests: self.requests.clone(),
            second: None,
            referee: Referee::default(),
            ..*self
        }
    }

    pub fn settings(&self) -> &Settings {
        self.engines[self.leader].settings()
    }

    /// Crashes the leader and starts it again. In a cluster, the other member takes over.
    pub fn crash(&mut self) {
        self.lose_calls();
        self.engines[self.leader] = self.new_engine(self.leader);
        let now = self.now();
        let effects = self.engines[self.leader].start(now, "test");
        self.dispatch(effects);
        if self.setup.is_cluster {
            self.elect_other();
        }
    }

    /// Restarts every member from a backup of the journal. An empty one is a lost state.
    pub fn restore_state(&mut self, backup: &[JournalRecord]) {
        self.lose_calls();
        self.records = backup.to_vec();
        self.referee.record_lost_state();
        self.engines = (0..self.engines.len()).map(|member| self.new_engine(member)).collect();
        self.crash();
    }

    /// Gives the first service another name, and reloads every member.
    pub fn rename_service(&mut self) {
        self.setup.is_renamed = true;
        self.referee.record_rename();
        if self.setup.is_cluster {
            let (now, follower) = (self.now(), 1 - self.leader);
            drop(self.engines[follower].process(now, EngineEvent::Reload(Box::new(self.setup.settings(follower)))));
        }
        self.reload(|_| {});
    }

    pub fn start_second_daemon(&mut self) {
        let mut engine = Engine::from_records(self.setup.settings(2), &[], self.now()).expect("no records");
        drop(engine.start(self.now(), "test"));
        self.second = Some(SecondDaemon { engine, requests: Requests::default() });
    }

    pub fn stop_second_daemon(&mut self) {
        self.second = None;
    }

    pub fn has_second_daemon(&self) -> bool {
        self.second.is_some()
    }

    /// Passes the lead to the other member of the cluster.
    pub fn hand_over(&mut self) {
        self.lose_calls();
        let (now, ledger) = (self.now(), Ledger::from_records(&self.records).expect("its own records"));
        drop(self.engines[self.leader].resign(now, ledger, &StepDownReason::ByHand));
        self.elect_other();
    }

    /// Lets every second call in flight reach its target. No outcome comes back.
    fn lose_calls(&mut self) {
        for call in std::mem::take(&mut self.requests.calls).iter().filter(|call| call.call.0.is_multiple_of(2)) {
            self.perform(Daemon::First, call);
        }
        self.referee.restart_clocks();
    }

    fn elect_other(&mut self) {
        (self.leader, self.term) = (1 - self.leader, self.term + 1);
        self.send(EngineEvent::JournalReadable { format: self.readable_format() as u32 });
        self.send(EngineEvent::Leads { term: Term(self.term) });
    }

    pub fn reload(&mut self, change: impl FnOnce(&mut Settings)) {
        let mut settings = self.setup.settings(self.leader);
        change(&mut settings);
        self.send(EngineEvent::Reload(Box::new(settings)));
    }

    pub fn run_for(&mut self, seconds: u64) {
        (0..seconds * 1_000 / TICK_MS).for_each(|_| self.tick());
    }

    /// Runs until `is_met`, which is tested at each step. Returns false if that takes more than `seconds`.
    pub fn run_until(&mut self, seconds: u64, is_met: impl Fn(&Self) -> bool) -> bool {
        let deadline = self.time + seconds * 1_000;
        while !is_met(self) && self.time < deadline {
            self.tick();
        }
        is_met(self)
    }

    pub fn tick(&mut self) {
        self.time += TICK_MS;
        if self.time == self.setup.upgraded_at_ms {
            self.engines[self.leader].set_readable_format(JournalFormat::Typed);
        }
        self.world.advance(self.time);
        let (now, requested) = (self.now(), std::mem::take(&mut self.requests.probes));
        for event in self.probe(Daemon::First, &requested) {
            self.engines.iter_mut().for_each(|engine| engine.defer(now, event.clone()));
        }
        // A call takes one step of time, so that the world can change between two phases.
        let calls = std::mem::take(&mut self.requests.calls);
        for member in 0..self.engines.len() {
            let engine = &mut self.engines[member];
            if engine.is_pending() || engine.next_wake().is_some_and(|wake| wake <= now.mono) {
                let effects = engine.process(now, EngineEvent::Tick);
                self.dispatch(if member == self.leader { effects } else { Vec::new() });
            }
        }
        for call in calls {
            let outcome = self.perform(Daemon::First, &call);
            self.send(outcome);
        }
        self.tick_second_daemon();
        self.judge(Daemon::First, Referee::check_state);
    }

    /// Runs the probes that are due or requested.
    fn probe(&mut self, daemon: Daemon, requested: &BTreeSet<ProbeName>) -> Vec<EngineEvent> {
        let mut events = Vec::new();
        if requested.is_empty() && !self.time.is_multiple_of(1_000) {
            return events;
        }
        for (kind, service, region) in self.setup.probes() {
            let probe: ProbeName = self.setup.rename(probe_name(kind, service, region).as_str()).as_str().into();
            let interval = if kind == "traffic" { self.setup.traffic_interval_secs } else { 1 };
            if self.time.is_multiple_of(interval * 1_000) || requested.contains(&probe) {
                let observation = self.world.probe(daemon, kind, service, region);
                events.push(EngineEvent::Probed { probe, started: self.now().mono, observation });
            }
        }
        events
    }

    fn tick_second_daemon(&mut self) {
        let now = self.now();
        let Some(second) = &mut self.second else { return };
        let Requests { probes: requested, calls } = std::mem::take(&mut second.requests);
        let mut events = self.probe(Daemon::Second, &requested);
        for call in calls {
            events.push(self.perform(Daemon::Second, &call));
        }
        let Some(second) = &mut self.second else { return };
        events.into_iter().for_each(|event| second.engine.defer(now, event));
        second.engine.process(now, EngineEvent::Tick).into_iter().for_each(|effect| second.requests.add(effect));
    }

    fn judge(&mut self, daemon: Daemon, check: impl FnOnce(&mut Referee, Scene<'_>) -> Result<(), Violation>) {
        let engine = match (daemon, &self.second) {
            (Daemon::Second, Some(second)) => &second.engine,
            _ => &self.engines[self.leader],
        };
        let scene = Scene {
            world: &self.world,
            setup: self.setup,
            daemon,
            engine,
            notices: &self.notices,
            has_two_daemons: self.second.is_some(),
            time: self.time,
            now: self.now(),
        };
        let result = check(&mut self.referee, scene);
        self.record(result);
    }

    fn record(&mut self, result: Result<(), Violation>) {
        let at_time = |violation: Violation| {
            Violation::new(violation.promise, format!("{} ms: {}", self.time, violation.message))
        };
        self.violation = self.violation.clone().or(result.err().map(at_time));
    }

    fn perform(&mut self, daemon: Daemon, call: &StepCall) -> EngineEvent {
        if call.phase == Phase::Apply && self.world.is_delivered(daemon, call) {
            self.judge(daemon, |referee, scene| referee.check_change(scene, call));
        }
        let outcome = self.world.perform(daemon, call);
        EngineEvent::Outcome { call: call.call, outcome, blocker: self.world.blocker.take() }
    }

    fn send(&mut self, event: EngineEvent) -> Option<Result<Answer, Refusal>> {
        let now = self.now();
        let effects = self.engines[self.leader].process(now, event);
        self.dispatch(effects)
    }

    fn dispatch(&mut self, effects: Vec<EngineEffect>) -> Option<Result<Answer, Refusal>> {
        let (now, mut reply) = (self.now(), None);
        for effect in effects {
            match effect {
                EngineEffect::Journal(records) => {
                    self.judge(Daemon::First, |_, scene| {
                        records.iter().try_for_each(|record| scene.check_start(record))
                    });
                    self.records.extend(records.iter().cloned());
                    if self.setup.is_cluster {
                        drop(
                            self.engines[1 - self.leader]
                                .process(now, EngineEvent::Replicated { records, within: None }),
                        );
                    }
                }
                EngineEffect::Notify(notice) => {
                    self.record(check_no_doubt(&notice));
                    self.notices.push(notice);
                }
                EngineEffect::Reply(answer) => reply = Some(answer),
                other => self.requests.add(other),
            }
        }
        reply
    }

    pub fn command_by(&mut self, by: &str, command: Command) -> Result<Answer, Refusal> {
        let event = EngineEvent::Command { by: by.into(), role: access::Role::Approver, command: command.clone() };
        let answer = self.send(event).expect("a reply")?;
        self.referee.record_command(self.time, &command, &answer);
        Ok(answer)
    }

    pub fn command(&mut self, command: Command) -> Result<Answer, Refusal> {
        self.command_by("ann", command)
    }

    pub fn engine(&self) -> &Engine {
        &self.engines[self.leader]
    }

    pub fn ledger(&self) -> &Ledger {
        self.engines[self.leader].ledger()
    }

    pub fn status(&self) -> StatusView {
        self.engines[self.leader].status(self.now())
    }

    /// Returns the stored active region of a service.
    pub fn active(&self, service: usize) -> usize {
        let active = self.status().placements[service].active.clone();
        REGIONS.iter().position(|region| *region == active.as_str()).expect("a region")
    }

    /// True if each service serves from one region that all others follow, and the daemon says so.
    pub fn is_protected(&self) -> bool {
        let is_in_order = |service: usize| {
            let traffic = self.world.services[service].traffic;
            let follows = |region: usize| {
                self.world.is_streaming(service, region) && self.world.server(service, region).source == Some(traffic)
            };
            self.world.is_writable(service, traffic)
                && (0..self.setup.regions).all(|region| region == traffic || follows(region))
        };
        let is_idle = self.ledger().active_runs().next().is_none() && self.ledger().open_incidents().next().is_none();
        if !is_idle || !(0..self.setup.services).all(is_in_order) {
            return false;
        }
        let status = self.status();
        status.protection.iter().all(|protection| protection.unprotected.is_none())
            && status.placements.iter().zip(&self.world.services).all(|(placement, service)| {
                placement.active.as_str() == REGIONS[service.traffic]
                    && placement.switching_to.is_none()
                    && placement.standbys.iter().all(|standby| standby.state == StandbyState::Ready)
            })
    }

    /// Returns the acknowledged writes of a service that are neither in the region that serves nor saved.
    pub fn missing_writes(&self, service: usize) -> usize {
        let (database, service) =
            (&self.world.services[self.world.database_of(service)], &self.world.services[service]);
        let log = &database.servers[service.traffic].log;
        service
            .acknowledged
            .iter()
            .filter(|write| log.binary_search(write).is_err() && !database.saved.contains(write))
            .count()
    }

    /// Returns the last notices, for the report of a failure.
    pub fn trace(&self) -> String {
        let line = |notice: &Notice| {
            format!("{} ms {:?} {}\n", notice.at.0 - START_WALL_MS, notice.importance, notice.subject)
        };
        let status = self.status();
        let lines: String = self.notices[self.notices.len().saturating_sub(40)..].iter().map(line).collect();
        format!("{lines}{:?}\n{:?}", status.placements, status.protection)
    }
}

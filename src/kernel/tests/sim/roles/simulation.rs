//! Runs real engines against the world, and checks the promises after each step of time.

use std::collections::BTreeSet;
use std::time::Duration;

use failoverd_kernel::journal::state::ledger::Ledger;
use failoverd_kernel::model::*;
use failoverd_kernel::report::view::{StandbyState, StatusView};
use failoverd_kernel::{Answer, Command, Effect, Engine, Event, Refusal};

use super::setup::{REGIONS, RPO_SECS, SERVICES, Setup, Standby, probe_name};
use super::world::{Provider, Status, World, addressed};
use crate::trace::{Violation, ensure};

/// The step of virtual time, in milliseconds.
const TICK_MS: u64 = 200;
/// 2026-01-05T00:00:00Z
const START_WALL_MS: i64 = 1_767_571_200_000;
/// Maximum time for which two primaries may accept writes before a page, in milliseconds.
const MAX_SILENCE_MS: u64 = 5_000;

pub struct Simulation {
    pub world: World,
    pub setup: Setup,
    /// The time in milliseconds.
    pub time: u64,
    pub notices: Vec<Notice>,
    pub records: Vec<Record>,
    /// The first violated promise.
    pub violation: Option<Violation>,
    engines: Vec<Engine>,
    leader: usize,
    term: u64,
    requested_probes: BTreeSet<ProbeName>,
    calls: Vec<StepCall>,
    /// For each service, the time since which two primaries have accepted writes under the current leader.
    split_since: Vec<Option<u64>>,
}

impl Simulation {
    /// Starts the daemons and lets them observe a healthy world.
    pub fn new(setup: Setup) -> Self {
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
            requested_probes: BTreeSet::new(),
            calls: Vec::new(),
            split_since: vec![None; setup.services],
        };
        sim.world.has_pilot_lights = setup.standby == Standby::PilotLight;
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
        Now { mono: MonoTime((self.time + 1_000) * 1_000_000), wall: WallTime(START_WALL_MS + self.time as i64) }
    }

    /// Creates an engine from the journal as it is stored.
    fn new_engine(&self, member: usize) -> Engine {
        let stored = serde_json::to_string(&self.records).expect("JSON");
        let records: Vec<Record> = serde_json::from_str(&stored).expect("the same");
        let mut engine = Engine::new(self.setup.settings(member), &records, self.now()).expect("its own records");
        if self.setup.is_cluster {
            engine.join();
        }
        engine
    }

    /// Crashes the leader and starts it again. In a cluster, the other member takes over.
    pub fn crash(&mut self) {
        self.lose_calls();
        self.engines[self.leader] = self.new_engine(self.leader);
        let now = self.now();
        let effects = self.engines[self.leader].begin(now, "test");
        self.dispatch(effects);
        if self.setup.is_cluster {
            self.elect_other();
        }
    }

    /// Passes the lead to the other member of the cluster.
    pub fn hand_over(&mut self) {
        self.lose_calls();
        let (now, ledger) = (self.now(), Ledger::replay(&self.records).expect("its own records"));
        drop(self.engines[self.leader].step_down(now, ledger, &StepDownReason::ByHand));
        self.elect_other();
    }

    /// Lets every second call in flight reach its target. No outcome comes back.
    fn lose_calls(&mut self) {
        for call in std::mem::take(&mut self.calls).iter().filter(|call| call.call.0.is_multiple_of(2)) {
            self.perform(call);
        }
        self.split_since.fill(None);
    }

    fn elect_other(&mut self) {
        (self.leader, self.term) = (1 - self.leader, self.term + 1);
        self.send(Event::JournalReadable { format: 2 });
        self.send(Event::Leads { term: Term(self.term) });
    }

    pub fn reload(&mut self, change: impl FnOnce(&mut Settings)) {
        let mut settings = self.setup.settings(self.leader);
        change(&mut settings);
        self.send(Event::Reload(Box::new(settings)));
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
        self.world.advance(self.time);
        let (now, requested) = (self.now(), std::mem::take(&mut self.requested_probes));
        let is_round = self.time.is_multiple_of(1_000);
        for (kind, service, region) in self.setup.probes().into_iter().filter(|_| is_round || !requested.is_empty()) {
            let probe = probe_name(kind, service, region);
            if is_round || requested.contains(&probe) {
                let event =
                    Event::Observed { probe, started: now.mono, observation: self.world.probe(kind, service, region) };
                self.engines.iter_mut().for_each(|engine| engine.ingest(now, event.clone()));
            }
        }
        // A call takes one step of time, so that the world can change between two phases.
        let calls = std::mem::take(&mut self.calls);
        for member in 0..self.engines.len() {
            let engine = &mut self.engines[member];
            if engine.is_pending() || engine.next_wake().is_some_and(|wake| wake <= now.mono) {
                let effects = engine.handle(now, Event::Tick);
                self.dispatch(if member == self.leader { effects } else { Vec::new() });
            }
        }
        for call in calls {
            let outcome = self.perform(&call);
            self.send(Event::Outcome { call: call.call, outcome });
        }
        for service in 0..if self.setup.has_database { self.setup.services } else { 0 } {
            let result = self.check_primaries(service);
            self.record(result);
        }
    }

    fn record(&mut self, result: Result<(), Violation>) {
        let at_time = |violation: Violation| {
            Violation::new(violation.promise, format!("{} ms: {}", self.time, violation.message))
        };
        self.violation = self.violation.clone().or(result.err().map(at_time));
    }

    fn perform(&mut self, call: &StepCall) -> CallOutcome {
        if call.phase == Phase::Apply {
            let result = self.check_change(call);
            self.record(result);
        }
        self.world.perform(call)
    }

    /// Two primaries never accept writes in silence.
    fn check_primaries(&mut self, service: usize) -> Result<(), Violation> {
        let is_split = (0..self.setup.regions).filter(|region| self.world.is_writable(service, *region)).count() > 1;
        let since = &mut self.split_since[service];
        *since = since.or(Some(self.time)).filter(|_| is_split);
        let Some(since) = since.filter(|since| self.time == since + MAX_SILENCE_MS) else { return Ok(()) };
        let is_page = |notice: &Notice| {
            notice.kind == NoticeKind::TwoPrimaries
                && notice.subject.contains(SERVICES[service])
                && notice.importance == Importance::Page
                && notice.at >= WallTime(START_WALL_MS + since as i64 - MAX_SILENCE_MS as i64)
        };
        // Two standbys may return while the active region is down, which has paged.
        let is_outage =
            || self.ledger().open_incidents().any(|incident| incident.scenario.as_str().starts_with(SERVICES[service]));
        ensure(self.notices.iter().any(is_page) || is_outage(), "L5", || {
            format!("two primaries of {} in silence", SERVICES[service])
        })
    }

    /// A switchover loses nothing, a failover no more than the RPO, and the region that serves is not overwritten.
    fn check_change(&self, call: &StepCall) -> Result<(), Violation> {
        let ([service, region, source], run) = (addressed(call), &self.ledger().runs[&call.run]);
        let is_serving = self.world.services[service].traffic == region && self.world.is_writable(service, region);
        let lost = || self.world.only_in(service, source, region);
        match (call.step.as_str(), &run.trigger) {
            ("promote", _) if run.kind == RunKind::Graceful => {
                // A source that restarts lifts its fence, which no probe can see at once.
                let has_lost_fence = !self.world.services[service].servers[source].is_fenced;
                ensure(lost().is_empty() || has_lost_fence, "S17", || format!("{} loses {:?}", call.run, lost()))
            }
            ("promote", Trigger::Automatic) if !self.setup.is_managed => {
                let limit = (RPO_SECS + 2) * 1_000 / TICK_MS;
                ensure(lost().len() as u64 <= limit, "S5", || format!("{} loses {} writes", call.run, lost().len()))
            }
            (_, Trigger::Reprotect { .. } | Trigger::TwoPrimaries { .. }) => {
                let is_harmless = !is_serving
                    || self.ledger().active_run_of(&SERVICES[service].into()).is_some_and(|other| other.id != run.id);
                ensure(is_harmless, "S17", || format!("{} changes the region that serves", call.run))
            }
            _ => Ok(()),
        }
    }

    fn send(&mut self, event: Event) -> Option<Result<Answer, Refusal>> {
        let now = self.now();
        let effects = self.engines[self.leader].handle(now, event);
        self.dispatch(effects)
    }

    fn dispatch(&mut self, effects: Vec<Effect>) -> Option<Result<Answer, Refusal>> {
        let (now, mut reply) = (self.now(), None);
        for effect in effects {
            match effect {
                Effect::Journal(records) => {
                    self.records.extend(records.iter().cloned());
                    if self.setup.is_cluster {
                        drop(self.engines[1 - self.leader].handle(now, Event::Replicated { records, within: None }));
                    }
                }
                Effect::Notify(notice) => self.notices.push(notice),
                Effect::ProbeNow(probe) => drop(self.requested_probes.insert(probe)),
                Effect::Call(call) => self.calls.push(*call),
                Effect::Reply(answer) => reply = Some(answer),
                _ => {}
            }
        }
        reply
    }

    pub fn command_by(&mut self, by: &str, command: Command) -> Result<Answer, Refusal> {
        self.send(Event::Command { by: by.into(), role: access::Role::Approver, command }).expect("a reply")
    }

    pub fn command(&mut self, command: Command) -> Result<Answer, Refusal> {
        self.command_by("ann", command)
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
                self.world.is_streaming(service, region)
                    && self.world.services[service].servers[region].source == Some(traffic)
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
        let service = &self.world.services[service];
        let log = &service.servers[service.traffic].log;
        service
            .acknowledged
            .iter()
            .filter(|write| log.binary_search(write).is_err() && !service.saved.contains(write))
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

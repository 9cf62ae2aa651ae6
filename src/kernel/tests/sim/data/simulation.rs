//! Runs a real engine against the two-region world, with the data checker attached.

use failoverd_kernel::journal::state::run::{RunLedger, StepState};
use failoverd_kernel::model::*;
use failoverd_kernel::report::protection::{Announcer, Reason};
use failoverd_kernel::report::view::StatusView;
use failoverd_kernel::{Answer, Command, Engine, EngineEffect, EngineEvent, Refusal};

use super::checker::DataChecker;
use super::setup::{SCENARIO, Setup};
use super::world::{EAST, WEST, World};
use crate::support::{Requests, now_at};
use crate::trace::Violation;

/// The step of virtual time, in milliseconds.
const TICK_MS: u64 = 100;

pub struct Simulation {
    pub world: World,
    pub engine: Engine,
    pub notices: Vec<Notice>,
    pub records: Vec<JournalRecord>,
    /// The first violated promise.
    pub violation: Option<Violation>,
    /// An action kind and the region that fails when a step of that kind is applied.
    pub fail_region_on: Option<(&'static str, usize)>,
    setup: Setup,
    checker: DataChecker,
    announcer: Announcer,
    requests: Requests,
}

impl Simulation {
    pub fn new(setup: Setup, world: World) -> Self {
        crate::choose_packing();
        let engine = Engine::from_records(setup.settings(), &[], now_at(0)).expect("no record");
        let mut sim = Self {
            world,
            engine,
            notices: Vec::new(),
            records: Vec::new(),
            violation: None,
            fail_region_on: None,
            setup,
            checker: DataChecker::new(setup),
            announcer: Announcer::default(),
            requests: Requests::default(),
        };
        sim.restart();
        sim
    }

    fn now(&self) -> Now {
        now_at(self.world.now)
    }

    /// Crashes the daemon and restarts it from its journal.
    pub fn restart(&mut self) {
        self.engine = Engine::from_records(self.setup.settings(), &self.records, self.now()).expect("its own records");
        self.announcer = Announcer::default();
        self.requests.calls.clear();
        self.checker.on_restart(self.world.now);
        let effects = self.engine.start(self.now(), "test");
        self.dispatch(effects);
    }

    pub fn run_for(&mut self, seconds: u64) {
        (0..seconds * 1_000 / TICK_MS).for_each(|_| self.tick());
    }

    pub fn tick(&mut self) {
        self.world.advance(self.world.now + TICK_MS);
        let is_round = self.world.now.is_multiple_of(1_000);
        let requested = std::mem::take(&mut self.requests.probes);
        for probe in ["api", "backup-api", "db", "standby"]
            .into_iter()
            .filter(|name| is_round || requested.contains(&ProbeName::from(*name)))
        {
            let observation = match probe {
                "api" => self.world.probe_api(EAST),
                "backup-api" => self.world.probe_api(WEST),
                "db" => self.world.probe_database(EAST, Some(Role::Primary)),
                _ => self.world.probe_database(WEST, self.setup.expects_replica.then_some(Role::Replica)),
            };
            self.send_event(EngineEvent::Probed { probe: probe.into(), started: self.now().mono, observation });
        }
        // A call takes one tick, so that the world can change between two phases.
        for call in std::mem::take(&mut self.requests.calls) {
            self.perform_call(&call);
        }
        if self.engine.next_wake().is_some_and(|wake| wake <= self.now().mono) {
            self.send_event(EngineEvent::Tick);
        }
        if self.world.now.is_multiple_of(2_000) {
            let status = self.status();
            let notices = self.announcer.update(self.now(), &status.protection, Importance::Info);
            self.dispatch(notices.into_iter().map(EngineEffect::Notify).collect());
            let checked = self.checker.check_state(&self.world, &status);
            self.violation = self.violation.take().or(checked.err());
        }
    }

    fn perform_call(&mut self, call: &StepCall) {
        if call.phase == Phase::Apply {
            let checked = self.checker.check_change(&mut self.world, call, &self.records);
            self.violation = self.violation.take().or(checked.err());
        }
        let outcome = self.world.perform_call(call);
        if let Some((_, side)) =
            self.fail_region_on.take_if(|(verb, _)| call.phase == Phase::Apply && call.step.as_str() == *verb)
        {
            self.world.set_region(side, false);
        }
        self.send_event(EngineEvent::Outcome { call: call.call, outcome, blocker: None });
    }

    fn send_event(&mut self, event: EngineEvent) {
        let effects = self.engine.process(self.now(), event);
        self.dispatch(effects);
    }

    fn dispatch(&mut self, effects: Vec<EngineEffect>) -> Option<Result<Answer, Refusal>> {
        let mut reply = None;
        for effect in effects {
            match effect {
                EngineEffect::Journal(records) => self.records.extend(records),
                EngineEffect::Notify(notice) => {
                    self.checker.on_notice(self.world.now, &notice);
                    self.notices.push(notice);
                }
                EngineEffect::Reply(answer) => reply = Some(answer),
                other => self.requests.add(other),
            }
        }
        reply
    }

    pub fn command_by(&mut self, by: &str, command: Command) -> Result<Answer, Refusal> {
        let event = EngineEvent::Command { by: by.into(), role: access::Role::Approver, command };
        let effects = self.engine.process(self.now(), event);
        self.dispatch(effects).expect("a reply to every command")
    }

    pub fn command(&mut self, command: Command) -> Result<Answer, Refusal> {
        self.command_by("ann", command)
    }

    pub fn failback(&mut self, discard: bool) -> Result<Answer, Refusal> {
        self.command(Command::Failback { scenario: SCENARIO.into(), discard })
    }

    pub fn execute(&mut self, plan: &str, allowed_seconds: Option<u64>) -> Result<Answer, Refusal> {
        self.command(Command::Execute {
            plan: plan.into(),
            parameters: Arguments::new(),
            kind: RunKind::Graceful,
            allow_data_loss: allowed_seconds.map(HumanDuration::secs),
            incident: None,
            anyway: false,
        })
    }

    pub fn status(&self) -> StatusView {
        self.engine.status(self.now())
    }

    pub fn unprotected_reason(&self) -> Option<Reason> {
        self.status().protection[0].reason()
    }

    /// Returns the run and step that a guard has stopped, and the reason.
    pub fn guard_stop(&self) -> Option<(RunId, StepName, StopReason)> {
        let runs = self.status().runs;
        runs.iter().find_map(|run| {
            run.steps.iter().find_map(|step| Some((run.id.clone(), step.name.clone(), step.stopped_by?)))
        })
    }

    /// Returns the latest run of a plan.
    pub fn latest_run(&self, plan: &str) -> Option<&RunLedger> {
        self.engine.ledger().runs.values().rfind(|run| run.plan.name.as_str() == plan)
    }

    /// Returns a step that has stopped for any reason, with its run.
    pub fn stopped_step(&self) -> Option<(RunId, StepName)> {
        self.engine.ledger().active_runs().find_map(|run| {
            let index = run.steps.iter().position(|step| matches!(step.state, StepState::Parked { .. }))?;
            Some((run.id.clone(), run.plan.steps[index].name.clone()))
        })
    }
}

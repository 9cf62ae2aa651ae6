//! Runs a daemon with the hand-written configuration, and gives it the commands of operators.

use std::time::Duration;

use super::checker::{Violation, traffic};
use super::setup::{SCENARIO, Setup};
use super::surroundings::Surroundings;
use crate::backtest::driver::{CLOCK_START, Driver, Environment, Evaluation};
use crate::simulation::player::DEFAULT_START;
use crate::simulation::trace::Kind;
use kernel::journal::state::run::{RunLedger, StepState};
use kernel::model::*;
use kernel::report::protection::{Announcer, Reason};
use kernel::report::view::StatusView;
use kernel::{Answer, Engine, EngineEvent, OperatorCommand as Command, Refusal};

/// The step of virtual time.
const TICK: Duration = Duration::from_millis(100);
/// The interval at which the status is read and checked.
const STATUS_INTERVAL: Duration = Duration::from_secs(2);
/// The time for which a diverged standby has written on its own. The primary does not get as far in any history.
const DIVERGED_FOR: Duration = Duration::from_secs(3_600);
const START: Now = Now { mono: CLOCK_START, wall: DEFAULT_START };

pub(super) struct Simulation {
    pub(super) outside: Surroundings,
    driver: Driver,
    announcer: Announcer,
    next_status: MonoTime,
}

/// Starts a daemon from the journal, which may be empty.
fn start_daemon(outside: &mut Surroundings, now: Now) -> Driver {
    let engine = Engine::from_records(outside.model.settings.clone(), &outside.records, now).expect("its own records");
    let mut driver = Driver::with_engine(engine, now, Evaluation::EachInput);
    (0..outside.model.settings.probes.len()).for_each(|probe| driver.schedule(probe, Duration::from_secs(1)));
    outside.checker.on_start(now.mono);
    driver.begin(outside);
    driver
}

impl Simulation {
    pub(super) fn new(setup: Setup) -> Self {
        Self::start(Surroundings::new(setup, START), START)
    }

    pub(super) fn with_diverged_standby(setup: Setup) -> Self {
        let mut outside = Surroundings::new(setup, START);
        outside.diverge_standby(DIVERGED_FOR);
        Self::start(outside, Now { mono: START.mono + DIVERGED_FOR, wall: START.wall + DIVERGED_FOR })
    }

    fn start(mut outside: Surroundings, now: Now) -> Self {
        let driver = start_daemon(&mut outside, now);
        Self { outside, driver, announcer: Announcer::default(), next_status: now.mono + STATUS_INTERVAL }
    }

    /// Crashes the daemon and restarts it from its journal.
    pub(super) fn restart(&mut self) {
        self.outside.note("the daemon restarts".to_owned());
        self.driver = start_daemon(&mut self.outside, self.driver.now());
        self.announcer = Announcer::default();
    }

    pub(super) fn run_for(&mut self, seconds: u64) {
        let end = self.driver.now().mono + Duration::from_secs(seconds);
        while self.driver.now().mono < end {
            self.tick();
        }
    }

    /// Runs until `is_met`, which is tested at each step.
    #[track_caller]
    pub(super) fn run_until(&mut self, is_met: impl Fn(&Self) -> bool) {
        let deadline = self.driver.now().mono + Duration::from_secs(60);
        while !is_met(self) {
            assert!(self.driver.now().mono < deadline, "not within a minute");
            self.tick();
        }
    }

    fn tick(&mut self) {
        self.driver.run_until(self.driver.now().mono + TICK, &mut self.outside);
        let now = self.driver.now();
        self.outside.end_tick(now);
        if now.mono >= self.next_status {
            self.next_status = now.mono + STATUS_INTERVAL;
            let status = self.status();
            for notice in self.announcer.update(now, &status.protection, Importance::Info) {
                self.outside.notify(notice, self.driver.engine());
            }
            self.outside.checker.check_state(&self.outside.world, &status);
        }
    }

    pub(super) fn engine(&self) -> &Engine {
        self.driver.engine()
    }

    /// Returns the region to which the record leads.
    pub(super) fn traffic(&self) -> usize {
        traffic(&self.outside.world)
    }

    /// Returns the first promise that was broken.
    pub(super) fn violation(&self) -> Option<&Violation> {
        self.outside.checker.violation.as_ref()
    }

    pub(super) fn timeline(&self) -> String {
        let entries = self.outside.world.trace.entries.iter();
        let mark = |kind| if kind == Kind::Given { "> " } else { "" };
        entries.map(|entry| format!("{:7.1} {}{}\n", entry.at.as_secs_f64(), mark(entry.kind), entry.text)).collect()
    }

    pub(super) fn command_by(&mut self, by: &str, command: Command) -> Result<Answer, Refusal> {
        self.outside.note(format!("{command:?}"));
        let event = EngineEvent::OperatorCommand { by: by.into(), role: access::Role::Approver, command };
        let reply = self.driver.handle(event, &mut self.outside).expect("a reply to every command");
        if let Err(refusal) = &reply {
            self.outside.note(format!("refused: {refusal}"));
        }
        reply
    }

    pub(super) fn command(&mut self, command: Command) -> Result<Answer, Refusal> {
        self.command_by("ann", command)
    }

    pub(super) fn failback(&mut self, discard: bool) -> Result<Answer, Refusal> {
        self.command(Command::Failback { scenario: SCENARIO.into(), discard })
    }

    pub(super) fn execute(&mut self, plan: &str, allowed_seconds: Option<u64>) -> Result<Answer, Refusal> {
        self.command(Command::Execute {
            plan: plan.into(),
            parameters: Arguments::new(),
            kind: RunKind::Graceful,
            allow_data_loss: allowed_seconds.map(HumanDuration::secs),
            incident: None,
            anyway: false,
        })
    }

    pub(super) fn status(&self) -> StatusView {
        self.engine().status(self.driver.now())
    }

    pub(super) fn unprotected_reason(&self) -> Option<Reason> {
        self.status().protection[0].reason()
    }

    /// Returns the run and step that a guard has stopped, and the reason.
    pub(super) fn guard_stop(&self) -> Option<(RunId, StepName, StopReason)> {
        let runs = self.status().runs;
        runs.iter().find_map(|run| {
            run.steps.iter().find_map(|step| Some((run.id.clone(), step.name.clone(), step.stopped_by?)))
        })
    }

    /// Returns the latest run of a plan.
    pub(super) fn latest_run(&self, plan: &str) -> Option<&RunLedger> {
        self.engine().ledger().runs.values().rfind(|run| run.plan.name.as_str() == plan)
    }

    /// Returns a step that has stopped for any reason, with its run.
    pub(super) fn stopped_step(&self) -> Option<(RunId, StepName)> {
        self.engine().ledger().active_runs().find_map(|run| {
            let index = run.steps.iter().position(|step| matches!(step.state, StepState::Parked { .. }))?;
            Some((run.id.clone(), run.plan.steps[index].name.clone()))
        })
    }
}

/// A case that fails prints its timeline.
impl Drop for Simulation {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", self.timeline());
        }
    }
}

//! The operator of an example in the product's simulator, who answers every request and does every task.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use failoverd::Stepwise;
use failoverd::config::Loaded;
use kernel::journal::state::run::StepState;
use kernel::model::*;
use kernel::{Answer, Command, Engine, Refusal};

/// 2026-03-02T10:02:00Z, a Monday.
const START_WALL_MS: i64 = 1_772_445_720_000;
/// Time until the on-call operator has read a page and responds to a request.
const RESPONSE_TIME: Duration = Duration::from_secs(120);
/// Time that an operator needs for a task.
const TASK_DURATION: Duration = Duration::from_secs(300);

/// The faults of a simulation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Faults {
    /// The probes that are down.
    pub down: BTreeSet<ProbeName>,
    /// The steps that their targets refuse.
    pub refused: BTreeSet<StepName>,
}

/// One simulation of an example, with its operator.
pub struct Rehearsal {
    pub simulator: Stepwise,
    /// The time at which the first probe went down.
    pub outage_start: WallTime,
    /// The completed steps, with their plans.
    pub completed_steps: BTreeSet<(PlanName, StepName)>,
    faults: Faults,
    /// The journal's last sequence number when the operator last checked.
    handled_seq: u64,
    /// The operator's scheduled commands and their times.
    scheduled_commands: BTreeMap<String, (MonoTime, Command)>,
}

impl Rehearsal {
    /// Creates a simulation whose probes run once a minute, for tests that ignore timing. It runs ten times faster.
    pub fn coarse(loaded: &Loaded) -> Self {
        let (minute, mut loaded) = (HumanDuration::secs(60), loaded.clone());
        for probe in loaded.settings.probes.iter_mut().filter(|probe| probe.interval < minute && probe.window.is_none())
        {
            (probe.interval, probe.fast_interval, probe.max_age) = (minute, minute, HumanDuration::secs(300));
            (probe.fall, probe.rise) = (1, 1);
        }
        Self::new(&loaded)
    }

    pub fn new(loaded: &Loaded) -> Self {
        Self {
            simulator: Stepwise::new(loaded, WallTime(START_WALL_MS)),
            outage_start: WallTime(START_WALL_MS),
            completed_steps: BTreeSet::new(),
            faults: Faults::default(),
            handled_seq: 0,
            scheduled_commands: BTreeMap::new(),
        }
    }

    pub fn engine(&self) -> &Engine {
        self.simulator.engine()
    }

    pub fn now(&self) -> Now {
        self.simulator.now()
    }

    fn given(&mut self, sentence: &str) {
        self.simulator.given(sentence).unwrap_or_else(|mistake| panic!("{sentence}: {mistake}"));
    }

    pub fn inject(&mut self, faults: Faults) {
        faults.down.iter().for_each(|probe| self.given(&format!("{probe} is down")));
        faults.refused.iter().for_each(|step| self.given(&format!("step {step} fails")));
        (self.faults, self.outage_start) = (faults, self.now().wall);
    }

    /// Ends all faults. A region that its service has left stays lost.
    pub fn clear_faults(&mut self) {
        let has_moved = |scenario: &&ScenarioSettings| {
            let active = self.engine().ledger().active_region(&scenario.service);
            scenario.regions.as_ref().is_some_and(|pair| pair.is_initial && active == Some(&pair.to))
        };
        let pairs =
            self.engine().settings().scenarios.iter().filter(has_moved).flat_map(|scenario| &scenario.replication);
        let lost: Vec<ProbeName> = pairs.filter_map(|pair| pair.primary.clone()).collect();
        self.given("everything is repaired");
        lost.iter().for_each(|probe| self.given(&format!("{probe} is down")));
    }

    pub fn command(&mut self, command: Command) -> Result<Answer, Refusal> {
        self.simulator.command("ann", &command.into())
    }

    pub fn run_for(&mut self, time: Duration) {
        let end = self.now().mono + time;
        while self.now().mono < end {
            self.advance(end);
        }
    }

    /// Runs until no run is active, or for `at_most`.
    pub fn run_until_idle(&mut self, at_most: Duration) {
        let end = self.now().mono + at_most;
        while self.now().mono < end && self.engine().ledger().active_runs().next().is_some() {
            self.advance(end);
        }
    }

    /// Advances to the next event, but not past `end`.
    fn advance(&mut self, end: MonoTime) {
        self.simulator.step(self.scheduled_commands.values().map(|(at, _)| *at).fold(end, MonoTime::min));
        let now = self.now().mono;
        for (_, (_, command)) in Vec::from_iter(self.scheduled_commands.extract_if(.., |_, (at, _)| *at <= now)) {
            // The command may have become obsolete meanwhile.
            let _refused = self.command(command);
        }
        // New requests and completed steps both appear in the journal, so check only when it has grown.
        let seq = self.engine().ledger().seq;
        if std::mem::replace(&mut self.handled_seq, seq) != seq {
            self.simulate_operator();
        }
    }

    /// Schedules the on-call operator's responses to open requests, and marks probes that the steps have repaired as
    /// up.
    fn simulate_operator(&mut self) {
        let mut commands: Vec<(String, Duration, Command)> = Vec::new();
        for incident in self.simulator.engine().ledger().open_incidents() {
            let id = incident.id.clone();
            if incident.told.answered.is_none() && incident.asked.is_none() {
                commands.push((format!("ack {id}"), RESPONSE_TIME * 2, Command::Ack { incident: id.clone() }));
            }
            if incident.asked.is_some() && incident.answered.is_none() {
                let approve =
                    Command::Approve { incident: id.clone(), plan_hash: None, epoch: None, allow_data_loss: None };
                commands.push((format!("approve {id}"), RESPONSE_TIME, approve));
            }
        }
        let mut repaired = Vec::new();
        for run in self.simulator.engine().ledger().active_runs() {
            for (index, step) in run.plan.steps.iter().enumerate() {
                let state = &run.steps[index].state;
                if let StepState::Ended(StepEnd::Done { .. }) = state {
                    self.completed_steps.insert((run.plan.name.clone(), step.name.clone()));
                }
                let is_waiting = matches!(state, StepState::Pending | StepState::Parked { .. }) && run.is_ready(index);
                if !is_waiting {
                    continue;
                }
                let (run_id, name) = (Some(run.id.clone()), step.name.clone());
                if matches!(state, StepState::Parked { .. }) {
                    let command = Command::StepSkip { run: run_id, step: name.clone() };
                    commands.push((format!("{} {name} stands still", run.id), TASK_DURATION, command));
                    continue;
                }
                match &step.work {
                    Work::Approval { .. } => {
                        let command = Command::StepApprove { run: run_id, step: name.clone() };
                        commands.push((format!("{} {name}", run.id), RESPONSE_TIME, command));
                    }
                    Work::Task { .. } => {
                        let command = Command::StepDone { run: run_id, step: name.clone(), note: None };
                        commands.push((format!("{} {name}", run.id), TASK_DURATION, command));
                    }
                    // Assume that the preceding steps have repaired the probe's target.
                    Work::VerifyProbe { probe, .. } => repaired.push(probe.clone()),
                    _ => {}
                }
            }
        }
        for task in self.simulator.engine().status(self.now()).tasks {
            let command = Command::StepDone { run: Some(task.run.clone()), step: task.step.clone(), note: None };
            commands.push((format!("{} {}", task.run, task.step), TASK_DURATION, command));
        }
        for run in self.simulator.engine().ledger().runs.values().filter(|run| run.ended.is_some()) {
            let steps = run.steps.iter().zip(&run.plan.steps);
            let done = steps.filter(|(step, _)| matches!(step.state, StepState::Ended(StepEnd::Done { .. })));
            self.completed_steps.extend(done.map(|(_, step)| (run.plan.name.clone(), step.name.clone())));
        }
        for probe in repaired {
            if self.faults.down.remove(&probe) {
                self.given(&format!("{probe} is up"));
            }
        }
        self.scheduled_commands.retain(|key, _| commands.iter().any(|(wanted_key, ..)| wanted_key == key));
        for (key, after, command) in commands {
            self.scheduled_commands.entry(key).or_insert((self.simulator.now().mono + after, command));
        }
    }
}

/// False for the way back of a declared service. Each example's `failoverd.test.toml` plays that.
pub fn applies_at_start(scenario: &ScenarioSettings) -> bool {
    scenario.regions.as_ref().is_none_or(|pair| pair.is_initial)
}

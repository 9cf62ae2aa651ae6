//! The in-memory state of all runs.

use std::collections::{BTreeSet, HashMap};

use crate::journal::evidence::Budget;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::execution::touch::TouchIndex;
use crate::model::indexes::StepIndex;
use crate::model::settings::index_by_name;
use crate::model::{
    AdjustmentKind, CallId, MonoTime, Phase, Plan, PlanName, ProbeName, Purpose, RunId, ScenarioName, Settings,
    WallTime,
};
use crate::plan::backup::BackupPlan;
use crate::run::guards::approvers::ApprovalRequirements;
use crate::run::parameters::ActionFacts;
use crate::run::parameters::touched_by;
use crate::run::state::activity::{Activity, ActivityState};
use crate::run::state::budgets::Budgets;
use crate::run::state::drill_schedule::DrillScheduler;
use crate::run::state::driver::Driver;
use crate::run::state::driver_index::DriverIndex;
use crate::run::state::shared::SharedStep;
use crate::run::state::waiting::WaitingMoves;

/// The next announcement or start of a scheduled switchover. It is derived from the settings and the journal.
#[derive(Clone, Copy, Debug)]
pub(super) enum NextSwitchover {
    Unknown,
    Never,
    At(WallTime, MonoTime),
}

/// The active runs, and the state that future runs depend on.
#[derive(Debug)]
pub(crate) struct Runs {
    /// The drivers of the active runs, in start order.
    pub(super) drivers: Vec<Driver>,
    pub(super) index: DriverIndex,
    /// The resources that the active runs change.
    resources: TouchIndex<(RunId, StepIndex)>,
    /// The steps whose result another run has reused. They are no longer compensated.
    pub(super) relied_on: BTreeSet<(RunId, StepIndex)>,
    /// The id of the newest call.
    next_call: u64,
    /// The recovery budget of each scenario.
    pub(super) budgets: Budgets,

    pub(super) drill_schedule: DrillScheduler,
    pub(super) next_switchover: NextSwitchover,
    /// The time at which a pending resize is due. Each evaluation derives it anew.
    pub(super) next_resize: Option<MonoTime>,
    /// The sequence number of the newest record when the pending resizes were last visited.
    pub(super) resizes_seen_at: u64,
    /// Metadata about action kinds.
    pub(super) facts: ActionFacts,
    /// True if the engine's caller checks the planned moves.
    pub(crate) checks_moves: bool,
    pub(crate) waiting: WaitingMoves,
    /// The changes that require several approvers.
    approvals: ApprovalRequirements,
}

impl Runs {
    /// `last_record_at` is the time of the previous process's newest record.
    pub(crate) fn new(last_record_at: Option<WallTime>) -> Self {
        Self {
            drivers: Vec::new(),
            index: DriverIndex::default(),
            resources: TouchIndex::default(),
            relied_on: BTreeSet::new(),
            next_call: 0,
            // Measurements from earlier processes count from the start.
            budgets: Budgets::unknown(),
            drill_schedule: DrillScheduler::new(last_record_at),
            next_switchover: NextSwitchover::Unknown,
            next_resize: None,
            resizes_seen_at: 0,
            facts: ActionFacts::default(),
            checks_moves: false,
            waiting: WaitingMoves::default(),
            approvals: ApprovalRequirements::default(),
        }
    }

    /// True if a precheck or a step may wait for a result of the probe.
    pub(crate) fn is_awaiting(&mut self, ledger: &Ledger, probe: &ProbeName) -> bool {
        self.index.update(ledger, &self.drivers).of_probe(probe).next().is_some()
    }

    /// Returns the times at which a timer expires.
    pub(crate) fn wakeups(&self) -> impl Iterator<Item = MonoTime> {
        let switchover = if let NextSwitchover::At(_, wake) = self.next_switchover { Some(wake) } else { None };
        let starts =
            [self.drill_schedule.wake, self.drill_schedule.plan_wake, switchover, self.next_resize, self.waiting.wake];
        self.drivers.iter().filter_map(Driver::earliest_wake).chain(starts.into_iter().flatten())
    }

    /// Returns the time at which the drill at this position is due, if that is known.
    pub(crate) fn drill_due_at(&self, index: usize) -> Option<WallTime> {
        self.drill_schedule.next.get(index)?.at
    }

    /// Returns the driver of a run, if the run is active.
    pub(crate) fn driver(&self, run: &RunId) -> Option<&Driver> {
        index_by_name(&self.drivers, run, |driver| &driver.run).map(|position| &self.drivers[position])
    }

    pub(crate) fn driver_mut(&mut self, run: &RunId) -> Option<&mut Driver> {
        index_by_name(&self.drivers, run, |driver| &driver.run).map(|position| &mut self.drivers[position])
    }

    /// Discards the index of the drivers, because any of them may change.
    pub(crate) fn invalidate_index(&mut self) {
        self.index = DriverIndex::default();
    }

    pub(crate) fn drivers(&self) -> &[Driver] {
        &self.drivers
    }

    pub(crate) fn drivers_mut(&mut self) -> &mut [Driver] {
        &mut self.drivers
    }

    /// Returns the recovery budget of each scenario.
    pub(crate) fn budgets(&self) -> &[Budget] {
        &self.budgets.all
    }

    pub(crate) fn facts(&self) -> &ActionFacts {
        &self.facts
    }

    pub(crate) fn set_facts(&mut self, facts: ActionFacts) {
        self.facts = facts;
    }

    /// Recomputes which changes require several approvers. Returns the scenarios that require more than they configure.
    pub(crate) fn update_approval_requirements(&mut self, settings: &Settings) -> HashMap<ScenarioName, u32> {
        self.approvals = ApprovalRequirements::new(settings, &self.facts);
        self.approvals.raised_scenarios(settings, &self.facts)
    }

    /// Returns the number of approvers required to run a plan, at least 1.
    pub(crate) fn required_approvers(&self, plan: &Plan) -> u32 {
        self.approvals.required_approvers(plan, &self.facts)
    }

    /// Discards the values derived from the former settings.
    pub(crate) fn reconfigure(&mut self) {
        self.drill_schedule.invalidate();
        self.next_switchover = NextSwitchover::Unknown;
        self.invalidate_budgets();
    }

    /// Stops driving all runs, because this member no longer leads.
    pub(crate) fn reset(&mut self, now: WallTime) {
        self.drivers.clear();
        self.waiting = WaitingMoves::default();
        self.invalidate_index();
        self.next_switchover = NextSwitchover::Unknown;
        self.restart_drill_schedule(now);
        self.invalidate_budgets();
    }

    /// Restarts the drill schedule from a time at which a leader was known to be alive.
    pub(crate) fn restart_drill_schedule(&mut self, alive_at: WallTime) {
        self.drill_schedule = DrillScheduler::new(Some(alive_at));
    }

    pub(crate) fn snapshot(&self) -> RunsSnapshot {
        RunsSnapshot {
            drill_schedule: self.drill_schedule.clone(),
            budgets: self.budgets.clone(),
            next_call: self.next_call,
        }
    }

    /// Restores the state that a checkpoint saved.
    pub(crate) fn restore(&mut self, drivers: Vec<Driver>, saved: RunsSnapshot) {
        self.drivers = drivers;
        self.invalidate_index();
        (self.drill_schedule, self.budgets, self.next_call) = (saved.drill_schedule, saved.budgets, saved.next_call);
    }

    /// Marks all budgets as stale, because the settings that they are compared with have changed.
    pub(crate) fn invalidate_budgets(&mut self) {
        self.budgets.stale = true;
    }

    /// Marks the budgets of a plan as stale after a new measurement.
    pub(crate) fn invalidate_plan_budget(&mut self, plan: &PlanName) {
        self.budgets.measured.insert(plan.clone());
    }

    pub(crate) fn next_call_id(&mut self) -> CallId {
        self.next_call += 1;
        CallId(self.next_call)
    }

    /// Registers a starting run's resources and returns the steps that it shares with active runs.
    pub(crate) fn register_shared_steps(
        &mut self,
        ledger: &Ledger,
        run: &RunLedger,
        delegated: &[SharedStep],
    ) -> Vec<SharedStep> {
        if self.drivers.is_empty() {
            self.resources = TouchIndex::default();
        }
        let mut touches = touched_by(&run.plan, &self.facts);
        touches.retain(|(step, _)| !run.defers(*step) && delegated.iter().all(|shared| shared.step != *step));
        let mut shared = Vec::new();
        for (step, touch) in &touches {
            let earlier = self.resources.overlapping(touch);
            shared.extend(earlier.into_iter().map(|with| SharedStep { step: *step, with: with.clone() }));
        }
        // No run waits for a restore of rows, which may last for hours and gives way to a move.
        if BackupPlan::of(&run.plan).is_none() {
            touches.into_iter().for_each(|(step, touch)| self.resources.insert(touch, (run.id.clone(), step)));
        }
        shared.dedup();
        if run.resize().is_some_and(|resize| resize.change == AdjustmentKind::Disconnect) {
            // It changes no data, and a rejoin may take hours.
            shared.retain(|SharedStep { with: (other, _), .. }| !ledger.runs[other].is_reprotect());
        }
        if !run.purpose.is_upkeep() {
            // The rejoin of an optional database may take hours, and the service can do without it.
            shared.retain(|SharedStep { step, with: (other, _) }| {
                !run.plan.steps[*step].terms.is_of_optional_part()
                    || ledger.runs[other].resize().is_none_or(|resize| resize.change != AdjustmentKind::Rejoin)
            });
        }
        if matches!(run.purpose, Purpose::TwoPrimaries { .. }) {
            // A fence must not wait for a step that comes after one stopped by the two primaries.
            shared.retain(|SharedStep { with: (other, step), .. }| ledger.runs[other].is_step_ready(*step));
        }
        shared
    }

    pub(crate) fn run_with_change_in_flight(&self) -> Option<&RunId> {
        let is_change = |activity: &Activity| {
            matches!(activity.state, ActivityState::Calling { phase: Phase::Apply | Phase::Compensate, .. })
        };
        self.drivers.iter().find(|driver| driver.steps.iter().any(is_change)).map(|driver| &driver.run)
    }
}

/// The state that a checkpoint saves in addition to the drivers.
pub(crate) struct RunsSnapshot {
    pub(crate) drill_schedule: DrillScheduler,
    pub(crate) budgets: Budgets,
    pub(crate) next_call: u64,
}

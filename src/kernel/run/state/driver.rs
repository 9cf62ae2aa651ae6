//! The in-memory state of an active run. All of it can be recovered by observing.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::{CallId, Gate, MonoTime, Now, Phase, RunId, StepEnd};
use crate::plan::moves::moves;
use crate::run::state::activity::{Activity, ObservedChange};
use crate::run::state::precheck::Precheck;
use crate::run::state::shared::SharedStep;

/// The in-memory state of an active run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Driver {
    pub(crate) run: RunId,
    #[serde(rename = "gate")]
    pub(crate) precheck: Precheck,
    pub(crate) steps: Vec<Activity>,
    pub(crate) undo: Undo,
    /// For a drill, the deadline for its outcome conditions.
    #[serde(rename = "outcome_until")]
    pub(crate) outcome_deadline: Option<MonoTime>,
    /// The changes that this run shares with earlier runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) shared: Vec<SharedStep>,
    /// The steps that the run which moves a shared database does in place of this one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) delegated: Vec<SharedStep>,
    /// The gate in front of each step.
    #[serde(default)]
    pub(crate) gates: Vec<Option<Gate>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pending_change: Option<PendingChange>,
    #[serde(default)]
    pub(crate) overdue: Overdue,
    /// The time at which a gate last requested attempts of the probes that are out of reach.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) asked_lost_at: Option<MonoTime>,
}

impl Driver {
    pub(crate) fn new(run: RunId, precheck: Precheck, steps: Vec<Activity>) -> Self {
        Self {
            run,
            precheck,
            steps,
            undo: Undo::default(),
            outcome_deadline: None,
            shared: Vec::new(),
            delegated: Vec::new(),
            gates: Vec::new(),
            pending_change: None,
            overdue: Overdue::default(),
            asked_lost_at: None,
        }
    }

    /// True if the point of no return was observed to be in effect. Until the step's end is recorded, only this process
    /// knows; the next one observes again.
    pub(crate) fn observed_past_no_return(&self, run: &RunLedger) -> bool {
        let point = run.plan.point_of_no_return.as_ref().and_then(|step| run.step_index(step));
        point.is_some_and(|index| self.steps[index].observed == ObservedChange::Standing)
    }

    pub(crate) fn earliest_wake(&self) -> Option<MonoTime> {
        let steps =
            self.steps.iter().filter_map(Activity::next_wakeup).chain(self.pending_change.map(|change| change.due));
        self.precheck
            .next_wakeup()
            .into_iter()
            .chain(steps)
            .chain(self.undo.next_wakeup())
            .chain(self.outcome_deadline)
            .chain(self.overdue.wake)
            .min()
    }

    /// Returns the run and step that this step waits for because they change the same resource.
    pub(crate) fn waits_for<'l>(&self, ledger: &'l Ledger, step: StepIndex) -> Option<(&'l RunLedger, StepIndex)> {
        let mut shared_steps = self.shared.iter().chain(&self.delegated).filter(|shared| shared.step == step);
        shared_steps.find_map(|SharedStep { with: (run, other_step), .. }| {
            if !ledger.is_active(run) {
                return None;
            }
            let run = ledger.runs.get(run)?;
            if self.overtakes(ledger, run, *other_step) {
                return None;
            }
            // An aborting run may undo the change.
            (!run.steps[*other_step].is_finished() || run.abort.is_some()).then_some((run, *other_step))
        })
    }

    /// True if this run moves the service that an idle step of another run follows. That step does not begin any more.
    fn overtakes(&self, ledger: &Ledger, other: &RunLedger, step: StepIndex) -> bool {
        let Some(own) = ledger.runs.get(&self.run) else { return false };
        other.plan.steps[step].terms.roles.follows(&own.service)
            && !own.plan.steps.iter().any(|step| step.terms.roles.follows(&own.service))
            && moves(&own.plan).next().is_some()
            && (!other.is_step_ready(step) || matches!(other.steps[step].state, StepState::Parked { .. }))
    }

    /// Returns the run and step whose result this step takes.
    pub(crate) fn delegate_of(&self, step: StepIndex) -> Option<&(RunId, StepIndex)> {
        self.delegated.iter().find(|shared| shared.step == step).map(|shared| &shared.with)
    }

    pub(crate) fn observe_again(&mut self, now: Now, index: StepIndex) {
        let deadline = self.steps[index].deadline;
        self.steps[index].observe_again(now, deadline);
    }
}

/// Returns the steps whose changes another run relies on, so that an abort must not undo them.
pub(crate) fn relied_on(ledger: &Ledger, drivers: &[Driver]) -> BTreeSet<(RunId, StepIndex)> {
    let is_done = |driver: &Driver, step: StepIndex| {
        let run = ledger.runs.get(&driver.run).filter(|run| run.abort.is_none());
        run.is_some_and(|run| matches!(run.steps[step].state, StepState::Ended(StepEnd::Done { .. })))
    };
    let shared = drivers.iter().flat_map(|driver| driver.shared.iter().map(move |shared| (driver, shared)));
    shared.filter(|(driver, shared)| is_done(driver, shared.step)).map(|(_, shared)| shared.with.clone()).collect()
}

/// A change in the guards' result that has not yet lasted for its grace period, for a step that is not at its gate.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct PendingChange {
    pub(crate) step: StepIndex,
    pub(crate) due: MonoTime,
}

/// The pages already sent about a run's duration.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Overdue {
    /// True if the RTO deadline was still ahead at the last check. A deadline that passed before this process drove the
    /// run is not paged.
    pub(crate) is_ahead: bool,
    pub(crate) has_warned: bool,
    pub(crate) wake: Option<MonoTime>,
}

/// The compensation in progress, if any.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Undo {
    #[serde(rename = "now")]
    pub(crate) current: Option<UndoAttempt>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct UndoAttempt {
    pub(crate) index: StepIndex,
    pub(crate) tries: u32,
    /// True if it is unknown whether the change is in effect. It is then observed before it is undone (S8).
    #[serde(rename = "unsure")]
    pub(crate) in_doubt: bool,
    /// The in-flight call, which is abandoned at `until`. Without one, `until` is the time of the next call.
    pub(crate) call: Option<(CallId, Phase)>,
    pub(crate) until: MonoTime,
}

impl Undo {
    pub(crate) fn awaits_call(&self, call: CallId) -> bool {
        self.current.as_ref().is_some_and(|undoing| undoing.call.is_some_and(|(in_flight, _)| in_flight == call))
    }

    pub(crate) fn next_wakeup(&self) -> Option<MonoTime> {
        self.current.as_ref().map(|undoing| undoing.until)
    }
}

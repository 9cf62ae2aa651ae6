//! The one deadline of all waits between runs. A run is *held up* once every step that it could work on is overdue.
//! `run::steps::waits` lists the waits, and what ends each.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::observe::run::overrun_time;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::{Applied, Now, Work};

/// The time that a step gets until its target has accepted a change, or the undoing of one.
pub(crate) const FIRST_ACCEPTANCE: Duration = Duration::from_secs(10);

/// True once another run need not wait for this step, which is ready or is being undone. A step that waits for a person
/// is never overdue.
pub(crate) fn is_overdue(inputs: Inputs<'_>, now: Now, run: &RunLedger, step: StepIndex) -> bool {
    if run.is_undoing() {
        return run.steps[step].changed.is_some_and(|at| now.wall.since(at) >= FIRST_ACCEPTANCE);
    }
    let allowed = match (&run.plan.steps[step].work, &run.steps[step].state) {
        (Work::VerifyProbe { .. }, _)
        | (Work::Action(_), StepState::Intended | StepState::Applied(Applied::Accepted { .. })) => {
            overrun_time(inputs, run, step)
        }
        (Work::Action(_), _) => FIRST_ACCEPTANCE,
        _ => return false,
    };
    now.wall.since(run.ready_at(step)) >= allowed
}

pub(crate) fn open_steps(run: &RunLedger) -> impl Iterator<Item = StepIndex> {
    run.step_indexes().filter(|step| !run.steps[*step].is_finished() && run.is_step_ready(*step))
}

/// `steps` are those that the run could work on.
pub(crate) fn is_held_up(
    inputs: Inputs<'_>,
    now: Now,
    run: &RunLedger,
    steps: impl Iterator<Item = StepIndex>,
) -> bool {
    run.paused.is_none() && steps.map(|step| is_overdue(inputs, now, run, step)).min() == Some(true)
}

//! The one deadline of all waits between runs. A run is *held up* once every step that it could work on is overdue.
//! `run::steps::waits` lists the waits, and what ends each.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::{AdjustmentKind, Applied, Cause, EffectKind, Health, Now, ProbeName, Work};
use crate::plan::ttl_of_step;

/// The time that a step gets until its target has accepted a change, or the undoing of one.
pub(crate) const FIRST_ACCEPTANCE: Duration = Duration::from_secs(10);

/// Returns the time after which a step is late: twice its estimate. A health check also gets the TTL of the records that
/// the run has changed, because the application may find its database by one.
pub(crate) fn overrun_time(inputs: Inputs<'_>, run: &RunLedger, index: StepIndex) -> Duration {
    let (step, estimate) = (&run.plan.steps[index], run.plan.steps[index].estimate.get());
    let is_check = matches!(step.work, Work::VerifyProbe { .. });
    let routes = run.steps_with(EffectKind::Route).filter(|route| is_check && run.is_done(*route));
    let ttl =
        routes.filter_map(|route| ttl_of_step(&run.plan, &run.plan.steps[route], inputs.decider.record_ttl)).max();
    estimate + estimate.max(FIRST_ACCEPTANCE) + ttl.unwrap_or_default()
}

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

/// True for a step that has tried to start a workload, and has not succeeded.
pub(crate) fn is_start_failing(run: &RunLedger, index: StepIndex) -> bool {
    let step = &run.steps[index];
    run.plan.steps[index].terms.adjustment().is_some_and(|own| own.change == AdjustmentKind::Start)
        && (step.attempts > 1 || step.forgiven > 0 || run.refusals(index).is_some())
        && !step.is_finished()
        && !matches!(step.state, StepState::Applied(Applied::Accepted { .. }))
}

/// Returns the reason that a probe is down, or cannot tell.
pub(crate) fn failure_of_probe<'a>(inputs: Inputs<'a>, probe: &ProbeName) -> Option<&'a Cause> {
    let detector = inputs.monitor.detector(probe).filter(|detector| detector.health() != Some(Health::Up))?;
    detector.latest.as_ref()?.cause.as_ref()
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

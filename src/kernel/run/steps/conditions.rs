//! Evaluates the conditions that decide whether a step runs.

use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::{DrillPart, Now, Purpose, StepEnd, StepEndKind, StepGuard, StepName, Truth};
use crate::run::context::RunContext;
use crate::run::steps::optional::awaited_user;
use crate::wording::steps::Skip;

/// The result of evaluating a step's conditions.
pub(crate) enum StepDisposition<'a> {
    /// The step runs.
    Run,
    /// The step is skipped, for the given reason.
    Skip(Skip<'a>),
    /// This condition cannot be evaluated.
    Unknown(StepGuard),
}

/// Evaluates the conditions of a step that has become ready.
pub(crate) fn step_disposition<'a>(
    cx: &RunContext<'_>,
    now: Now,
    run: &'a RunLedger,
    index: StepIndex,
) -> StepDisposition<'a> {
    let terms = &run.plan.steps[index].terms;
    if terms.drill == DrillPart::LeftOut {
        return StepDisposition::Skip(Skip::LeftOutOfDrill);
    }
    if run.defers(index) {
        return StepDisposition::Skip(Skip::Deferred);
    }
    if let Some(only_in) = terms.only_in.filter(|only| *only != run.kind) {
        return StepDisposition::Skip(Skip::OtherKindOfRun { only_in, kind: run.kind });
    }
    if let Some(user) = awaited_user(cx, now, &run.scenario, &run.plan, &run.plan.steps[index]) {
        return StepDisposition::Skip(Skip::UsedByOther(user));
    }
    for guard in &terms.when {
        let is_met = match guard {
            StepGuard::Parameter { value, is, .. } => to_truth(is.contains(value)),
            StepGuard::Step { step, ended } => to_truth(has_ended_as(run, step, *ended)),
            // An approver who substitutes for the quorum knows that some vantages are missing.
            StepGuard::Holds(condition) if matches!(run.purpose, Purpose::Approved { without_quorum: Some(_), .. }) => {
                cx.monitor.truth_without_quorum(condition, now.mono)
            }
            StepGuard::Holds(condition) => cx.monitor.truth(condition, now.mono),
        };
        match is_met {
            Truth::True => {}
            Truth::False => return StepDisposition::Skip(Skip::ConditionNotMet(guard)),
            Truth::Unknown => return StepDisposition::Unknown(guard.clone()),
        }
    }
    StepDisposition::Run
}

fn to_truth(is_met: bool) -> Truth {
    if is_met { Truth::True } else { Truth::False }
}

fn has_ended_as(run: &RunLedger, step: &StepName, ended: StepEndKind) -> bool {
    let state = run.step_index(step).map(|index| &run.steps[index].state);
    match state {
        Some(StepState::Ended(StepEnd::Done { .. })) => ended == StepEndKind::Done,
        Some(StepState::Ended(StepEnd::Failed { .. })) => ended == StepEndKind::Failed,
        Some(StepState::Ended(StepEnd::Skipped { .. })) => ended == StepEndKind::Skipped,
        _ => false,
    }
}

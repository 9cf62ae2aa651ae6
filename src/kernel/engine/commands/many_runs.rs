//! The commands that retry, skip, approve or resume many runs at once. They name each run, so that they apply only to
//! those that the operator has seen.

use crate::engine::commands::lookup::require_step;
use crate::engine::commands::runs::resume_run;
use crate::engine::commands::steps::{step_approve, step_retry, step_skip};
use crate::event::permissions::Authorized;
use crate::event::{Answer, Refusal};
use crate::journal::state::run::StepState;
use crate::model::{Now, RunId, StepRef};
use crate::run::context::RunContext;
use crate::wording::commands::{Batch, StepAnswer, StepRefusal};

/// The action to take on each step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepAction {
    Retry,
    Skip,
    Approve,
}

pub(crate) fn handle_steps(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    action: StepAction,
    steps: &[StepRef],
) -> Result<Answer, Refusal> {
    let results = steps.iter().map(|step| handle_step(cx, now, by, action, step)).collect();
    let batch = match action {
        StepAction::Retry => Batch::RetrySteps,
        StepAction::Skip => Batch::SkipSteps,
        StepAction::Approve => Batch::ApproveSteps,
    };
    summarize(results, batch)
}

fn handle_step(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    action: StepAction,
    StepRef { run: id, step }: &StepRef,
) -> Result<Answer, Refusal> {
    let (_, index) = require_step(cx.journal.ledger(), Some(id.clone()), step)?;
    let run = cx.journal.run(id);
    let is_stopped = matches!(run.steps[index].state, StepState::Parked { .. });
    let is_guarded = run.guard_stop(index).is_some();
    match action {
        StepAction::Retry | StepAction::Skip if !is_stopped => {
            Err(Refusal::new(StepRefusal::NotStoppedInBatch { run: id, step }))
        }
        StepAction::Skip | StepAction::Approve if is_guarded => {
            Err(Refusal::new(StepRefusal::GuardedInBatch { run: id, step }))
        }
        StepAction::Retry => step_retry(cx, now, by, Some(id.clone()), step),
        StepAction::Skip => step_skip(cx, now, by, Some(id.clone()), step),
        StepAction::Approve => step_approve(cx, now, by, Some(id.clone()), step),
    }
}

pub(crate) fn resume_runs(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    runs: &[RunId],
) -> Result<Answer, Refusal> {
    summarize(runs.iter().map(|run| resume_run(cx, now, by, run.clone())).collect(), Batch::ResumeRuns)
}

/// Reports many results in one line. The command is refused only if it is refused for every run.
fn summarize(results: Vec<Result<Answer, Refusal>>, batch: Batch) -> Result<Answer, Refusal> {
    let total = results.len();
    let refused: Vec<Refusal> = results.into_iter().filter_map(Result::err).collect();
    let done = total - refused.len();
    match refused.first() {
        None if done == 0 => Err(Refusal::new(StepRefusal::EmptyBatch { batch })),
        None => Ok(Answer::new(StepAnswer::BatchDone { batch, done })),
        Some(first) if done == 0 => Err(first.clone()),
        Some(first) => Ok(Answer::new(StepAnswer::BatchPartlyDone { batch, done, refused: refused.len(), first })),
    }
}

//! Replies to the commands that retry, skip, approve or complete steps.

use super::reply::{AnswerFact, RefusalFact};
use crate::model::RefusalCode::{Guard, NotNow};
use crate::model::{RefusalCode, RunId, StepName};
use crate::wording::worded::Worded;

/// Why a command on a step is refused.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StepRefusal<'a> {
    NoneStopped { step: &'a StepName },
    NotStopped { step: &'a StepName },
    ChangeInFlight { step: &'a StepName },
    NotWaiting { step: &'a StepName },
    NoApprovalNeeded { step: &'a StepName },
    NotAnOpenTask { step: &'a StepName },
    TaskAborted { run: &'a RunId, step: &'a StepName },
    NotStoppedInBatch { run: &'a RunId, step: &'a StepName },
    GuardedInBatch { run: &'a RunId, step: &'a StepName },
    EmptyBatch { batch: Batch },
}

impl RefusalFact for StepRefusal<'_> {
    fn code_and_message(&self) -> (RefusalCode, String) {
        match *self {
            Self::NoneStopped { step } => (NotNow, format!("no step {step} is stopped")),
            Self::NotStopped { step } => (NotNow, format!("step {step} is not stopped")),
            Self::ChangeInFlight { step } => {
                (NotNow, format!("step {step} is not stopped, and is sending its change: wait for the outcome"))
            }
            Self::NotWaiting { step } => {
                (NotNow, format!("step {step} is not stopped, and does not wait for its target"))
            }
            Self::NoApprovalNeeded { step } => (NotNow, format!("step {step} does not wait for an approval")),
            Self::NotAnOpenTask { step } => (NotNow, format!("step {step} is not an open task")),
            Self::TaskAborted { run, step } => {
                (NotNow, format!("run {run} was aborted, so its task {step} is no longer open"))
            }
            Self::NotStoppedInBatch { run, step } => (NotNow, format!("step {step} of run {run} is not stopped")),
            Self::GuardedInBatch { run, step } => {
                (Guard, format!("a guard stopped step {step} of run {run}: decide on it alone, with --run {run}"))
            }
            Self::EmptyBatch { batch } => (NotNow, format!("the command names no {}", batch.noun())),
        }
    }
}

/// The result of a command on a step.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum StepAnswer<'a> {
    #[display("step {step} is retried: it checks the target first")]
    Retried { step: &'a StepName },
    #[display("step {step} skipped; the run continues without it")]
    Skipped { step: &'a StepName },
    #[display("step {step} approved")]
    Approved { step: &'a StepName },
    #[display("task {step} of run {run} is done")]
    TaskDone { run: &'a RunId, step: &'a StepName },
    #[display("step {step} continues; its guard is overruled")]
    GuardOverruled { step: &'a StepName },
    #[display("{}", batch.describe(*done))]
    BatchDone { batch: Batch, done: usize },
    #[display("{}; {refused} refused, the first because {first}", batch.describe(*done))]
    BatchPartlyDone { batch: Batch, done: usize, refused: usize, first: &'a dyn Worded },
}

impl AnswerFact for StepAnswer<'_> {}

/// What one command does to many steps or runs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Batch {
    RetrySteps,
    SkipSteps,
    ApproveSteps,
    ResumeRuns,
}

impl Batch {
    fn noun(self) -> &'static str {
        match self {
            Self::RetrySteps | Self::SkipSteps | Self::ApproveSteps => "step",
            Self::ResumeRuns => "run",
        }
    }

    /// Returns `1 step retried` or `3 runs resumed`.
    fn describe(self, done: usize) -> String {
        let verb = match self {
            Self::RetrySteps => "retried",
            Self::SkipSteps => "skipped",
            Self::ApproveSteps => "approved",
            Self::ResumeRuns => "resumed",
        };
        format!("{done} {}{} {verb}", self.noun(), if done == 1 { "" } else { "s" })
    }
}

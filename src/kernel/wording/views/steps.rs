//! The target and the detail of a step in the view of a run.

use crate::model::{HumanDuration, ProbeName, RunId, StepName};

/// What a step without an action works on.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum StepTarget<'a> {
    #[display("evaluates its condition for the steps that follow")]
    Condition,
    #[display("{count} step{}", if *count == 1 { "" } else { "s" })]
    AllSteps { count: usize },
    #[display("{minimum} of {count} steps")]
    SomeSteps { minimum: usize, count: usize },
    #[display("{probe} for {hold}")]
    SteadyProbe { probe: &'a ProbeName, hold: HumanDuration },
}

/// What a step waits for, or how it has ended.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum StepDetail<'a> {
    #[display("by {by}")]
    Skipped { by: &'a str },
    #[display("undoing")]
    Undoing,
    #[display("not undone: {reason}")]
    NotUndone { reason: &'a str },
    #[display("{run} changes the same at {step}")]
    WaitsForRun { run: &'a RunId, step: &'a StepName },
    #[display("for the precheck of the primary, or the end of a pause")]
    WaitsForPrecheck,
    #[display("for an operator")]
    WaitsForOperator,
    #[display("for the probe to be up")]
    WaitsForProbe,
}

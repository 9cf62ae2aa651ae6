//! The target and the detail of a step in the view of a run.

use std::fmt;

use crate::model::{HumanDuration, ProbeName, RunId, StepName};

/// What a step without an action works on.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StepTarget<'a> {
    Condition,
    AllSteps { count: usize },
    SomeSteps { minimum: usize, count: usize },
    SteadyProbe { probe: &'a ProbeName, hold: HumanDuration },
}

impl fmt::Display for StepTarget<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Condition => f.write_str("evaluates its condition for the steps that follow"),
            Self::AllSteps { count } => write!(f, "{count} step{}", if count == 1 { "" } else { "s" }),
            Self::SomeSteps { minimum, count } => write!(f, "{minimum} of {count} steps"),
            Self::SteadyProbe { probe, hold } => write!(f, "{probe} for {hold}"),
        }
    }
}

/// What a step waits for, or how it has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StepDetail<'a> {
    Skipped { by: &'a str },
    Undoing,
    NotUndone { reason: &'a str },
    WaitsForRun { run: &'a RunId, step: &'a StepName },
    WaitsForPrecheck,
    WaitsForOperator,
    WaitsForProbe,
}

impl fmt::Display for StepDetail<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Skipped { by } => write!(f, "by {by}"),
            Self::Undoing => f.write_str("undoing"),
            Self::NotUndone { reason } => write!(f, "not undone: {reason}"),
            Self::WaitsForRun { run, step } => write!(f, "{run} changes the same at {step}"),
            Self::WaitsForPrecheck => f.write_str("for the precheck of the primary, or the end of a pause"),
            Self::WaitsForOperator => f.write_str("for an operator"),
            Self::WaitsForProbe => f.write_str("for the probe to be up"),
        }
    }
}

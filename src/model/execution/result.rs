//! How a step or a run has ended.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::step::Outputs;

/// The result of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepEnd {
    /// The target was observed in the desired state.
    Done {
        /// A description of the observed state.
        evidence: String,
        /// True if the target was in that state before the step changed anything.
        already: bool,
        /// The outputs for later steps.
        #[serde(default, skip_serializing_if = "Outputs::is_empty")]
        outputs: Outputs,
    },
    /// The step failed, and `on_error` continues or undoes the run.
    Failed {
        /// The reason for the failure.
        reason: String,
    },
    /// The step was skipped.
    Skipped {
        /// The operator or condition that skipped it.
        by: String,
    },
}

/// The result of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "lowercase")]
pub enum RunResult {
    /// The run completed.
    Done,
    /// The run was aborted before its point of no return, and all reversible steps were undone.
    Aborted,
}

//! The terms under which a step runs: its conditions, the kind of run, and whether it follows the recovery.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::reference;
use super::sizing::Adjustment;
use super::target::StepRoles;
use crate::detection::condition::Condition;
use crate::ids::{ProbeName, StepName};

/// The entry of [`Terms::values`] that holds the step's [`Adjustment`]. No parameter can have this name. An earlier release
/// would drop a field of its own, and then reject the plan's hash.
const SIZING: &str = "@sizing";

/// The terms under which a step runs. If they are not met, the step is skipped and the run records why.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Terms {
    /// Conditions that must all be met when the step is due to start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub when: Vec<StepGuard>,
    /// Restricts the step to one kind of run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only_in: Option<RunKind>,
    /// True if the step follows the recovery and does not count towards the RTO.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub post_recovery: bool,
    /// The step-name prefix of the child plan that the step comes from; empty if there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub scope: String,
    /// The parameters of that child plan, for use in the step's messages.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, Value>,
    /// The step's role in a drill.
    #[serde(default, skip_serializing_if = "DrillPart::is_rehearsed")]
    pub drill: DrillPart,
    /// The roles of targets that the step names and changes.
    #[serde(default, skip_serializing_if = "StepRoles::is_empty")]
    pub roles: StepRoles,
}

impl Terms {
    /// Returns the part that the step has in giving a region its size.
    #[doc(hidden)]
    pub fn adjustment(&self) -> Option<Adjustment> {
        Adjustment::deserialize(self.values.get(SIZING)?).ok()
    }

    /// Marks the step as one that gives a region its size.
    #[doc(hidden)]
    pub fn set_adjustment(&mut self, sizing: &Adjustment) {
        self.values.insert(SIZING.to_owned(), serde_json::json!(sizing));
    }

    /// True for a step on a database that its service can do without.
    #[doc(hidden)]
    pub fn is_of_optional_part(&self) -> bool {
        self.adjustment().is_some_and(|sizing| sizing.change.is_of_optional_part())
    }

    #[doc(hidden)]
    pub fn is_part_of(&self, sizing: &Adjustment) -> bool {
        self.adjustment().as_ref() == Some(sizing)
    }

    /// Returns true for the default terms: the step always runs, as part of the recovery.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the probes whose verdicts the terms depend on.
    pub fn probes(&self) -> BTreeSet<ProbeName> {
        let guard_probes = |guard: &StepGuard| match guard {
            StepGuard::Holds(condition) => condition.subjects().iter().map(|subject| subject.probe.clone()).collect(),
            StepGuard::Parameter { .. } | StepGuard::Step { .. } => Vec::new(),
        };
        self.when.iter().flat_map(guard_probes).collect()
    }

    /// Returns true if the terms can cause the step to be skipped.
    pub fn is_conditional(&self) -> bool {
        !self.when.is_empty() || self.only_in.is_some()
    }
}

/// The kind of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, derive_more::Display)]
#[serde(rename_all = "snake_case")]
pub enum RunKind {
    /// The primary still responds, so it is drained and demoted without data loss.
    #[display("graceful")]
    Graceful,
    /// The primary is unavailable, or is treated as such.
    #[default]
    #[display("ungraceful")]
    Ungraceful,
}

/// One condition of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepGuard {
    /// A parameter has one of these values.
    Parameter {
        /// A reference to the parameter until it is bound, then its value.
        value: Value,
        /// The parameter's name, for display.
        name: String,
        /// The accepted values.
        is: Vec<Value>,
    },
    /// An earlier step ended with a given status.
    Step {
        /// The earlier step.
        step: StepName,
        /// The required status.
        ended: StepEndKind,
    },
    /// A condition over probe verdicts is met.
    Holds(Condition),
}

impl StepGuard {
    /// Returns the earlier step whose result decides this guard. Such a guard can only be evaluated during the run.
    pub fn decided_by(&self) -> Option<&StepName> {
        match self {
            Self::Step { step, .. } => Some(step),
            Self::Parameter { .. } | Self::Holds(_) => None,
        }
    }
}

impl fmt::Display for StepGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Parameter { name, is, .. } => {
                let values: Vec<String> = is.iter().map(reference::format_value).collect();
                write!(f, "{name} is {}", values.join(" or "))
            }
            Self::Step { step, ended } => write!(f, "step {step} {ended}"),
            Self::Holds(condition) => write!(f, "{condition}"),
        }
    }
}

/// The role of a step in a drill.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DrillPart {
    /// The step is rehearsed. Outside a drill, it is executed normally.
    #[default]
    Rehearsed,
    /// The drill skips the step.
    LeftOut,
    /// The step cleans up after the drill.
    Cleanup,
}

impl DrillPart {
    /// Returns true if the step is rehearsed.
    pub fn is_rehearsed(&self) -> bool {
        *self == Self::Rehearsed
    }
}

/// The final status of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, derive_more::Display)]
#[serde(rename = "Ended", rename_all = "snake_case")]
pub enum StepEndKind {
    /// The step completed.
    #[display("already done")]
    Done,
    /// The step failed, and its `on_error` let the run continue.
    #[display("failed")]
    Failed,
    /// The step was skipped.
    #[display("was left out")]
    Skipped,
}

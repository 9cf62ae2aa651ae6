//! Drills: rehearsals of a plan against substitutes, using the same code and guards as a real run.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::plan::Plan;
use super::schedule::{BlackoutWindow, Schedule};
use super::terms::RunKind;
use crate::detection::condition::Condition;
use crate::ids::{DrillTarget, PlanName, StepName};
use crate::time::HumanDuration;

/// The terms of a drill, fixed in its start record (S9).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DrillTerms {
    /// The target that the drill runs against.
    pub target: DrillTarget,
    /// The drill starts only if all of these are known to be false, and stops as soon as one is met.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stop_when: Vec<Condition>,
    /// All of these must be met at the end for the drill to pass.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outcome: Vec<Condition>,
}

/// The settings of one drill.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DrillSettings {
    /// The plan under its original name, with substitutes applied and cleanup steps appended.
    pub plan: Plan,
    /// The terms that bind each run of the drill.
    pub terms: DrillTerms,
    /// The kind of run.
    pub kind: RunKind,
    /// Steps that are safe to run unmodified. A step that expands into several covers all of them.
    pub as_is: Vec<StepName>,
    /// The schedule on which the drill starts automatically.
    pub schedule: Option<Schedule>,
    /// Periods during which the drill never starts.
    pub blocked: Vec<BlackoutWindow>,
    /// Advance notice for operators; zero disables the announcement.
    pub announce: HumanDuration,
}

/// The drills and schedules of all plans.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Drills {
    /// All drills, ordered by plan and target.
    pub all: Vec<DrillSettings>,
    /// The interval at which each plan requires a passed drill.
    pub every: BTreeMap<PlanName, HumanDuration>,
    /// The times at which plans run for real, such as backups.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub scheduled_plans: BTreeMap<PlanName, Schedule>,
}

impl Drills {
    /// Returns the drill of `plan` on `target`.
    pub fn find(&self, plan: &PlanName, target: &DrillTarget) -> Option<&DrillSettings> {
        self.for_plan(plan).find(|drill| drill.terms.target == *target)
    }

    /// Returns the drills of `plan`.
    pub fn for_plan<'a, 'b>(&'a self, plan: &'b PlanName) -> impl Iterator<Item = &'a DrillSettings> + use<'a, 'b> {
        self.all.iter().filter(move |drill| drill.plan.name == *plan)
    }
}

/// The result of a drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, derive_more::Display)]
#[serde(rename_all = "snake_case")]
pub enum DrillVerdict {
    /// All steps completed in time, and the outcome conditions are met.
    #[display("passed")]
    Passed,
    /// A step failed, the drill took too long, or an outcome condition is not met.
    #[display("failed: {reason}")]
    Failed {
        /// The reason for the failure.
        reason: String,
    },
    /// An operator, an alarm or a real incident stopped the drill. This says nothing about the plan.
    #[display("aborted: {reason}")]
    Aborted {
        /// The operator or event that stopped the drill.
        reason: String,
    },
}

impl DrillVerdict {
    /// Returns the metric label: `passed`, `failed` or `aborted`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed { .. } => "failed",
            Self::Aborted { .. } => "aborted",
        }
    }
}

impl DrillSettings {
    /// True if the step is listed in `as_is` as harmless, or was expanded from such a step.
    pub fn is_as_is(&self, step: &StepName) -> bool {
        self.as_is.iter().any(|name| is_or_comes_from(step, name.as_str()))
    }
}

/// True if `step` is the step `name` or was expanded from it (`for_each`, `run_plan`).
pub fn is_or_comes_from(step: &StepName, name: &str) -> bool {
    step.as_str().strip_prefix(name).is_some_and(|suffix| suffix.is_empty() || suffix.starts_with('.'))
}

//! `[plans.PLAN.drills.TARGET]`: a rehearsal of a plan against substitute targets.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::ConditionConfig;
use kernel::model::{HumanDuration, RunKind};

/// A drill: it runs the plan with the same code and guards as a real failover, but on stand-ins. Each step that changes
/// something needs a stand-in, or must be named in `skip` or `as_is`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DrillTable {
    /// Purpose of the drill, in one line.
    pub description: Option<String>,
    /// Values for the parameters of the plan.
    #[serde(default)]
    pub with: BTreeMap<String, Value>,
    /// The target that stands in for each target of the plan: `{ ledger = "staging-ledger" }`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub targets: BTreeMap<String, String>,
    /// The stand-ins, by step: the parameters of its action that differ in the drill, or another action.
    #[serde(default)]
    pub steps: BTreeMap<String, BTreeMap<String, Value>>,
    /// Steps that are skipped. The name of a step with `for_each` or `run_plan` stands for all steps made from it.
    #[serde(default)]
    pub skip: Vec<String>,
    /// Steps that run unchanged, because they do no harm although they touch production.
    #[serde(default)]
    pub as_is: Vec<String>,
    /// Plan that cleans up after the drill (default: the changes are undone in reverse order).
    pub cleanup: Option<DrillCleanup>,
    /// The drill does not start while any of these conditions is met or unknown, and stops at once when one is met. The
    /// name of a probe or group means that it is down.
    #[serde(default)]
    pub stop_when: Vec<ConditionConfig>,
    /// Conditions that must all be met at the end, or the drill has failed. Here the name of a probe means that it is
    /// up.
    #[serde(default)]
    pub outcome: Vec<ConditionConfig>,
    /// Kind of run: `graceful` or `ungraceful` (default).
    #[serde(default)]
    pub kind: RunKind,
    /// When the drill starts by itself: a cron expression with a time zone, for example `0 10 * * 2 Europe/Berlin`.
    /// Without a time zone it is in UTC. Default: the drill starts only by hand.
    pub schedule: Option<String>,
    /// Periods in which the drill does not start, not even by hand: days (`2026-12-20`) or times of the week
    /// (`Fri 16:00`), in the time zone of `schedule`.
    #[serde(default)]
    pub blocked: Vec<DrillBlocked>,
    /// How long before a scheduled drill people are notified (default 1h; `0s`: not at all).
    pub announce: Option<HumanDuration>,
}

/// The plan that cleans up after a drill.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DrillCleanup {
    /// Name of the plan.
    pub plan: String,
    /// Values for its parameters.
    #[serde(default)]
    pub with: BTreeMap<String, Value>,
}

/// A period without drills.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DrillBlocked {
    /// Start of the period, for example `2026-12-20` or `Fri 16:00`.
    pub from: String,
    /// End of the period, for example `2027-01-05` (this day is included) or `Mon 06:00`.
    pub to: String,
}

//! `[plans]`: steps, their order and their conditions.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ConditionConfig, DrillTable, SwitchTable};
use kernel::model::{Adjustment, HumanDuration, OnError, ParameterKind, Retry, RunKind, StepEndKind, StepRoles};
use providers::{ActionConfig, Family, with_actions};

/// A plan: steps, and the order in which they run.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PlanTable {
    /// Purpose of the plan, in one line.
    pub description: Option<String>,
    /// Recovery time objective if the plan is run by hand and no scenario names it (default: the expected duration of
    /// the plan).
    pub rto: Option<HumanDuration>,
    /// Parameters whose values are given when the plan is run: `failoverd execute PLAN --set NAME=VALUE`.
    #[serde(default)]
    pub parameters: BTreeMap<String, ParameterTable>,
    /// Once this step has started, the run cannot be aborted and nothing is undone (default: the first promotion).
    pub point_of_no_return: Option<String>,
    /// The steps. In a list, each step follows the one before, and `{ parallel = [ … ] }` is a group that runs side by
    /// side. In a table, by name, the steps run side by side unless `after` orders them.
    pub steps: BTreeMap<String, Step>,
    /// Drills of the plan, by the target that stands in for production: `failoverd drill PLAN --target TARGET`.
    #[serde(default)]
    pub drills: BTreeMap<String, DrillTable>,
    /// How often a drill of the plan must pass. If none has passed for this long, `failoverd matrix` shows the plan as
    /// overdue.
    pub drill_every: Option<HumanDuration>,
    /// When the plan runs by itself, as a backup does: minute, hour, day of month, month, day of week, and a time zone
    /// (default: UTC). It may not move, fence or scale anything, or wait for a person. Only a failure pages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// Warnings of `failoverd check` about this plan and its scenarios that you have considered, and accept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accept_risks: Vec<Risk>,
}

/// A way in which a valid plan can do harm. `failoverd check` warns of each under this name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Risk {
    /// The database refuses this kind of fence, or the step times out before the fence can be complete.
    FenceCannotWork,
    /// A replica is promoted without a fence, in a scenario that can be met while its primary is up.
    PrimaryNotFenced,
    /// After the promotion, traffic waits for a step that can take long.
    SlowBeforeTraffic,
    /// A backup is restored, and nothing limits the data loss.
    LossNotBounded,
    /// A backup may be older than the RPO.
    RpoOutOfReach,
    /// The loss of a cache alone moves the database and the traffic.
    CacheMovesRegion,
    /// The loss of the standby cache blocks the failover of the database and the traffic.
    CacheBlocksFailover,
    /// A scenario watches the API server of a Kubernetes cluster, and no probe watches its nodes.
    NodesNotProbed,
    /// Slow responses alone restart a whole namespace, or are announced as an outage of the highest severity.
    SlowIsOutage,
    /// A failback rolls a Deployment back to revert its variables, which changes its version instead.
    UndoKeepsEnv,
}

/// A parameter of a plan. Write `{ param = "NAME" }` in place of a value of an action, and `{{ param.NAME }}` in
/// messages.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ParameterTable {
    /// Type of the value (default `text`).
    #[serde(default, rename = "type")]
    pub kind: ParameterKind,
    /// Value if none is given. If a scenario names the plan, every parameter needs a default.
    pub default: Option<serde_json::Value>,
    /// Allowed values (default: any value of the type).
    #[serde(default)]
    pub one_of: Vec<serde_json::Value>,
    /// Purpose of the parameter.
    #[serde(default)]
    pub description: String,
}

/// Declares the `Step` struct: the common fields, plus one field for each action family.
macro_rules! step {
    (
        { $(#[$about:meta])* pub struct Step { $($own:tt)* } }
        $( $key:ident: $family:ident($actions:ty), )+
    ) => {
        $(#[$about])*
        pub struct Step {
            $($own)*
            $(
                // Boxed because the families together take kilobytes, for each step of thousands of plans.
                #[serde(default)]
                #[schemars(extend("description" = <$actions as Family>::ABOUT))]
                #[allow(missing_docs, reason = "the service says at its own place what it is")]
                pub $key: Option<Box<$actions>>,
            )+
        }

        impl Step {
            /// Returns the actions that are set, each with its key.
            pub fn actions(&self) -> Vec<(&'static str, ActionConfig)> {
                let mut actions = Vec::new();
                $( actions.extend(self.$key.clone().map(|action| (stringify!($key), ActionConfig::$family(*action)))); )+
                actions
            }
        }
    };
}

with_actions! { step!
/// A step. It has exactly one action.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// Steps that must end before this step starts. In a list, they are added to the entry before it.
    #[serde(default)]
    pub after: Vec<String>,
    /// Time limit for the whole step.
    pub timeout: Option<HumanDuration>,
    /// How often a change is attempted, and how long to wait between attempts.
    pub retry: Option<Retry>,
    /// What happens if the step fails. `park` (default): the step stops, and an operator is paged. `continue` (default
    /// for notifications): the run goes on without the step. `compensate`: the run is aborted, and its changes are
    /// undone in reverse order; after the point of no return the step stops instead.
    pub on_error: Option<OnError>,
    /// Expected duration of the step. It is used until past runs have measured it.
    pub estimate: Option<HumanDuration>,
    /// Derives the default `timeout` from the action: six times its estimate, and at least that of `[defaults.step]`
    /// (default: true in a list, false in a table).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_timing: bool,
    /// Condition, or list of conditions that must all be met. If they are not met when the step's turn comes, the step
    /// is skipped.
    pub when: Option<WhenConfig>,
    /// Limits the step to one kind of run: `graceful` (drain, demote) or `ungraceful`. In the other kind it is skipped.
    pub only_in: Option<RunKind>,
    /// Runs the step after the recovery. It does not count for the RTO.
    #[serde(default)]
    pub post_recovery: bool,
    /// Marks a step that gives a region of a declared service its size. The daemon repeats it until it is done, also
    /// after a move by hand. A `shrink`, `release`, `disconnect` or `rejoin` does not run with its plan, but after clients
    /// have moved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sizing: Option<Adjustment>,
    /// What happens if this fence fails. `required` (default): the steps after it wait until the fence is confirmed.
    /// `best-effort`: the run continues without it.
    pub fence: Option<FenceNeed>,
    /// ARN of a role that failoverd assumes for the AWS calls of this step, for example in the account that owns the DNS
    /// zone (default: its own credentials). It can also stand among the parameters of the action.
    pub role_arn: Option<String>,
    /// External ID that the role asks for.
    pub external_id: Option<String>,
    /// Profile of the shared AWS configuration files to use. With `role_arn`, it is the profile that assumes the role.
    pub profile: Option<String>,
    /// Runs the step once for each of these items. `{ item = "value" }` stands for the item, and `{ item = "FIELD" }`
    /// for a field of an item that is a table.
    #[serde(default)]
    pub for_each: Vec<serde_json::Value>,
    /// With `for_each`: the number of items that must succeed (default: the `on_error` of each item decides).
    pub minimum_success: Option<u32>,
    /// Runs the steps of another plan.
    pub run_plan: Option<RunPlan>,
    /// A manual task.
    pub task: Option<Task>,
    /// Gives a role of a target to another server. In a step that restores, it makes the copy the primary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub switch: Option<Box<SwitchTable>>,
    /// Role that the instance which this step creates gets, for example `ledger.replica`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub becomes: Option<String>,
    /// Generated when `[targets]` is expanded.
    #[serde(default, skip_serializing_if = "StepRoles::is_empty")]
    #[schemars(skip)]
    pub roles: StepRoles,
    /// Generated when `for_each` or `run_plan` is expanded.
    #[schemars(skip)]
    pub gather: Option<Gather>,
    /// Generated when `run_plan` is expanded.
    #[serde(default)]
    #[schemars(skip)]
    pub scope: Scope,
    /// Waits until a probe is up.
    pub verify: Option<Box<VerifyAction>>,
    /// Waits for an approval.
    pub approval: Option<Box<Approval>>,
    /// Waits for this long.
    pub wait: Option<HumanDuration>,
}
}

/// Checks.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum VerifyAction {
    /// Waits until a probe is up.
    Probe(VerifyProbe),
}

/// `verify.probe`: waits until a probe is up.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VerifyProbe {
    /// Name of the probe.
    pub probe: String,
    /// How long the probe must be up without interruption (default 0s: one new check).
    #[serde(default, rename = "for")]
    pub hold: HumanDuration,
}

/// `approval`: waits until a person approves.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Approval {
    /// Text of the approval request.
    pub message: String,
}

/// `task`: manual work. People are notified and reminded of it. It is done when somebody runs `failoverd step done
/// NAME`. The `timeout` of the step is the time limit for the task. With `post_recovery`, the run does not wait for the
/// task.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Task {
    /// Description of the task.
    pub message: String,
    /// How often people are reminded (default: never during the run, once a day after it).
    pub remind: Option<HumanDuration>,
}

/// `run_plan`: runs the steps of another plan in place of this step. The other plan cannot use `run_plan` itself.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunPlan {
    /// Name of the plan.
    pub plan: String,
    /// Values for its parameters.
    #[serde(default)]
    pub with: BTreeMap<String, serde_json::Value>,
}

/// The children that an expanded step waits for.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gather {
    /// The names of the child steps.
    pub of: Vec<String>,
    /// The number of children that must succeed.
    pub minimum: usize,
}

/// The scope in which the names in a child plan's step are resolved.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scope {
    /// The prefix of the child plan's step names.
    #[serde(default)]
    pub prefix: String,
    /// The values of the child plan's parameters.
    #[serde(default)]
    pub values: BTreeMap<String, serde_json::Value>,
}

/// What happens if a fence fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum FenceNeed {
    /// The steps after it wait until the fence is confirmed.
    Required,
    /// The run continues without it.
    BestEffort,
}

/// When a step runs: a condition as in `scenarios`, `{ param = "…", is = … }`, `{ step = "…", ended = "…" }`,
/// or a list of these, which must all be met.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum WhenConfig {
    /// A parameter has this value, or one of these values.
    Parameter(WhenParameter),
    /// An earlier step ended in this way.
    Step(WhenStep),
    /// A condition over probes is met.
    Condition(ConditionConfig),
    /// All of these are met.
    All(Vec<WhenConfig>),
}

/// `{ param = "…", is = … }`: a parameter has this value.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WhenParameter {
    /// Name of the parameter.
    pub param: String,
    /// The value, or a list of values of which it must have one.
    pub is: serde_json::Value,
    /// Its value in a child plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub given: Option<serde_json::Value>,
}

/// `{ step = "…", ended = "…" }`: an earlier step ended in this way.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WhenStep {
    /// Name of the earlier step.
    pub step: String,
    /// How the step ended.
    pub ended: StepEndKind,
}

impl<'de> Deserialize<'de> for WhenConfig {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        use serde::de::Error;
        let value = serde_json::Value::deserialize(deserializer)?;
        let has = |key: &str| value.get(key).is_some();
        let parsed = match &value {
            serde_json::Value::Array(items) => serde_json::from_value::<Vec<Self>>(items.clone().into()).map(Self::All),
            serde_json::Value::Object(_) if has("param") => serde_json::from_value(value).map(Self::Parameter),
            serde_json::Value::Object(_) if has("step") => serde_json::from_value(value).map(Self::Step),
            _ => serde_json::from_value(value).map(Self::Condition),
        };
        parsed.map_err(D::Error::custom)
    }
}

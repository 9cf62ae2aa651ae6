//! Views of runs, their steps and their open tasks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::{
    Divergence, DrillTarget, DrillVerdict, Epoch, HumanDuration, IncidentId, PlanHash, PlanName, ReplicationEvidence,
    RunId, RunResult, ScenarioName, StepName, StopReason, WallTime, Writes,
};

/// One run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunView {
    pub id: RunId,
    pub scenario: ScenarioName,
    pub incident: Option<IncidentId>,
    pub plan: PlanName,
    /// The hash of its plan.
    pub plan_hash: PlanHash,
    pub epoch: Epoch,
    /// The cause of the run, formatted for display.
    pub trigger: String,
    /// The time of the first failed observation.
    pub outage_start: WallTime,
    /// `outage_start + rto`.
    pub deadline: WallTime,
    /// True if no RTO applies to the run, as for a switchover. `deadline` then means nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub planned: bool,
    /// The time at which all steps had ended, except those that come after the recovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovered: Option<WallTime>,
    /// The data loss predicted at the start; `None` if it was unknown.
    pub predicted_loss: Option<HumanDuration>,
    /// The predicted loss in bytes and transactions.
    #[serde(default)]
    pub predicted_writes: Writes,
    /// The basis of the prediction: each side's log position, its time, and the standby's source.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replication: Vec<ReplicationEvidence>,
    /// The actual loss, measured when the old primaries were observed again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub measured_loss: Vec<Divergence>,
    /// The start time.
    pub started: WallTime,
    /// The end time.
    pub ended: Option<WallTime>,
    pub result: Option<RunResult>,
    /// The operator or event that is aborting the run.
    pub aborting_by: Option<String>,
    /// The operator who paused the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused_by: Option<String>,
    /// The step that cannot be undone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point_of_no_return: Option<StepName>,
    /// True if the run is past its point of no return.
    pub past_no_return: bool,
    /// True if the run is waiting for the precheck of the primary.
    pub last_look: bool,
    /// Its steps, in the order of the plan.
    pub steps: Vec<StepView>,
    /// The time breakdown.
    pub split: SplitView,
    /// For a drill, its target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drill_on: Option<DrillTarget>,
    /// For a drill, its verdict once there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verdict: Option<DrillVerdict>,
    /// For a suspended drill, the run that it yielded to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub set_aside: Option<String>,
}

/// The time breakdown of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SplitView {
    /// From the first failed observation to the incident.
    pub detect: HumanDuration,
    /// From the incident to the run.
    pub decide: HumanDuration,
    /// From the run's start to the end of its last changing step.
    pub execute: HumanDuration,
    /// From there to the run's end.
    pub verify: HumanDuration,
}

/// One step of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StepView {
    pub name: StepName,
    /// The kind of step, `family.verb`.
    pub kind: String,
    /// A one-line description of the step's target.
    pub target: String,
    /// The steps that it depends on.
    pub after: Vec<StepName>,
    /// The step's state.
    pub state: StepStateView,
    /// The number of apply attempts.
    pub attempts: u32,
    /// The start time, if the step started in this incarnation of the daemon.
    pub started: Option<WallTime>,
    /// The end time.
    pub ended: Option<WallTime>,
    /// The step's duration.
    pub took: Option<HumanDuration>,
    /// The expected duration.
    pub estimate: HumanDuration,
    /// The observed state, or the reason that the step failed or is waiting.
    pub detail: String,
    /// The last lines of the output of a job.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output: Vec<String>,
    /// The guard that stopped the step, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped_by: Option<StopReason>,
}

impl StepView {
    /// What begins the `detail` of a step that holds its run up. This type is released, and cannot get a field for that.
    const HELD_UP: &str = "held up";

    #[doc(hidden)]
    pub fn detail_of_holdup(reason: &str) -> String {
        if reason.is_empty() { Self::HELD_UP.to_owned() } else { format!("{}: {reason}", Self::HELD_UP) }
    }

    /// Returns the rest of `detail`, if the step holds its run up.
    pub(crate) fn reason_for_holdup(&self) -> Option<&str> {
        let rest = self.detail.strip_prefix(Self::HELD_UP).filter(|_| !self.state.is_terminal())?;
        rest.strip_prefix(": ").or(rest.is_empty().then_some(rest))
    }
}

/// The state of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepStateView {
    /// Waiting for its dependencies.
    Pending,
    /// Checking whether the change is already made.
    Observing,
    /// Waiting for the precheck of the primary, the end of a pause, or a retry.
    Waiting,
    /// Making the change.
    Applying,
    /// Waiting until the change is visible.
    Verifying,
    /// Stopped and waiting for an operator.
    Parked,
    /// Done.
    Done,
    /// The target was already in the desired state.
    AlreadyDone,
    /// Failed; the run continues or is undone.
    Failed,
    /// Skipped.
    Skipped,
    /// Undone.
    Compensated,
}

impl StepStateView {
    /// Returns true if the state is final.
    pub fn is_terminal(self) -> bool {
        matches!(self, Self::Done | Self::AlreadyDone | Self::Failed | Self::Skipped | Self::Compensated)
    }
}

/// A task that is open although its run has ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TaskView {
    pub run: RunId,
    pub step: StepName,
    /// The description of the task.
    pub message: String,
    /// The due time.
    pub due: Option<WallTime>,
}

//! Read-only views of the engine's state for the CLI and the API, built on demand.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::journal::evidence::Budget;
use crate::model::{
    Choice, Decision, Divergence, DrillTarget, DrillVerdict, Epoch, Extent, Facts, FailureDomain, Health,
    HumanDuration, IncidentId, Mode, PlanHash, PlanName, PlanReadiness, ProbeName, Readiness, RegionName,
    ReplicationEvidence, RunId, RunResult, ScenarioName, ServiceName, Severity, StepName, StopReason, Truth, VantageId,
    WallTime, Writes, ZoneName,
};
pub use crate::report::cluster_view::{MemberView, MembershipView};
use crate::report::decision_code;
pub use crate::report::notification_view::{DeclaredView, DutyView, EscalationView, NoticeState, NoticeView};
use crate::report::protection::Protection;
use crate::report::scorecard::GradeCount;
use crate::report::slo::ServiceLevel;

#[doc(hidden)]
pub use crate::compat::report::view::*;

/// A snapshot of the daemon's status.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StatusView {
    /// The daemon's name.
    pub name: String,
    /// The time of this snapshot.
    pub at: WallTime,
    /// The daemon's start time.
    pub started: WallTime,
    /// The effective mode.
    pub mode: Mode,
    /// The operator who set the mode at run time; `None` if it is the configured one.
    pub mode_by: Option<String>,
    /// The operator who paused the daemon.
    pub paused_by: Option<String>,
    /// The end of the tilt after a stall or a clock jump, during which the daemon only observes.
    pub tilt_until: Option<WallTime>,
    /// The problem, if storage, lease or clock is in doubt.
    pub in_doubt: Option<String>,
    /// True if no anchor or witness responds to rule out local isolation.
    pub isolated: bool,
    /// The highest epoch granted.
    pub epoch: Epoch,
    /// The protection status of each service.
    #[serde(default)]
    pub protection: Vec<Protection>,
    /// The vantages, the local one first.
    #[serde(default)]
    pub vantages: Vec<VantageView>,
    /// The probes, in the order of the configuration.
    pub probes: Vec<ProbeView>,
    /// The scenarios, the most severe first.
    pub scenarios: Vec<ScenarioView>,
    /// The most urgent of the active runs.
    pub run: Option<RunView>,
    /// All active runs, the most urgent first.
    #[serde(default)]
    pub runs: Vec<RunView>,
    /// The open tasks of finished runs, earliest due first.
    #[serde(default)]
    pub tasks: Vec<TaskView>,
    /// The escalation state of the open incidents.
    #[serde(default)]
    pub escalations: Vec<EscalationView>,
    /// The open declared incidents, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub declared: Vec<DeclaredView>,
    /// The open duties of incidents, earliest due first.
    #[serde(default)]
    pub duties: Vec<DutyView>,
    /// The same as `duties`, under its current name.
    #[serde(default)]
    pub follow_ups: Vec<DutyView>,
    /// The expected durations of the plans, based on measurements.
    #[serde(default)]
    pub budgets: Vec<Budget>,
    /// The service level of each service that has an objective.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<ServiceLevel>,
    /// The number of incidents in which alert-only mode would have acted, by grade.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scorecard: Vec<GradeCount>,
    /// The result of each plan's latest readiness check.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readiness: Vec<PlanReadinessView>,
    /// The services that were failed over and not failed back, with their current regions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moved: Vec<MovedView>,
    /// The regional events, each grouping the outages of several services in one region.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<EventView>,
    /// Cluster only: the leader and the members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<MembershipView>,
}

/// A regional event: several services that failed together in one region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventView {
    /// Its first incident.
    pub id: IncidentId,
    /// The affected region.
    pub region: Option<RegionName>,
    /// The first failed check of any of them.
    pub since: WallTime,
    /// The services that are down.
    pub services: Vec<ServiceName>,
    /// The incidents that are open.
    pub incidents: Vec<IncidentId>,
}

/// The location of a service after a failover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MovedView {
    /// The service.
    pub service: ServiceName,
    /// The scenario that failed it over.
    pub scenario: ScenarioName,
    /// The region that it runs in; `None` if the probes there do not identify one.
    pub region: Option<RegionName>,
    /// The time of the failover.
    pub since: WallTime,
    /// The run that moved it.
    pub run: RunId,
    /// True if the scenario has a failback plan.
    pub failback: bool,
}

/// The detailed results of the readiness checks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReadinessView {
    /// The number of rounds over all plans completed in this incarnation of the daemon; 0 means no results yet.
    pub rounds: u64,
    /// True if a round is in progress.
    pub evaluating: bool,
    /// The results of the last round.
    pub plans: Vec<PlanReadiness>,
}

/// The response to a request for a readiness round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "ReadinessAsked")]
pub struct ReadinessRequested {
    /// The value that [`ReadinessView::rounds`] has once the requested round has finished.
    pub round: u64,
}

/// A summary of a plan's readiness.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlanReadinessView {
    /// The plan's name.
    pub plan: PlanName,
    /// The time of the check.
    pub at: WallTime,
    /// The overall result.
    #[serde(flatten)]
    pub verdict: Readiness,
    /// The number of findings that are ready, not ready and unknown.
    pub findings: [usize; 3],
    /// The number of steps that cannot be checked before the run.
    pub later: usize,
    /// The number of facts that changed since the plan was last ready.
    pub drift: usize,
    /// The number of consecutive rounds in which a step's target could not be checked.
    #[serde(default)]
    pub unchecked: u32,
}

impl From<&PlanReadiness> for PlanReadinessView {
    fn from(readiness: &PlanReadiness) -> Self {
        let count = |name: &str| readiness.findings().filter(|(_, finding)| finding.verdict.name() == name).count();
        Self {
            plan: readiness.plan.clone(),
            at: readiness.at,
            verdict: readiness.verdict.clone(),
            findings: ["ready", "not_ready", "unknown"].map(count),
            later: readiness.deferred_count(),
            drift: readiness.drift.len(),
            unchecked: 0,
        }
    }
}

impl StatusView {
    /// Returns the active runs, most urgent first. Also works for older daemons that report only one run.
    pub fn active_runs(&self) -> &[RunView] {
        if self.runs.is_empty() { self.run.as_slice() } else { &self.runs }
    }

    /// Returns the name of whatever rules out local isolation: "the anchors" or "the witnesses".
    pub fn connectivity_sources(&self) -> &'static str {
        let by_witnesses = self.vantages.len() > 1 && !self.probes.iter().any(|probe| probe.anchor);
        if by_witnesses { "the witnesses" } else { "the anchors" }
    }
}

/// A vantage and a summary of its votes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct VantageView {
    /// Its name.
    pub name: VantageId,
    /// The vantage's failure domain.
    pub domain: FailureDomain,
    /// True if this is the local daemon.
    pub own: bool,
    /// The time of its last response; `None` if there was none in this incarnation of the daemon.
    pub heard: Option<WallTime>,
    /// True if it has been silent for so long that votes have expired.
    pub silent: bool,
    /// The number of fresh Up votes.
    pub up: usize,
    /// The number of fresh Down votes.
    pub down: usize,
    /// The number of fresh Unknown votes.
    pub unknown: usize,
}

/// A task that is open although its run has ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TaskView {
    /// Its run.
    pub run: RunId,
    /// Its step.
    pub step: StepName,
    /// The description of the task.
    pub message: String,
    /// The due time.
    pub due: Option<WallTime>,
}

/// One probe.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProbeView {
    /// Its name.
    pub name: ProbeName,
    /// Its target's region.
    pub region: Option<RegionName>,
    /// Its target's zone.
    #[serde(default)]
    pub zone: Option<ZoneName>,
    /// True if the probe is an anchor.
    pub anchor: bool,
    /// The verdict as health: Inconclusive is Unknown.
    pub health: Health,
    /// True if the target is Up but degraded.
    #[serde(default)]
    pub degraded: bool,
    /// A one-line cause; empty if the target is Up and not degraded.
    pub why: String,
    /// The time since which the local vote has had this health.
    pub since: Option<WallTime>,
    /// The start time of the newest attempt.
    pub last_seen: Option<WallTime>,
    /// The latency of the newest successful attempt, in milliseconds.
    pub latency_ms: Option<f64>,
    /// State that the target reported.
    pub facts: Option<Facts>,
    /// True if the probe runs at the fast interval.
    pub fast: bool,
    /// For a flapping probe, the end of its suppression if it does not change again.
    #[serde(default)]
    pub flapping_until: Option<WallTime>,
}

/// One scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScenarioView {
    /// Its name.
    pub name: ScenarioName,
    /// The service that it moves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceName>,
    /// The service's home region, if its probes identify one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<RegionName>,
    /// During an incident: the region that its plan moves the service to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fails_over_to: Option<RegionName>,
    /// True if the plan runs when an approval request gets no response.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub acts_unanswered: bool,
    /// The services that must recover before it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<ServiceName>,
    /// Its severity.
    pub severity: Severity,
    /// The scenario's effective mode.
    pub mode: Mode,
    /// The condition, formatted for display.
    pub condition: String,
    /// The current truth of the condition.
    pub truth: Truth,
    /// The open incident.
    pub incident: Option<IncidentId>,
    /// The extent of the outage so far.
    #[serde(default)]
    pub extent: Option<Extent>,
    /// The reason that this scenario was chosen to act, if others are met at the same time.
    #[serde(default)]
    pub choice: Option<Choice>,
    /// The policy's decision; `None` while the condition is not met.
    #[serde(serialize_with = "decision_code::serialize")]
    pub decision: Option<Decision>,
    /// The state of each guard: why it blocks, what would change that, and when.
    pub guards: Vec<GuardView>,
    /// The plan.
    pub plan: Option<PlanName>,
    /// The hash of the current plan. An approval that names it is bound to it.
    #[serde(default)]
    pub plan_hash: Option<PlanHash>,
    /// The recovery-time objective.
    pub rto: HumanDuration,
    /// The recovery-point objective.
    pub rpo: Option<HumanDuration>,
    /// The plan's critical path.
    pub budget: HumanDuration,
    /// The currently predicted data loss; `None` if it is unknown or no data is moved.
    pub predicted_loss: Option<HumanDuration>,
    /// The predicted loss in bytes and transactions, from the primary's last report before it failed.
    #[serde(default)]
    pub predicted_writes: Writes,
    /// The probes of two servers that both accept writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub two_primaries: Option<(ProbeName, ProbeName)>,
    /// The costs of waiting and of failing over; empty while nothing is down.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stakes: Vec<String>,
    /// The time of the first failed observation.
    pub outage_start: Option<WallTime>,
    /// `outage_start + rto`.
    pub deadline: Option<WallTime>,
    /// `deadline − budget × safety`.
    pub decide_by: Option<WallTime>,
}

impl ScenarioView {
    /// Returns the command with which an operator can let the scenario act.
    pub fn remedy(&self) -> Option<String> {
        match &self.decision {
            Some(Decision::Hold(reason)) if self.mode != Mode::AlertOnly => reason.remedy(self.incident.as_ref()?),
            _ => None,
        }
    }
}

/// One guard of a scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GuardView {
    /// Its stable name.
    pub name: String,
    /// True if the guard lets the scenario act.
    pub passes: bool,
    /// A one-line explanation.
    pub detail: String,
    /// The time at which the guard will pass by itself.
    pub until: Option<WallTime>,
}

/// One incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct IncidentView {
    /// Its id.
    pub id: IncidentId,
    /// Its scenario.
    pub scenario: ScenarioName,
    /// Its service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceName>,
    /// The first incident of its regional event; `None` for the first incident itself and for an independent one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<IncidentId>,
    /// Its severity.
    pub severity: Severity,
    /// The time of the first failed observation.
    pub outage_start: WallTime,
    /// The widest extent of the outage.
    #[serde(default)]
    pub extent: Option<Extent>,
    /// The time at which the condition became true.
    pub opened: WallTime,
    /// The time at which the incident closed.
    pub closed: Option<WallTime>,
    /// The operator who acknowledged the incident.
    pub acknowledged_by: Option<String>,
    /// The newest decision.
    #[serde(serialize_with = "decision_code::serialize")]
    pub decision: Option<Decision>,
    /// The pending approval request.
    pub approval: Option<ApprovalView>,
    /// Its run.
    pub run: Option<RunId>,
    /// The events, in order.
    pub timeline: Vec<TimelineView>,
}

/// Pagination of a list that is sorted newest first. The default selects the whole list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Page {
    /// Return only items that follow this ID in the list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// Maximum number of items.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<usize>,
    /// For incidents, return only the open ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open: bool,
}

/// An approval request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ApprovalView {
    /// The hash of the plan that would run.
    pub plan_hash: PlanHash,
    /// The epoch that the run would use.
    pub epoch: Epoch,
    /// The deadline for a response.
    pub until: WallTime,
    /// The number of approvals required.
    #[serde(default = "one")]
    pub needed: u32,
    /// The approvers so far.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given: Vec<String>,
}

fn one() -> u32 {
    1
}

/// One line of a timeline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TimelineView {
    /// The time of the event.
    pub at: WallTime,
    /// The description of the event.
    pub text: String,
}

/// One run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunView {
    /// Its id.
    pub id: RunId,
    /// Its scenario.
    pub scenario: ScenarioName,
    /// Its incident.
    pub incident: Option<IncidentId>,
    /// Its plan.
    pub plan: PlanName,
    /// The hash of its plan.
    pub plan_hash: PlanHash,
    /// Its epoch.
    pub epoch: Epoch,
    /// The cause of the run, formatted for display.
    pub trigger: String,
    /// The time of the first failed observation.
    pub outage_start: WallTime,
    /// `outage_start + rto`.
    pub deadline: WallTime,
    /// The data loss predicted at the start; `None` if it was unknown.
    #[serde(default)]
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
    /// The result.
    pub result: Option<RunResult>,
    /// The operator or event that is aborting the run.
    pub aborting_by: Option<String>,
    /// The operator who paused the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_by: Option<String>,
    /// The step that cannot be undone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill_on: Option<DrillTarget>,
    /// For a drill, its verdict once there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<DrillVerdict>,
    /// For a suspended drill, the run that it yielded to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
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
    /// Its name.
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
    /// The guard that stopped the step, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_by: Option<StopReason>,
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

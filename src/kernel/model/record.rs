//! Journal records: every decision and action, in order.

use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::detection::extent::{Choice, Extent};
use super::detection::vote::{ReplicationEvidence, VoteEvidence};
use super::execution::drill::DrillVerdict;
use super::execution::guard::GuardStop;
use super::execution::plan::Plan;
use super::execution::step::{Applied, Outputs};
use super::execution::terms::RunKind;
use super::ids::{
    DrillTarget, DutyName, Epoch, IncidentId, PlanHash, PlanName, RunId, ScenarioName, ServiceName, StepName, Term,
    VantageId,
};
use super::response::declaration::Declaration;
use super::response::grade::Grade;
use super::response::loss::{Divergence, PredictedLoss, Writes};
use super::response::notice::Stage;
use super::response::objectives::{Objectives, Outlook};
use super::response::policy::{Decision, LossShown, Mode, Severity};
use super::response::severity::Duty;
use super::response::trigger::Trigger;
use super::time::{HumanDuration, WallTime};
use crate::model::serde_helpers::is_zero;

/// A journal record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The sequence number, starting at 1 and without gaps.
    pub seq: u64,
    /// The time of the decision.
    pub at: WallTime,
    /// The content of the record.
    pub entry: Entry,
}

/// The content of a record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum Entry {
    /// The daemon started.
    DaemonStarted {
        /// Its version.
        version: String,
    },
    /// A cluster member became the leader.
    LeaderChanged {
        /// The new leader.
        member: VantageId,
        /// Its term.
        term: Term,
        /// The epoch granted to the first active run, so that targets reject calls from the former leader. `None` if no
        /// run is active.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        epoch: Option<Epoch>,
        /// The number of further active runs, which are granted the following epochs in order.
        #[serde(default, skip_serializing_if = "is_zero")]
        more: u64,
    },
    /// The mode was set manually, or reset to the configured one (`None`).
    ModeSet {
        /// The mode.
        mode: Option<Mode>,
        /// The operator who set it.
        by: String,
        /// True if the operator may only make the mode more cautious, so a more cautious configured mode still applies.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        bound: bool,
    },
    /// Nothing new is started until `Resumed`.
    Paused {
        /// The operator who paused the daemon.
        by: String,
    },
    /// The pause ended.
    Resumed {
        /// The operator who ended it.
        by: String,
    },
    /// A scenario's condition became true.
    IncidentOpened {
        /// The incident.
        incident: IncidentId,
        /// The scenario.
        scenario: ScenarioName,
        /// Its severity.
        severity: Severity,
        /// The time of the first failed observation.
        outage_start: WallTime,
        /// The votes that caused the incident.
        votes: Vec<VoteEvidence>,
        /// The known replication state of the standbys, recorded so that it survives a restart.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        replication: Vec<ReplicationEvidence>,
        /// The extent of the outage at that time; `None` if nothing is down.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        extent: Option<Extent>,
        /// The objectives that the incident is measured against.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        objectives: Option<Objectives>,
        /// The declaration, if an operator opened the incident rather than a condition.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        declared: Option<Declaration>,
    },
    /// The outage has spread beyond its recorded extent.
    ExtentSeen {
        /// The incident.
        incident: IncidentId,
        /// The new extent.
        extent: Extent,
    },
    /// The primary failed or recovered while the incident was open. Replaces the recorded replication state of the
    /// standbys.
    ReplicationSeen {
        /// The incident.
        incident: IncidentId,
        /// The current replication state.
        replication: Vec<ReplicationEvidence>,
    },
    /// An operator acknowledged the incident.
    IncidentAcknowledged {
        /// The incident.
        incident: IncidentId,
        /// The operator who acknowledged it.
        by: String,
    },
    /// The decision changed.
    Decided {
        /// The incident.
        incident: IncidentId,
        /// The new decision.
        decision: Decision,
        /// The reason that this scenario was chosen to act, if others are met at the same time.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        choice: Option<Choice>,
        /// The predicted result of the plan, if the decision is to act, to request approval or to alert.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        outlook: Option<Outlook>,
    },
    /// An approval was requested.
    ApprovalAsked {
        /// The incident.
        incident: IncidentId,
        /// The hash of the plan that would run.
        plan_hash: PlanHash,
        /// The epoch that it would run under.
        epoch: Epoch,
        /// The deadline for a response.
        until: WallTime,
        /// If there is no quorum, the reason.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        without_quorum: Option<String>,
    },
    /// An operator responded to an approval request.
    ApprovalAnswered {
        /// The incident.
        incident: IncidentId,
        /// The operator who responded.
        by: String,
        /// True if approved, false if denied.
        approved: bool,
        /// The plan hash that the response applies to.
        plan_hash: PlanHash,
        /// The epoch that the response applies to.
        epoch: Epoch,
        /// The data loss that the approver accepted.
        allow_data_loss: Option<HumanDuration>,
        /// Records whether the loss was known at the time of the response.
        #[serde(default)]
        loss_shown: LossShown,
        /// The loss predicted at that time, which the approver signed off on.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        predicted: Option<PredictedLoss>,
    },
    /// An escalation level was notified because nobody had responded.
    Escalated {
        /// The incident.
        incident: IncidentId,
        /// The level's delay, which identifies it.
        after: HumanDuration,
        /// The level's recipient.
        to: String,
    },
    /// Nobody responded within the time that the severity allows.
    Unanswered {
        /// The incident.
        incident: IncidentId,
        /// The allowed response time.
        within: HumanDuration,
    },
    /// A status update was sent.
    StatusUpdated {
        /// The incident.
        incident: IncidentId,
        /// The time since the incident opened, by the monotonic clock.
        after: HumanDuration,
        /// The delay after the update was due.
        late: HumanDuration,
        /// The number of earlier updates that were due and never sent.
        missed: u32,
        /// If set, this record is not a status update but the stage announced to the service's users. It is not a
        /// separate entry because members on the previous release could not read one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        told: Option<Stage>,
    },
    /// The incident's duties, as configured when it opened.
    DutiesTaken {
        /// The incident.
        incident: IncidentId,
        /// The duties.
        duties: Vec<Duty>,
    },
    /// A reminder was sent for an open duty.
    DutyReminded {
        /// The incident.
        incident: IncidentId,
        /// The open duty.
        duty: DutyName,
    },
    /// A duty was completed.
    DutyDone {
        /// The incident.
        incident: IncidentId,
        /// The completed duty.
        duty: DutyName,
        /// The operator who completed it.
        by: String,
        /// The operator's note.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
    /// An operator graded what alert-only mode would have done.
    IncidentGraded {
        /// The incident.
        incident: IncidentId,
        /// The grade.
        grade: Grade,
        /// The operator who graded it.
        by: String,
        /// The operator's explanation.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
    /// The condition is no longer met.
    IncidentClosed {
        /// The incident.
        incident: IncidentId,
        /// A one-line reason.
        why: String,
    },
    /// A run started. This record pins its plan.
    RunStarted {
        /// The run.
        run: RunId,
        /// The incident, if any.
        incident: Option<IncidentId>,
        /// The scenario.
        scenario: ScenarioName,
        /// The service that the run moves; cool-down is per service.
        service: ServiceName,
        /// The run's epoch, which this record grants.
        epoch: Epoch,
        /// The cause of the run.
        trigger: Trigger,
        /// The votes at that instant (S4).
        votes: Vec<VoteEvidence>,
        /// The time of the first failed observation.
        outage_start: WallTime,
        /// The recovery-time objective that the run is measured against.
        rto: HumanDuration,
        /// The data loss predicted at that instant; `None` if unknown.
        predicted_loss: Option<HumanDuration>,
        /// The predicted loss in bytes and transactions.
        #[serde(default)]
        predicted_writes: Writes,
        /// The basis of the prediction: each side's log position, its time, and the standby's source.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        replication: Vec<ReplicationEvidence>,
        /// The hash of the plan.
        plan_hash: PlanHash,
        /// The plan.
        plan: Box<Plan>,
        /// The kind of run.
        #[serde(default)]
        run_kind: RunKind,
    },
    /// The primary responded to the precheck, or an operator aborted the run.
    RunAborting {
        /// The run.
        run: RunId,
        /// The operator or event that aborted the run.
        by: String,
        /// True if the completed steps are undone.
        compensate: bool,
    },
    /// The intent to apply a step. From this record on, external state may have changed.
    StepIntent {
        /// The run.
        run: RunId,
        /// The step.
        step: StepName,
        /// The attempt number, starting at 1.
        attempt: u32,
        /// The epoch of the call.
        epoch: Epoch,
        /// The service that the step promotes.
        promotes: Option<ServiceName>,
        /// The target's state before the change.
        before: Value,
    },
    /// The outcome of an apply.
    StepApplied {
        /// The run.
        run: RunId,
        /// The step.
        step: StepName,
        /// The attempt number, starting at 1.
        attempt: u32,
        /// The outcome.
        outcome: Applied,
    },
    /// The step stopped and waits for an operator.
    StepParked {
        /// The run.
        run: RunId,
        /// The step.
        step: StepName,
        /// The reason for the stop.
        reason: String,
        /// Set if a guard, rather than a failure, stopped the step.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        guard: Option<GuardStop>,
        /// Set if the step timed out: the phase that is repeated until the step can continue automatically.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        recheck: Option<crate::model::Phase>,
    },
    /// An operator resumed a stopped step.
    StepUnparked {
        /// The run.
        run: RunId,
        /// The step.
        step: StepName,
        /// The operator who resumed it.
        by: String,
        /// True if the operator overrode the guard.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        accepted: bool,
    },
    /// The step finished.
    StepEnded {
        /// The run.
        run: RunId,
        /// The step.
        step: StepName,
        /// The step's result.
        end: StepEnd,
        /// The time since the step started.
        took: Duration,
    },
    /// The intent to undo a step.
    CompensationIntent {
        /// The run.
        run: RunId,
        /// The step.
        step: StepName,
        /// The epoch of the call.
        epoch: Epoch,
    },
    /// The outcome of undoing a step.
    CompensationEnded {
        /// The run.
        run: RunId,
        /// The step.
        step: StepName,
        /// The outcome.
        outcome: Applied,
    },
    /// The run finished. Cool-down starts at this record.
    RunEnded {
        /// The run.
        run: RunId,
        /// The run's result.
        result: RunResult,
    },
    /// The old primary was observed again and compared with the primary that the run promoted.
    LossMeasured {
        /// The run.
        run: RunId,
        /// The writes that only the old primary has.
        divergence: Divergence,
        /// True if this is the first measurement of this pair and it exceeds the prediction.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        underpredicted: bool,
    },
    /// The rehearsed part of a drill finished; the remaining steps clean up.
    DrillJudged {
        /// The run.
        run: RunId,
        /// The drill's result.
        verdict: DrillVerdict,
        /// The time from the start to the end of the recovery steps; `None` if the drill did not get that far.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        took: Option<HumanDuration>,
    },
    /// No further step of this run starts until `RunResumed`.
    RunPaused {
        /// The run.
        run: RunId,
        /// The operator who paused the run.
        by: String,
    },
    /// A paused run continues.
    RunResumed {
        /// The run.
        run: RunId,
        /// The operator who resumed the run.
        by: String,
    },
    /// A drill yields to another run, and is suspended until `RunTakenUp`.
    RunSetAside {
        /// The run.
        run: RunId,
        /// The run that it yields to.
        by: String,
    },
    /// A suspended drill continues with its cleanup.
    RunTakenUp {
        /// The run.
        run: RunId,
        /// The new epoch, which this record grants.
        epoch: Epoch,
    },
    /// A scheduled drill was not started. It is not run later.
    DrillMissed {
        /// The drill's plan.
        plan: PlanName,
        /// The drill's target.
        target: DrillTarget,
        /// The scheduled time.
        due: WallTime,
        /// The reason that it was not started.
        why: String,
    },
    /// According to measurements, a plan no longer fits its recovery-time objective, or fits it again.
    BudgetChanged {
        /// The scenario.
        scenario: ScenarioName,
        /// True if the plan fits the objective.
        fits: bool,
        /// The expected recovery time.
        budget: HumanDuration,
        /// The objective.
        rto: HumanDuration,
    },
    /// An audit record of an operator's command, whether it was executed or rejected.
    Command {
        /// The operator who issued the command.
        by: String,
        /// The command.
        command: String,
        /// The command's result.
        result: String,
    },
}

impl Entry {
    /// Returns the entry's kind, and its other fields as JSON. The JSON is empty if there are no other fields.
    pub fn kind_and_details(&self) -> (String, String) {
        let Ok(Value::Object(mut entry)) = serde_json::to_value(self) else { return Default::default() };
        let kind = entry.remove("kind").and_then(|kind| kind.as_str().map(str::to_owned)).unwrap_or_default();
        (kind, if entry.is_empty() { String::new() } else { Value::Object(entry).to_string() })
    }
}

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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RunResult {
    /// The run completed.
    Done,
    /// The run was aborted before its point of no return, and all reversible steps were undone.
    Aborted,
}

impl fmt::Display for RunResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Done => "done",
            Self::Aborted => "aborted",
        })
    }
}

//! A record in the journal formats 1 to 3.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::trigger::Trigger;
use crate::serde_helpers::is_zero;
use crate::{
    Applied, Choice, Decision, Declaration, Divergence, DrillTarget, DrillVerdict, Duty, DutyName, Epoch, Extent,
    Grade, GuardStop, HumanDuration, IncidentId, LossShown, Mode, Objectives, Outlook, Phase, Plan, PlanHash, PlanName,
    PredictedLoss, ReplicationEvidence, RunId, RunKind, RunResult, ScenarioName, ServiceName, Severity, Stage, StepEnd,
    StepName, Term, VantageId, VoteEvidence, WallTime, Writes,
};

/// A journal record.
#[cfg_attr(clippy, deprecated = "use `JournalRecord`")]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    pub seq: u64,
    pub at: WallTime,
    pub entry: Entry,
}

/// The content of a record.
#[cfg_attr(clippy, deprecated = "use `JournalEntry`")]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum Entry {
    DaemonStarted {
        version: String,
    },
    LeaderChanged {
        member: VantageId,
        term: Term,
        #[serde(skip_serializing_if = "Option::is_none")]
        epoch: Option<Epoch>,
        #[serde(default, skip_serializing_if = "is_zero")]
        more: u64,
    },
    ModeSet {
        mode: Option<Mode>,
        by: String,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        bound: bool,
    },
    Paused {
        by: String,
    },
    Resumed {
        by: String,
    },
    IncidentOpened {
        incident: IncidentId,
        scenario: ScenarioName,
        severity: Severity,
        outage_start: WallTime,
        votes: Vec<VoteEvidence>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        replication: Vec<ReplicationEvidence>,
        #[serde(skip_serializing_if = "Option::is_none")]
        extent: Option<Extent>,
        #[serde(skip_serializing_if = "Option::is_none")]
        objectives: Option<Objectives>,
        #[serde(skip_serializing_if = "Option::is_none")]
        declared: Option<Declaration>,
    },
    ExtentSeen {
        incident: IncidentId,
        extent: Extent,
    },
    ReplicationSeen {
        incident: IncidentId,
        replication: Vec<ReplicationEvidence>,
    },
    IncidentAcknowledged {
        incident: IncidentId,
        by: String,
    },
    Decided {
        incident: IncidentId,
        decision: Decision,
        #[serde(skip_serializing_if = "Option::is_none")]
        choice: Option<Choice>,
        #[serde(skip_serializing_if = "Option::is_none")]
        outlook: Option<Outlook>,
    },
    ApprovalAsked {
        incident: IncidentId,
        plan_hash: PlanHash,
        epoch: Epoch,
        until: WallTime,
        #[serde(skip_serializing_if = "Option::is_none")]
        without_quorum: Option<String>,
    },
    ApprovalAnswered {
        incident: IncidentId,
        by: String,
        approved: bool,
        plan_hash: PlanHash,
        epoch: Epoch,
        allow_data_loss: Option<HumanDuration>,
        #[serde(default)]
        loss_shown: LossShown,
        #[serde(skip_serializing_if = "Option::is_none")]
        predicted: Option<PredictedLoss>,
    },
    Escalated {
        incident: IncidentId,
        after: HumanDuration,
        to: String,
    },
    Unanswered {
        incident: IncidentId,
        within: HumanDuration,
    },
    StatusUpdated {
        incident: IncidentId,
        after: HumanDuration,
        late: HumanDuration,
        missed: u32,
        #[serde(skip_serializing_if = "Option::is_none")]
        told: Option<Stage>,
    },
    DutiesTaken {
        incident: IncidentId,
        duties: Vec<Duty>,
    },
    DutyReminded {
        incident: IncidentId,
        duty: DutyName,
    },
    DutyDone {
        incident: IncidentId,
        duty: DutyName,
        by: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
    IncidentGraded {
        incident: IncidentId,
        grade: Grade,
        by: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
    IncidentClosed {
        incident: IncidentId,
        why: String,
    },
    RunStarted {
        run: RunId,
        incident: Option<IncidentId>,
        scenario: ScenarioName,
        service: ServiceName,
        epoch: Epoch,
        trigger: Trigger,
        votes: Vec<VoteEvidence>,
        outage_start: WallTime,
        rto: HumanDuration,
        predicted_loss: Option<HumanDuration>,
        #[serde(default)]
        predicted_writes: Writes,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        replication: Vec<ReplicationEvidence>,
        plan_hash: PlanHash,
        plan: Box<Plan>,
        #[serde(default)]
        run_kind: RunKind,
    },
    RunAborting {
        run: RunId,
        by: String,
        compensate: bool,
    },
    StepIntent {
        run: RunId,
        step: StepName,
        attempt: u32,
        epoch: Epoch,
        promotes: Option<ServiceName>,
        before: Value,
    },
    StepApplied {
        run: RunId,
        step: StepName,
        attempt: u32,
        outcome: Applied,
    },
    StepParked {
        run: RunId,
        step: StepName,
        reason: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        guard: Option<GuardStop>,
        #[serde(skip_serializing_if = "Option::is_none")]
        recheck: Option<Phase>,
    },
    StepUnparked {
        run: RunId,
        step: StepName,
        by: String,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        accepted: bool,
    },
    StepEnded {
        run: RunId,
        step: StepName,
        end: StepEnd,
        took: Duration,
    },
    CompensationIntent {
        run: RunId,
        step: StepName,
        epoch: Epoch,
    },
    CompensationEnded {
        run: RunId,
        step: StepName,
        outcome: Applied,
    },
    RunEnded {
        run: RunId,
        result: RunResult,
    },
    LossMeasured {
        run: RunId,
        divergence: Divergence,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        underpredicted: bool,
    },
    DrillJudged {
        run: RunId,
        verdict: DrillVerdict,
        #[serde(skip_serializing_if = "Option::is_none")]
        took: Option<HumanDuration>,
    },
    RunPaused {
        run: RunId,
        by: String,
    },
    RunResumed {
        run: RunId,
        by: String,
    },
    RunSetAside {
        run: RunId,
        by: String,
    },
    RunTakenUp {
        run: RunId,
        epoch: Epoch,
    },
    DrillMissed {
        plan: PlanName,
        target: DrillTarget,
        due: WallTime,
        why: String,
    },
    BudgetChanged {
        scenario: ScenarioName,
        fits: bool,
        budget: HumanDuration,
        rto: HumanDuration,
    },
    Command {
        by: String,
        command: String,
        result: String,
    },
}

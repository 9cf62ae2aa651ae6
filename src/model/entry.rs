//! The entries of the journal: one variant for each kind of decision, action and change of state.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::response::order::OrderChange;
use crate::serde_helpers::{is_zero, with_text_in_by};
use crate::token::Token;
use crate::{
    AbortCause, Applied, Choice, Declaration, Divergence, DrillTarget, DrillVerdict, Duty, DutyName, Epoch,
    EventChange, Extent, Grade, GuardStop, HumanDuration, IncidentId, LossShown, MaintenanceScope, MaintenanceWindow,
    Mode, Objectives, Outlook, PendingResize, Phase, Plan, PlanHash, PlanName, PolicyDecision, PredictedLoss, Purpose,
    ReplicationEvidence, RequestReason, RunId, RunKind, RunResult, ScenarioName, ServiceName, ServiceRoles, Severity,
    Stage, StepEnd, StepName, TargetRole, Term, VantageId, VoteEvidence, WallTime, Writes,
};

/// The content of a record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
#[doc(hidden)]
pub enum JournalEntry {
    DaemonStarted {
        version: String,
    },
    /// A cluster member became the leader.
    LeaderChanged {
        /// The new leader.
        member: VantageId,
        term: Term,
        /// The epoch granted to the first active run, so that targets reject calls from the former leader. `None` if no
        /// run is active.
        #[serde(skip_serializing_if = "Option::is_none")]
        epoch: Option<Epoch>,
        /// The number of further active runs, which are granted the following epochs in order.
        #[serde(default, skip_serializing_if = "is_zero")]
        more: u64,
    },
    /// The mode was set manually, or reset to the configured one (`None`).
    ModeSet {
        mode: Option<Mode>,
        /// The operator who set it.
        by: String,
        /// True if the operator may only make the mode more cautious, so a more cautious configured mode still applies.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        bound: bool,
    },
    /// Nothing new is started until `Resumed`.
    Paused {
        /// The operator who paused the daemon, or a description of the cause.
        by: String,
        /// True if the cluster paused itself, because it does not know what a member did in standalone mode.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        after_standalone: bool,
    },
    /// The pause ended.
    Resumed {
        /// The operator who ended it.
        by: String,
    },
    /// A scenario's condition became true.
    IncidentOpened {
        incident: IncidentId,
        scenario: ScenarioName,
        severity: Severity,
        /// The time of the first failed observation.
        outage_start: WallTime,
        /// The votes that caused the incident.
        votes: Vec<VoteEvidence>,
        /// The known replication state of the standbys, recorded so that it survives a restart.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        replication: Vec<ReplicationEvidence>,
        /// The extent of the outage at that time; `None` if nothing is down.
        #[serde(skip_serializing_if = "Option::is_none")]
        extent: Option<Extent>,
        /// The objectives that the incident is measured against.
        #[serde(skip_serializing_if = "Option::is_none")]
        objectives: Option<Objectives>,
        /// The declaration, if an operator opened the incident rather than a condition.
        #[serde(skip_serializing_if = "Option::is_none")]
        declared: Option<Declaration>,
        /// The incident that was just closed because a further part has failed. For customers, its outage goes on.
        #[serde(skip_serializing_if = "Option::is_none")]
        replaces: Option<IncidentId>,
    },
    /// The outage has spread beyond its recorded extent.
    ExtentSeen {
        incident: IncidentId,
        /// The new extent.
        extent: Extent,
    },
    /// The primary failed or recovered while the incident was open. Replaces the recorded replication state of the
    /// standbys.
    ReplicationSeen {
        incident: IncidentId,
        /// The current replication state.
        replication: Vec<ReplicationEvidence>,
    },
    /// An operator acknowledged the incident.
    IncidentAcknowledged {
        incident: IncidentId,
        /// The operator who acknowledged it.
        by: String,
    },
    /// The decision changed.
    Decided {
        incident: IncidentId,
        /// The new decision.
        decision: PolicyDecision,
        /// The reason that this scenario was chosen to act, if others are met at the same time.
        #[serde(skip_serializing_if = "Option::is_none")]
        choice: Option<Choice>,
        /// The predicted result of the plan, if the decision is to act, to request approval or to alert.
        #[serde(skip_serializing_if = "Option::is_none")]
        outlook: Option<Outlook>,
    },
    /// An approval was requested.
    ApprovalAsked {
        incident: IncidentId,
        /// The hash of the plan that would run.
        plan_hash: PlanHash,
        /// The epoch that it would run under.
        epoch: Epoch,
        /// The deadline for a response.
        until: WallTime,
        /// The reason for a request that the mode alone would not cause.
        #[serde(flatten)]
        reason: Option<RequestReason>,
    },
    /// An operator responded to an approval request.
    ApprovalAnswered {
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
        #[serde(skip_serializing_if = "Option::is_none")]
        predicted: Option<PredictedLoss>,
    },
    /// An escalation level was notified because nobody had responded.
    Escalated {
        incident: IncidentId,
        /// The level's delay, which identifies it.
        after: HumanDuration,
        /// The level's recipient.
        to: String,
    },
    /// Nobody responded within the time that the severity allows.
    Unanswered {
        incident: IncidentId,
        /// The allowed response time.
        within: HumanDuration,
    },
    /// A status update was sent.
    StatusUpdated {
        incident: IncidentId,
        /// The time since the incident opened, by the monotonic clock.
        after: HumanDuration,
        /// The delay after the update was due.
        late: HumanDuration,
        /// The number of earlier updates that were due and never sent.
        missed: u32,
    },
    /// The service's users were told of a new stage of the outage.
    CustomersNotified {
        incident: IncidentId,
        stage: Stage,
        /// The incident's age at the last status update to operators.
        last_update: HumanDuration,
    },
    /// The incident's duties, as configured when it opened.
    DutiesTaken {
        incident: IncidentId,
        duties: Vec<Duty>,
    },
    /// A reminder was sent for an open duty.
    DutyReminded {
        incident: IncidentId,
        /// The open duty.
        duty: DutyName,
    },
    /// A duty was completed.
    DutyDone {
        incident: IncidentId,
        /// The completed duty.
        duty: DutyName,
        /// The operator who completed it.
        by: String,
        /// The operator's note.
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
    /// An operator graded what alert-only mode would have done.
    IncidentGraded {
        incident: IncidentId,
        grade: Grade,
        /// The operator who graded it.
        by: String,
        /// The operator's explanation.
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
    /// The condition is no longer met.
    IncidentClosed {
        incident: IncidentId,
        /// A one-line reason.
        why: String,
    },
    /// A run started. This record pins its plan.
    RunStarted {
        run: RunId,
        /// The incident, if any.
        incident: Option<IncidentId>,
        scenario: ScenarioName,
        /// The service that the run moves; cool-down is per service.
        service: ServiceName,
        /// The run's epoch, which this record grants.
        epoch: Epoch,
        /// What the run is for, and who asked for it.
        #[serde(rename = "trigger")]
        purpose: Purpose,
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
        plan_hash: PlanHash,
        plan: Box<Plan>,
        /// The kind of run.
        #[serde(default)]
        run_kind: RunKind,
    },
    /// The run starts no further step. Past its point of no return, it ends where it stands.
    RunAborting {
        run: RunId,
        /// The reason that it ends early.
        #[serde(flatten, serialize_with = "with_text_in_by")]
        cause: AbortCause,
        /// True if the completed steps are undone.
        compensate: bool,
    },
    /// The intent to apply a step. From this record on, external state may have changed.
    StepIntent {
        run: RunId,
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
        run: RunId,
        step: StepName,
        /// The attempt number, starting at 1.
        attempt: u32,
        outcome: Applied,
    },
    /// The step stopped and waits for an operator.
    StepParked {
        run: RunId,
        step: StepName,
        /// The reason for the stop.
        reason: String,
        /// Set if a guard, rather than a failure, stopped the step.
        #[serde(skip_serializing_if = "Option::is_none")]
        guard: Option<GuardStop>,
        /// Set if the step timed out: the phase that is repeated until the step can continue automatically.
        #[serde(skip_serializing_if = "Option::is_none")]
        recheck: Option<Phase>,
        /// Set if the target refused the step because it holds this newer epoch.
        #[serde(skip_serializing_if = "Option::is_none")]
        newer_epoch: Option<Epoch>,
    },
    /// An operator resumed a stopped step.
    StepUnparked {
        run: RunId,
        step: StepName,
        /// The operator who resumed it.
        by: String,
        /// True if the operator overrode the guard.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        accepted: bool,
    },
    /// The step finished.
    StepEnded {
        run: RunId,
        step: StepName,
        /// The step's result.
        end: StepEnd,
        /// The time since the step started.
        took: Duration,
    },
    /// The intent to undo a step.
    CompensationIntent {
        run: RunId,
        step: StepName,
        /// The epoch of the call.
        epoch: Epoch,
    },
    /// The outcome of undoing a step.
    CompensationEnded {
        run: RunId,
        step: StepName,
        outcome: Applied,
    },
    /// The run finished. Cool-down starts at this record.
    RunEnded {
        run: RunId,
        /// The run's result.
        result: RunResult,
    },
    /// The old primary was observed again and compared with the primary that the run promoted.
    LossMeasured {
        run: RunId,
        /// The writes that only the old primary has.
        divergence: Divergence,
        /// True if this is the first measurement of this pair and it exceeds the prediction.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        underpredicted: bool,
    },
    /// The rehearsed part of a drill finished; the remaining steps clean up.
    DrillJudged {
        run: RunId,
        /// The drill's result.
        verdict: DrillVerdict,
        /// The time from the start to the end of the recovery steps; `None` if the drill did not get that far.
        #[serde(skip_serializing_if = "Option::is_none")]
        took: Option<HumanDuration>,
    },
    /// No further step of this run starts until `RunResumed`.
    RunPaused {
        run: RunId,
        /// The operator who paused the run.
        by: String,
    },
    /// A paused run continues.
    RunResumed {
        run: RunId,
        /// The operator who resumed the run.
        by: String,
    },
    /// A drill yields to another run, and is suspended until `RunTakenUp`.
    RunSetAside {
        run: RunId,
        /// The run that it yields to.
        by: String,
    },
    /// A suspended drill continues with its cleanup.
    RunTakenUp {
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
        command: String,
        /// The command's result.
        result: String,
        /// What it has changed among the commands that wait.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        orders: Vec<OrderChange>,
    },
    /// Replaces the roles of a service's regions.
    RolesChanged {
        service: ServiceName,
        /// Its roles from now on.
        roles: Box<ServiceRoles>,
    },
    /// Replaces the changes of size that a service still needs.
    ResizesChanged {
        service: ServiceName,
        /// The changes that have yet to be made.
        pending: Vec<PendingResize>,
    },
    /// An open incident passes to the scenario of another target region.
    IncidentRetargeted {
        incident: IncidentId,
        /// Its new scenario.
        scenario: ScenarioName,
        /// The plan of that scenario.
        plan: Option<PlanName>,
    },
    /// A reprotect has examined the region that the incident's failover left.
    StrandedWritesChecked {
        incident: IncidentId,
        /// What it found and saved there.
        summary: String,
    },
    /// A role of a target goes back to the server that the configuration names.
    TargetReset {
        role: TargetRole,
    },
    /// The newest epoch is raised to one that a target holds and this journal never granted. Check
    /// `DaemonStatus::can_skip_epochs` first.
    EpochsSkipped {
        /// The new highest epoch.
        through: Epoch,
    },
    /// An operator started a maintenance window.
    MaintenanceStarted {
        /// The operator.
        by: String,
        window: MaintenanceWindow,
        /// True if the windows of other people stay.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        own_only: bool,
    },
    /// An operator ended the maintenance windows within a scope.
    MaintenanceEnded {
        /// The operator.
        by: String,
        scope: MaintenanceScope,
        /// True if the windows of other people stay.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        own_only: bool,
    },
    /// A regional event changed.
    EventChanged {
        /// The operator or the daemon that changed it.
        by: String,
        /// The event's first incident.
        event: IncidentId,
        change: EventChange,
    },
    /// An API token was created.
    TokenCreated {
        /// The operator who created it.
        by: String,
        /// The token, with a hash in place of its secret.
        token: Token,
    },
    /// An API token was revoked.
    TokenRevoked {
        /// The operator who revoked it.
        by: String,
        /// The token's name.
        name: String,
    },
    /// A console session was ended.
    SignedOut {
        /// The user.
        by: String,
        session: String,
        /// The time at which it would have expired.
        until: WallTime,
    },
}

#[doc(hidden)]
impl JournalEntry {
    /// True for a change of roles, sizes, windows, regional events, tokens or sessions.
    pub fn is_state_change(&self) -> bool {
        matches!(
            self,
            Self::RolesChanged { .. }
                | Self::ResizesChanged { .. }
                | Self::IncidentRetargeted { .. }
                | Self::StrandedWritesChecked { .. }
                | Self::TargetReset { .. }
                | Self::EpochsSkipped { .. }
                | Self::MaintenanceStarted { .. }
                | Self::MaintenanceEnded { .. }
                | Self::EventChanged { .. }
                | Self::TokenCreated { .. }
                | Self::TokenRevoked { .. }
                | Self::SignedOut { .. }
        )
    }
}

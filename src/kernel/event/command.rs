//! The commands of operators.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::access::Role;
use crate::model::{
    Arguments, DrillTarget, DutyName, Epoch, EventName, Grade, HumanDuration, IncidentId, MaintenanceScope, Mode,
    PlanHash, PlanName, RegionName, RequestVersion, RunId, RunKind, ScenarioName, ServiceName, Severity, StepName,
    StepRef, VantageId, WallTime,
};

/// An operator's command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", tag = "command")]
#[serde(rename = "Command")]
#[doc(hidden)]
pub enum OperatorCommand {
    /// Start nothing new: no run, no step.
    Pause,
    /// End the pause.
    Resume,
    /// Start no more steps of one run.
    PauseRun { run: RunId },
    /// End the pause of one run.
    ResumeRun { run: RunId },
    /// Start a maintenance window, or replace the one with the same scope.
    StartMaintenance {
        /// The services and probes; none means everything.
        #[serde(flatten)]
        scope: MaintenanceScope,
        /// The length of the window.
        duration: HumanDuration,
        /// An optional reason.
        #[serde(skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
    },
    /// End the maintenance windows that are limited to these services and probes.
    EndMaintenance {
        /// The services and probes; none means the windows for everything.
        #[serde(flatten)]
        scope: MaintenanceScope,
    },
    /// Set the mode at run time; `None` restores the configured mode.
    Mode { mode: Option<Mode> },
    /// Acknowledge an incident.
    Ack { incident: IncidentId },
    /// Approve the failover.
    Approve {
        incident: IncidentId,
        /// The hash of the plan that the approver was shown. The command is rejected if the plan has changed.
        plan_hash: Option<PlanHash>,
        /// The epoch that the approver was shown. The command is rejected if the epoch has changed.
        #[serde(skip_serializing_if = "Option::is_none")]
        epoch: Option<Epoch>,
        /// The accepted data loss.
        allow_data_loss: Option<HumanDuration>,
    },
    /// Respond to several approval requests at once. The engine evaluates once, after applying all responses.
    AnswerMany {
        /// True to approve, false to deny.
        approve: bool,
        /// The requests, each with the plan hash and epoch that the approver was shown.
        questions: Vec<(IncidentId, PlanHash, Epoch)>,
    },
    /// Acknowledge all incidents of a regional event.
    AckEvent { event: EventName },
    /// Approve the failover of every service of a regional event that needs an approval, in all waves.
    ApproveEvent {
        event: EventName,
        /// The version of the request that the approver was shown. Services that went down later are left out, and the
        /// command is rejected if a plan has changed.
        #[serde(skip_serializing_if = "Option::is_none")]
        version: Option<RequestVersion>,
        /// The services to leave out.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        except: Vec<ServiceName>,
        /// The data loss accepted for the services whose predicted loss is above their RPO.
        #[serde(skip_serializing_if = "Option::is_none")]
        allow_data_loss: Option<HumanDuration>,
        /// True to accept a data loss of unknown size.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        allow_unknown_loss: bool,
        /// True to include the services whose failover was denied.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        overrule_denial: bool,
    },
    /// Deny the failover of every service of a regional event that needs an approval and has not started.
    DenyEvent {
        event: EventName,
        /// The services to leave out.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        except: Vec<ServiceName>,
    },
    /// Retry stopped steps of several runs.
    RetrySteps {
        /// The steps.
        steps: Vec<StepRef>,
    },
    /// Skip failed steps of several runs.
    SkipSteps {
        /// The steps.
        steps: Vec<StepRef>,
    },
    /// Approve `approval` steps of several runs.
    ApproveSteps {
        /// The steps.
        steps: Vec<StepRef>,
    },
    /// End the pause of several runs.
    ResumeRuns { runs: Vec<RunId> },
    /// Cancels the commands that wait for another approver or for their turn: those of one service's unit, or all.
    DenyOrders {
        #[serde(skip_serializing_if = "Option::is_none")]
        service: Option<ServiceName>,
    },
    /// Moves one of several services, as soon as those that it depends on have moved.
    MoveAfter {
        scenario: ScenarioName,
        kind: OrderedMove,
        #[serde(skip_serializing_if = "Option::is_none")]
        allow_data_loss: Option<HumanDuration>,
        /// The services that must move first.
        #[serde(default)]
        after: Vec<ServiceName>,
        /// The daemon's epoch before the first of them was told to move.
        since: Epoch,
        /// The services that must stay. The move is refused if it would take one along.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        except: Vec<ServiceName>,
    },
    /// Declare an incident that no probe can detect.
    Declare {
        /// The incident's severity.
        severity: Severity,
        /// A one-line summary.
        what: String,
        /// The start time; `None` means now.
        #[serde(skip_serializing_if = "Option::is_none")]
        since: Option<WallTime>,
        /// True to also notify customers and the status page.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        public: bool,
    },
    /// Close a declared incident.
    Close {
        incident: IncidentId,
        /// An optional note.
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
    /// Deny the failover.
    Deny { incident: IncidentId },
    /// Execute a scenario's plan now.
    Failover {
        scenario: ScenarioName,
        /// The accepted data loss.
        allow_data_loss: Option<HumanDuration>,
    },
    /// Fail a service back to its home region.
    Failback {
        /// The scenario that failed it over.
        scenario: ScenarioName,
        /// True to discard writes that only the old primary has.
        #[serde(default)]
        discard: bool,
    },
    /// Move a service, or all services of a region, to another region without losing a write.
    Switchover {
        /// The service; `None` if `region` is set.
        #[serde(skip_serializing_if = "Option::is_none")]
        service: Option<ServiceName>,
        /// The region whose services move, in the order of their dependencies.
        #[serde(skip_serializing_if = "Option::is_none")]
        region: Option<RegionName>,
        /// The services of `region` that stay.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        except: Vec<ServiceName>,
        /// The target region; `None` means the one that a failover would choose.
        #[serde(skip_serializing_if = "Option::is_none")]
        to: Option<RegionName>,
    },
    /// Make a region that has returned a standby of the active region.
    Reprotect {
        service: ServiceName,
        /// The region; `None` means each one that needs it.
        #[serde(skip_serializing_if = "Option::is_none")]
        region: Option<RegionName>,
        /// True to discard writes that only this region has if they cannot be saved.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        discard: bool,
    },
    /// Execute a plan now, with its parameters.
    Execute {
        plan: PlanName,
        /// The values of its parameters.
        #[serde(default)]
        parameters: Arguments,
        /// The kind of run.
        #[serde(default)]
        kind: RunKind,
        /// The accepted data loss.
        allow_data_loss: Option<HumanDuration>,
        /// The incident whose report includes the run.
        #[serde(skip_serializing_if = "Option::is_none")]
        incident: Option<IncidentId>,
        /// True to start even if a step is known in advance to fail.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        anyway: bool,
    },
    /// Start a drill of a plan now.
    Drill {
        plan: PlanName,
        /// The drill target; may be `None` if the plan has only one.
        target: Option<DrillTarget>,
    },
    /// Stop a run and undo its completed steps. Rejected after the point of no return.
    Abort {
        /// The run; `None` is the active one.
        run: Option<RunId>,
        /// True to abort every run that can be aborted.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        all: bool,
    },
    /// Retry a stopped step.
    StepRetry {
        /// The run; `None` is the active one.
        run: Option<RunId>,
        /// True to retry the step in every run in which it is stopped.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        all: bool,
        step: StepName,
    },
    /// Skip a stopped step.
    StepSkip {
        /// The run; `None` is the active one.
        run: Option<RunId>,
        step: StepName,
    },
    /// Mark a `task` step as done, including one that a finished run left open.
    StepDone {
        /// The run; `None` is the active one, or the one that left the task open.
        run: Option<RunId>,
        step: StepName,
        /// An optional note.
        note: Option<String>,
    },
    /// Mark a duty of an incident as done.
    DutyDone {
        incident: IncidentId,
        duty: DutyName,
        /// An optional note.
        note: Option<String>,
    },
    /// Cluster only: hand leadership over to another member.
    HandOver {
        /// The successor; `None` means whichever member acquires the lease first.
        #[serde(skip_serializing_if = "Option::is_none")]
        to: Option<VantageId>,
    },
    /// Let this member lead while etcd is unavailable, for manually started runs only.
    LeadWithoutCluster,
    /// Grade what alert-only mode would have done in a closed incident.
    Grade {
        incident: IncidentId,
        grade: Grade,
        /// An optional explanation.
        note: Option<String>,
    },
    /// Create an API token.
    TokenCreate {
        /// Its name: letters, digits, `-`, `_` and `.`.
        name: String,
        /// The token's role, which cannot exceed its creator's.
        role: Role,
        /// The token's lifetime.
        expires: HumanDuration,
        /// The SHA-256 of its secret, in hexadecimal.
        hash: String,
        /// The person for whom it is created, if that is not its creator.
        #[serde(skip_serializing_if = "Option::is_none")]
        person: Option<String>,
        /// True for a program's token, which is never one of several approvers.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        program: bool,
    },
    /// Revoke an API token.
    TokenRevoke { name: String },
    /// Record a sign-in. Only the console sends it.
    #[schemars(skip)]
    SignIn,
    /// End a session on all members. Only the console sends it.
    #[schemars(skip)]
    SignOut {
        /// The session's ID.
        session: String,
        /// The time at which the session would have expired.
        until: WallTime,
    },
    /// Approve an `approval` step.
    StepApprove {
        /// The run; `None` is the active one.
        run: Option<RunId>,
        step: StepName,
    },
}

#[doc(hidden)]
impl OperatorCommand {
    /// Returns the form in which the journal keeps it.
    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns the data loss that a command to move accepts.
    pub(crate) fn allowed_loss(&self) -> Option<HumanDuration> {
        match self {
            Self::Failover { allow_data_loss, .. }
            | Self::Execute { allow_data_loss, .. }
            | Self::MoveAfter { allow_data_loss, .. } => *allow_data_loss,
            _ => None,
        }
    }

    pub(crate) fn with_allowed_loss(&self, loss: Option<HumanDuration>) -> Self {
        let mut command = self.clone();
        if let Self::Failover { allow_data_loss, .. }
        | Self::Execute { allow_data_loss, .. }
        | Self::MoveAfter { allow_data_loss, .. } = &mut command
        {
            *allow_data_loss = loss;
        }
        command
    }

    /// Returns the command's name in the API, from a fixed set.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::PauseRun { .. } => "pause_run",
            Self::ResumeRun { .. } => "resume_run",
            Self::StartMaintenance { .. } => "start_maintenance",
            Self::EndMaintenance { .. } => "end_maintenance",
            Self::Mode { .. } => "mode",
            Self::Ack { .. } => "ack",
            Self::Approve { .. } => "approve",
            Self::AnswerMany { .. } => "answer_many",
            Self::AckEvent { .. } => "ack_event",
            Self::ApproveEvent { .. } => "approve_event",
            Self::DenyEvent { .. } => "deny_event",
            Self::RetrySteps { .. } => "retry_steps",
            Self::SkipSteps { .. } => "skip_steps",
            Self::ApproveSteps { .. } => "approve_steps",
            Self::ResumeRuns { .. } => "resume_runs",
            Self::DenyOrders { .. } => "deny_orders",
            Self::MoveAfter { .. } => "move_after",
            Self::Declare { .. } => "declare",
            Self::Close { .. } => "close",
            Self::Deny { .. } => "deny",
            Self::Failover { .. } => "failover",
            Self::Failback { .. } => "failback",
            Self::Switchover { .. } => "switchover",
            Self::Reprotect { .. } => "reprotect",
            Self::Execute { .. } => "execute",
            Self::Drill { .. } => "drill",
            Self::Abort { .. } => "abort",
            Self::StepRetry { .. } => "step_retry",
            Self::StepSkip { .. } => "step_skip",
            Self::StepApprove { .. } => "step_approve",
            Self::StepDone { .. } => "step_done",
            Self::DutyDone { .. } => "duty_done",
            Self::Grade { .. } => "grade",
            Self::LeadWithoutCluster => "lead_without_cluster",
            Self::HandOver { .. } => "hand_over",
            Self::TokenCreate { .. } => "token_create",
            Self::TokenRevoke { .. } => "token_revoke",
            Self::SignIn => "sign_in",
            Self::SignOut { .. } => "sign_out",
        }
    }
}

/// The way in which the services of a region move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[doc(hidden)]
pub enum OrderedMove {
    Failover,
    /// With the steps that are meant for a region that still works.
    GracefulFailover,
    Failback,
    /// It discards the data that only the old primary has.
    DiscardingFailback,
}

#[doc(hidden)]
impl OrderedMove {
    /// Returns the command that moves one service now. `plan` is that of its failover.
    pub fn command(
        self,
        scenario: &ScenarioName,
        plan: &PlanName,
        allow_data_loss: Option<HumanDuration>,
    ) -> OperatorCommand {
        let scenario = scenario.clone();
        match self {
            Self::Failover => OperatorCommand::Failover { scenario, allow_data_loss },
            Self::GracefulFailover => OperatorCommand::Execute {
                plan: plan.clone(),
                parameters: Default::default(),
                kind: RunKind::Graceful,
                allow_data_loss,
                incident: None,
                anyway: false,
            },
            Self::Failback => OperatorCommand::Failback { scenario, discard: false },
            Self::DiscardingFailback => OperatorCommand::Failback { scenario, discard: true },
        }
    }
}

//! The engine's inputs (events and commands) and outputs (effects).

pub(crate) mod buffer;
pub mod permissions;

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::access::Role;
use crate::model::{
    Arguments, CallId, CallOutcome, Cause, DrillTarget, DutyName, Epoch, FailureDomain, Grade, Health, HumanDuration,
    IncidentId, Mode, MonoTime, Notice, Observation, PlanHash, PlanName, ProbeName, Record, RunId, RunKind,
    ScenarioName, Settings, Severity, StepCall, StepDownReason, StepName, Term, VantageId, WallTime,
};

#[doc(hidden)]
pub use crate::compat::event::*;

/// An input to the engine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// A local probe finished an attempt.
    Observed {
        /// The probe.
        probe: ProbeName,
        /// The start time of the attempt.
        started: MonoTime,
        /// The result of the attempt.
        observation: Observation,
    },
    /// Another vantage voted.
    PeerVote {
        /// The voting vantage.
        vantage: VantageId,
        /// The voter's failure domain.
        domain: FailureDomain,
        /// The probe.
        probe: ProbeName,
        /// The health that it votes for.
        health: Health,
        /// The start time of the newest underlying observation, on the local clock.
        seen: MonoTime,
        /// For a Down vote, the first failed observation, on the local clock.
        first_bad: Option<MonoTime>,
        /// True if the target is Up but degraded.
        #[serde(default)]
        degraded: bool,
        /// The cause, if the target is not Up.
        cause: Option<Cause>,
    },
    /// Another vantage sent all its votes, and [`super::BallotValidator`] accepted the ballot.
    Ballot {
        /// The voting vantage.
        vantage: VantageId,
        /// The voter's failure domain.
        domain: FailureDomain,
        /// The accepted votes.
        votes: Vec<ReceivedVote>,
    },
    /// The time returned by [`crate::Engine::next_wake`] has arrived.
    Tick,
    /// A call finished.
    Outcome {
        /// The call's ID.
        call: CallId,
        /// The call's outcome.
        outcome: CallOutcome,
    },
    /// An operator issued a command. The reply is among the effects of the same `handle` call.
    Command {
        /// The operator.
        by: String,
        /// The operator's role. The engine checks it, because the required role depends on the current state.
        #[serde(default, skip_serializing_if = "Role::is_highest")]
        role: Role,
        /// The command.
        command: Command,
    },
    /// The event loop stalled, or the wall clock jumped relative to the monotonic clock.
    Stalled {
        /// The length of the stall or jump.
        by: Duration,
    },
    /// A new configuration was loaded. It applies to runs started from now on.
    Reload(Box<Settings>),
    /// A request was denied for lack of permission, and is recorded for the audit (S13).
    Refused {
        /// The requester.
        by: String,
        /// The denied request.
        what: String,
    },
    /// The daemon is shutting down. Nothing new is decided or started, but outcomes of calls in flight are still
    /// recorded. A call still in flight at exit has an unknown outcome, and the next incarnation resumes the run from
    /// there.
    Ending,
    /// Cluster only: this member now holds the lease and has the complete journal.
    Leads {
        /// Its term.
        term: Term,
    },
    /// Cluster only: another member leads, or no leader is known. A leader ignores this event; leadership ends with
    /// [`crate::Engine::step_down`].
    Follows {
        /// The leader, if known.
        leader: Option<VantageId>,
    },
    /// Records that the leader wrote.
    Replicated {
        /// The records in order, starting with the next expected one.
        records: Vec<Record>,
        /// An upper bound on the records' age that does not depend on wall clocks; `None` if unknown.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        within: Option<Duration>,
    },
    /// The member now runs standalone, after [`Command::LeadWithoutCluster`] was accepted.
    LeadsApart {
        /// The operator who requested it.
        by: String,
    },
    /// Cluster only: the store became unreachable from this member, or reachable again.
    StoreReached {
        /// The error; `None` if the store is reachable again.
        trouble: Option<String>,
    },
    /// Cluster only: the newest journal format that every member can read.
    JournalReadable {
        /// The format version. Concurrent runs require version 2.
        format: u32,
    },
    /// Storage, lease or clock is in doubt: start nothing new.
    StateInDoubt {
        /// A description of the problem.
        what: String,
    },
}

/// One vote from another vantage's ballot, with times converted to the local clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReceivedVote {
    /// The probe.
    pub probe: ProbeName,
    /// The health that the vantage votes for.
    pub health: Health,
    /// The start time of the newest underlying observation.
    pub seen: MonoTime,
    /// For a Down vote, the first failed observation.
    pub first_bad: Option<MonoTime>,
    /// True if the target is Up but degraded.
    pub degraded: bool,
    /// The cause, if the target is not Up.
    pub cause: Option<Cause>,
}

/// An operator's command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", tag = "command")]
pub enum Command {
    /// Start nothing new: no run, no step.
    Pause,
    /// End the pause.
    Resume,
    /// Start no more steps of one run.
    PauseRun {
        /// The run.
        run: RunId,
    },
    /// End the pause of one run.
    ResumeRun {
        /// The run.
        run: RunId,
    },
    /// Set the mode at run time; `None` restores the configured mode.
    Mode {
        /// The mode.
        mode: Option<Mode>,
    },
    /// Acknowledge an incident.
    Ack {
        /// The incident.
        incident: IncidentId,
    },
    /// Approve the failover.
    Approve {
        /// The incident.
        incident: IncidentId,
        /// The hash of the plan that the approver was shown. The command is rejected if the plan has changed.
        #[serde(default)]
        plan_hash: Option<PlanHash>,
        /// The epoch that the approver was shown. The command is rejected if the epoch has changed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        epoch: Option<Epoch>,
        /// The accepted data loss.
        #[serde(default)]
        allow_data_loss: Option<HumanDuration>,
    },
    /// Respond to several approval requests at once. The engine evaluates once, after applying all responses.
    AnswerMany {
        /// True to approve, false to deny.
        approve: bool,
        /// The requests, each with the plan hash and epoch that the approver was shown.
        questions: Vec<(IncidentId, PlanHash, Epoch)>,
    },
    /// Declare an incident that no probe can detect.
    Declare {
        /// The incident's severity.
        severity: Severity,
        /// A one-line summary.
        what: String,
        /// The start time; `None` means now.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        since: Option<WallTime>,
        /// True to also notify customers and the status page.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        public: bool,
    },
    /// Close a declared incident.
    Close {
        /// The incident.
        incident: IncidentId,
        /// An optional note.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
    /// Deny the failover.
    Deny {
        /// The incident.
        incident: IncidentId,
    },
    /// Execute a scenario's plan now.
    Failover {
        /// The scenario.
        scenario: ScenarioName,
        /// The accepted data loss.
        #[serde(default)]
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
    /// Execute a plan now, with its parameters.
    Execute {
        /// The plan.
        plan: PlanName,
        /// The values of its parameters.
        #[serde(default)]
        parameters: Arguments,
        /// The kind of run.
        #[serde(default)]
        kind: RunKind,
        /// The accepted data loss.
        #[serde(default)]
        allow_data_loss: Option<HumanDuration>,
        /// The incident whose report includes the run.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        incident: Option<IncidentId>,
        /// True to start even if a step is known in advance to fail.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        anyway: bool,
    },
    /// Start a drill of a plan now.
    Drill {
        /// The plan.
        plan: PlanName,
        /// The drill target; may be `None` if the plan has only one.
        #[serde(default)]
        target: Option<DrillTarget>,
    },
    /// Stop a run and undo its completed steps. Rejected after the point of no return.
    Abort {
        /// The run; `None` is the active one.
        #[serde(default)]
        run: Option<RunId>,
        /// True to abort every run that can be aborted.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        all: bool,
    },
    /// Retry a stopped step.
    StepRetry {
        /// The run; `None` is the active one.
        #[serde(default)]
        run: Option<RunId>,
        /// True to retry the step in every run in which it is stopped.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        all: bool,
        /// The step.
        step: StepName,
    },
    /// Skip a stopped step.
    StepSkip {
        /// The run; `None` is the active one.
        #[serde(default)]
        run: Option<RunId>,
        /// The step.
        step: StepName,
    },
    /// Mark a `task` step as done, including one that a finished run left open.
    StepDone {
        /// The run; `None` is the active one, or the one that left the task open.
        #[serde(default)]
        run: Option<RunId>,
        /// The step.
        step: StepName,
        /// An optional note.
        #[serde(default)]
        note: Option<String>,
    },
    /// Mark a duty of an incident as done.
    DutyDone {
        /// The incident.
        incident: IncidentId,
        /// The duty.
        duty: DutyName,
        /// An optional note.
        #[serde(default)]
        note: Option<String>,
    },
    /// Cluster only: hand leadership over to another member.
    HandOver {
        /// The successor; `None` means whichever member acquires the lease first.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        to: Option<VantageId>,
    },
    /// Let this member lead while etcd is unavailable, for manually started runs only.
    LeadWithoutCluster,
    /// Grade what alert-only mode would have done in a closed incident.
    Grade {
        /// The incident.
        incident: IncidentId,
        /// The grade.
        grade: Grade,
        /// An optional explanation.
        #[serde(default)]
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
    },
    /// Revoke an API token.
    TokenRevoke {
        /// Its name.
        name: String,
    },
    /// Approve an `approval` step.
    StepApprove {
        /// The run; `None` is the active one.
        #[serde(default)]
        run: Option<RunId>,
        /// The step.
        step: StepName,
    },
}

impl Command {
    /// Returns the command's name in the API, from a fixed set.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::PauseRun { .. } => "pause_run",
            Self::ResumeRun { .. } => "resume_run",
            Self::Mode { .. } => "mode",
            Self::Ack { .. } => "ack",
            Self::Approve { .. } => "approve",
            Self::AnswerMany { .. } => "answer_many",
            Self::Declare { .. } => "declare",
            Self::Close { .. } => "close",
            Self::Deny { .. } => "deny",
            Self::Failover { .. } => "failover",
            Self::Failback { .. } => "failback",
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
        }
    }
}

/// The reply to a successful command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Answer {
    /// A human-readable line.
    pub text: String,
    /// The run that the command started or affected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<RunId>,
}

/// The reason that a command was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error, JsonSchema)]
#[error("{message}")]
pub struct Refusal {
    /// A machine-readable code: `not_found`, `not_now`, `guard`, `point_of_no_return`, …
    pub code: String,
    /// The problem and its remedy.
    pub message: String,
}

/// Work for the engine's caller, to be done in order. An external change or a notification must not start until the
/// preceding effects are done; [`Effect::Journal`] is done when the records are on disk (S2). Read-only effects may
/// start earlier.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// Make these records durable. If that fails, stop acting and exit.
    Journal(Vec<Record>),
    /// Execute a phase of a step and report its outcome.
    Call(Box<StepCall>),
    /// The outcome of a call is no longer needed. Never sent for an `Apply`.
    Cancel(CallId),
    /// Send a notice through the outbox.
    Notify(Notice),
    /// Switch a probe between its fast and normal interval.
    Pace {
        /// The probe.
        probe: ProbeName,
        /// True for the fast interval.
        fast: bool,
    },
    /// Probe once, now.
    ProbeNow(ProbeName),
    /// Release leadership and step down.
    HandOver {
        /// The successor; `None` means whichever member acquires the lease first.
        to: Option<VantageId>,
        /// The reason for stepping down.
        why: StepDownReason,
    },
    /// The reply to the operator whose command caused this event.
    Reply(Result<Answer, Refusal>),
}

pub(crate) fn refuse(code: &str, message: impl Into<String>) -> Refusal {
    Refusal { code: code.to_owned(), message: message.into() }
}

//! The engine's inputs.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Command, OperatorCommand};
use crate::model::access::Role;
use crate::model::{
    Blocker, CallId, CallOutcome, Cause, FailureDomain, Health, JournalRecord, MonoTime, ProbeName, ProbeObservation,
    ServiceName, Settings, Term, VantageId,
};

/// An input to the engine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
#[doc(hidden)]
pub enum EngineEvent {
    /// A local probe finished an attempt.
    Probed {
        probe: ProbeName,
        /// The start time of the attempt.
        started: MonoTime,
        /// The result of the attempt.
        observation: ProbeObservation,
    },
    /// Another vantage voted.
    PeerVote {
        /// The voting vantage.
        vantage: VantageId,
        /// The voter's failure domain.
        domain: FailureDomain,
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
    /// Another vantage sent all its votes, and [`BallotValidator`](crate::BallotValidator) accepted the ballot.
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
        /// What the call has found in its way.
        #[serde(skip_serializing_if = "Option::is_none")]
        blocker: Option<Blocker>,
    },
    /// An operator issued a command. The reply is among the effects of the same `process` call.
    #[serde(rename = "command")]
    OperatorCommand {
        /// The operator.
        by: String,
        /// The operator's role. The engine checks it, because the required role depends on the current state.
        #[serde(default, skip_serializing_if = "Role::is_highest")]
        role: Role,
        command: OperatorCommand,
    },
    /// One of a series of commands, such as one for each service of a region. It is recorded and answered like
    /// [`EngineEvent::OperatorCommand`], but its consequences wait for the next evaluation, so that the series shares a few of them.
    #[serde(rename = "queued_command")]
    QueuedOperatorCommand {
        /// The operator.
        by: String,
        /// The operator's role.
        role: Role,
        command: OperatorCommand,
    },
    /// The answer to [`crate::EngineEffect::CheckMove`].
    MoveChecked {
        service: ServiceName,
        /// The steps at which the move would fail, each with its reason.
        obstacles: Vec<String>,
    },
    /// Readiness has compared the standbys with their primaries. This replaces the last such event.
    StandbysCompared {
        /// The failovers after which clients would fail, because their target differs from the active region.
        unlike: std::collections::BTreeSet<crate::model::ScenarioName>,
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
    Leads { term: Term },
    /// Cluster only: another member leads, or no leader is known. A leader ignores this event; leadership ends with
    /// [`crate::Engine::resign`].
    Follows {
        /// The leader, if known.
        leader: Option<VantageId>,
    },
    /// Records that the leader wrote.
    Replicated {
        /// The records in order, starting with the next expected one.
        records: Vec<JournalRecord>,
        /// An upper bound on the records' age that does not depend on wall clocks; `None` if unknown.
        #[serde(skip_serializing_if = "Option::is_none")]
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
        /// The format version. Concurrent runs require version 2, skipped epochs 3, and typed records 4.
        format: u32,
    },
    /// Storage, lease or clock is in doubt: start nothing new.
    StateInDoubt {
        /// A description of the problem.
        what: String,
    },
    /// [`Self::Probed`] with the released type, as recording format 3 has it.
    #[allow(deprecated, reason = "the released variant")]
    Observed { probe: ProbeName, started: MonoTime, observation: crate::model::Observation },
    /// [`Self::OperatorCommand`] with the released type. It is recorded as that.
    #[serde(skip_deserializing)]
    Command {
        by: String,
        #[serde(default, skip_serializing_if = "Role::is_highest")]
        role: Role,
        command: Command,
    },
    /// [`Self::QueuedOperatorCommand`] with the released type. It is recorded as that.
    #[serde(skip_deserializing)]
    QueuedCommand { by: String, role: Role, command: Command },
}

/// One vote from another vantage's ballot, with times converted to the local clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReceivedVote {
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

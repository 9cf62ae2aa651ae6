//! The engine's outputs.

use serde::{Deserialize, Serialize};

use super::OperatorCommand;
use super::reply::{Answer, Refusal};
use crate::model::{CallId, JournalRecord, Notice, ProbeName, ServiceName, StepCall, StepDownReason, VantageId};

/// Work for the engine's caller, to be done in order. An external change or a notification must not start until the
/// preceding effects are done; [`EngineEffect::Journal`] is done when the records are on disk (S2). Read-only effects may
/// start earlier.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
#[doc(hidden)]
pub enum EngineEffect {
    /// Make these records durable. If that fails, stop acting and exit.
    Journal(Vec<JournalRecord>),
    /// Execute a phase of a step and report its outcome.
    Call(Box<StepCall>),
    /// The outcome of a call is no longer needed. Never sent for an `Apply`.
    Cancel(CallId),
    /// Send a notice through the outbox.
    Notify(Notice),
    /// Switch a probe between its fast and normal interval.
    Pace {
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
    /// Check that the move which this command would start could finish, and answer with
    /// [`crate::EngineEvent::MoveChecked`]. Only sent after [`crate::Engine::check_planned_moves`].
    CheckMove { service: ServiceName, command: Box<OperatorCommand> },
    /// The reply to the operator whose command caused this event.
    Reply(Result<Answer, Refusal>),
}

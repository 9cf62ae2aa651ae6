//! The replies to a command.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::RunId;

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

impl Refusal {
    /// The code of a command that is worth repeating soon, because a run that it replaces is about to end.
    #[doc(hidden)]
    pub const CALL_IN_FLIGHT: &'static str = "call_in_flight";
}

/// The values of [`Refusal::code`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusalCode {
    /// The command names something that does not exist.
    NotFound,
    /// The command does not apply in the current state.
    NotNow,
    /// The run that the command replaces has yet to learn the outcome of a call.
    CallInFlight,
    /// This member is not the leader.
    NotLeading,
    /// The caller's role is insufficient.
    Role,
    /// A guard blocks the command.
    Guard,
    /// The run can no longer be aborted.
    PointOfNoReturn,
    /// Several runs are active, and the command names none.
    SeveralRuns,
    /// Some of the responses were accepted and others refused.
    InPart,
    /// The note is invalid.
    BadNote,
    /// The plan's parameters are invalid.
    BadParameters,
    /// A name or description is invalid.
    BadText,
    /// A time or duration is out of range.
    BadTime,
    /// The journal did not accept the record.
    State,
    /// The command reached the wrong handler.
    Internal,
}

impl RefusalCode {
    fn as_str(self) -> &'static str {
        match self {
            Self::NotFound => "not_found",
            Self::NotNow => "not_now",
            Self::CallInFlight => Refusal::CALL_IN_FLIGHT,
            Self::NotLeading => "not_leading",
            Self::Role => "role",
            Self::Guard => "guard",
            Self::PointOfNoReturn => "point_of_no_return",
            Self::SeveralRuns => "several_runs",
            Self::InPart => "in_part",
            Self::BadNote => "bad_note",
            Self::BadParameters => "bad_parameters",
            Self::BadText => "bad_text",
            Self::BadTime => "bad_time",
            Self::State => "state",
            Self::Internal => "internal",
        }
    }
}

pub(crate) fn refuse(code: RefusalCode, message: impl Into<String>) -> Refusal {
    Refusal { code: code.as_str().to_owned(), message: message.into() }
}

impl Answer {
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), run: None }
    }

    /// Creates the reply to a command that started or affected `run`.
    pub(crate) fn for_run(text: impl Into<String>, run: RunId) -> Self {
        Self { text: text.into(), run: Some(run) }
    }
}

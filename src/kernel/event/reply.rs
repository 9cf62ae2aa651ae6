//! The replies to a command.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::{RefusalCode, RunId};
use crate::wording::commands::{AnswerFact, RefusalFact};

/// The reply to a successful command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Answer {
    /// A human-readable line.
    pub text: String,
    /// The run that the command started or affected.
    #[serde(skip_serializing_if = "Option::is_none")]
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
    pub const CALL_IN_FLIGHT: &'static str = RefusalCode::CallInFlight.as_str();

    pub(crate) fn new(fact: impl RefusalFact) -> Self {
        let (code, message) = fact.code_and_message();
        refuse(code, message)
    }
}

pub(crate) fn refuse(code: RefusalCode, message: impl Into<String>) -> Refusal {
    Refusal { code: code.as_str().to_owned(), message: message.into() }
}

impl Answer {
    pub(crate) fn new(fact: impl AnswerFact) -> Self {
        Self { text: fact.to_string(), run: None }
    }

    /// Creates the reply to a command that started or affected `run`.
    pub(crate) fn for_run(fact: impl AnswerFact, run: &RunId) -> Self {
        Self { text: fact.to_string(), run: Some(run.clone()) }
    }
}

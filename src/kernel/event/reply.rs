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

pub(crate) fn refuse(code: &str, message: impl Into<String>) -> Refusal {
    Refusal { code: code.to_owned(), message: message.into() }
}

//! What alert-only mode would have done in an incident, and what a person thinks of it.

use serde::{Deserialize, Serialize};

use crate::model::{Grade, Outlook, WallTime};

/// When it would have acted, and what that would have come to.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WouldAct {
    /// When.
    pub at: WallTime,
    /// What it would have come to.
    pub outlook: Option<Outlook>,
}

/// What a person said of it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Graded {
    /// Would it have been right?
    pub grade: Grade,
    /// Who says so.
    pub by: String,
    /// When.
    pub at: WallTime,
    /// Why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

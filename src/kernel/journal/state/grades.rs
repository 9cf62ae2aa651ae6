//! The action that alert-only mode withheld in an incident, and an operator's grade of it.

use serde::{Deserialize, Serialize};

use crate::model::{Grade, Outlook, WallTime};

/// The time at which the daemon would have acted, and the predicted result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WouldAct {
    /// The time at which it would have acted.
    pub at: WallTime,
    /// The predicted result.
    pub outlook: Option<Outlook>,
}

/// An operator's assessment of the withheld action.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Graded {
    /// The operator's verdict on whether acting would have been right.
    pub grade: Grade,
    /// The operator who gave the grade.
    pub by: String,
    /// The time of the grade.
    pub at: WallTime,
    /// The operator's explanation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

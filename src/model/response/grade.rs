//! An operator's later assessment of what alert-only mode would have done.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An assessment of whether acting would have been correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Grade {
    /// Acting would have been correct.
    Right,
    /// Acting would have been a mistake.
    Wrong,
    /// The operator cannot say.
    Unsure,
}

impl Grade {
    /// Returns the stable name, which is also the metric label.
    pub fn name(self) -> &'static str {
        match self {
            Self::Right => "right",
            Self::Wrong => "wrong",
            Self::Unsure => "unsure",
        }
    }
}

impl fmt::Display for Grade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

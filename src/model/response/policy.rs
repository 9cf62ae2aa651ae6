//! Modes, severities and other settings of the policy.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use super::hold_reason::Decision;

/// The level of automation, ordered from the most permissive to the most cautious.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::Display,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "lowercase")]
pub enum Mode {
    /// The daemon acts automatically.
    Auto,
    /// The daemon requests approval. Without a response, the scenario's `on_no_answer` applies.
    #[default]
    Approve,
    /// The daemon does everything except act.
    #[strum(to_string = "alert-only")]
    AlertOnly,
}

/// The behavior when an approval request gets no response by its deadline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum OnNoAnswer {
    /// Fail over.
    Failover,
    /// Take no action and keep paging.
    #[default]
    Hold,
}

/// The behavior when the vantages in a failed region are unreachable and the remaining ones are not a quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum OnSilentWitnesses {
    /// Request approval in every mode that acts; never fail over without it.
    #[default]
    Approve,
    /// Take no action and notify operators.
    Hold,
}

/// Records whether the approver knew the amount of data loss when accepting it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LossShown {
    /// The approver was shown the predicted loss. Also the default for records written before this field existed.
    #[default]
    Known,
    /// The loss was unknown.
    Unknown,
}

/// A user-defined severity: `P0`, `SEV-1`, `critical`, …
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Severity(pub String);

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

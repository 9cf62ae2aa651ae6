//! Manually declared incidents that no probe can detect, such as a leaked key, corrupt data or a customer report.

use serde::{Deserialize, Serialize};

/// An operator's declaration of an incident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    /// The operator who declared the incident.
    pub by: String,
    /// A one-line summary of the incident.
    pub what: String,
    /// True if customers and the status page are also notified.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub public: bool,
}

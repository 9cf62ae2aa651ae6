//! The changes of a regional event.

use serde::{Deserialize, Serialize};

use super::policy::Severity;
use crate::ids::IncidentId;

/// A change of a regional event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(hidden)]
pub enum EventChange {
    /// A second service went down.
    Opened {
        /// The incident of that service.
        incident: IncidentId,
    },
    /// The event's approval request was sent.
    Asked {
        /// The incident to whose receivers it went.
        incident: IncidentId,
        /// The severity of that incident.
        severity: Severity,
    },
    /// An operator acknowledged the event.
    Acknowledged,
    /// An operator answered the approval request.
    Answered {
        /// True if approved, false if denied.
        approved: bool,
        /// The number of services that the answer covers.
        services: usize,
    },
}

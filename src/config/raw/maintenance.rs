//! `[maintenance]`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use kernel::model::HumanDuration;

/// A planned maintenance window. Within it, failures of its services and probes neither page nor fail over, and the
/// services are shown as unprotected. Without `services` and `probes` it applies to everything.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MaintenanceTable {
    /// Services that are under maintenance.
    #[serde(default)]
    pub services: Vec<String>,
    /// Probes whose failure is expected. A scenario that is met without them still acts.
    #[serde(default)]
    pub probes: Vec<String>,
    /// Start of a single window, in quotes and with its offset: `"2027-01-09T02:00:00Z"`. Alternative to `schedule`.
    pub start: Option<String>,
    /// Start of a recurring window, as a cron expression with an optional time zone (default UTC):
    /// `0 2 * * SUN Europe/Berlin`. Alternative to `start`.
    pub schedule: Option<String>,
    /// Length of the window, at most 30 days.
    pub duration: HumanDuration,
    /// Reason, shown by `failoverd status` and the console.
    pub reason: Option<String>,
}

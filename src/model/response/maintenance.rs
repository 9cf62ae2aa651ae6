//! Maintenance windows: periods in which failures of some services or probes are expected.

use std::collections::BTreeSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::execution::schedule::Schedule;
use crate::ids::{ProbeName, ServiceName};
use crate::time::{HumanDuration, WallTime};
use crate::time_format::format_dated;

/// Maximum length of a window.
pub const MAX_MAINTENANCE: HumanDuration = HumanDuration::secs(30 * 86_400);

/// The services and probes that a window applies to. Without any, it applies to everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MaintenanceScope {
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub services: BTreeSet<ServiceName>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub probes: BTreeSet<ProbeName>,
}

impl MaintenanceScope {
    /// True if the scope is the whole daemon.
    pub fn is_everything(&self) -> bool {
        self.services.is_empty() && self.probes.is_empty()
    }

    #[doc(hidden)]
    pub fn has_service(&self, service: &ServiceName) -> bool {
        self.is_everything() || self.services.contains(service)
    }

    /// True if `other` names all that this scope names. Only an explicit scope is within an explicit one, so that
    /// ending a daemon-wide window leaves those of single services open.
    #[doc(hidden)]
    pub fn is_within(&self, other: &Self) -> bool {
        self.is_everything() == other.is_everything()
            && self.services.is_subset(&other.services)
            && self.probes.is_subset(&other.probes)
    }

    /// Returns the command that ends a window with this scope.
    pub fn resume_command(&self) -> String {
        let services = self.services.iter().map(|service| format!(" --service {service}"));
        let probes = self.probes.iter().map(|probe| format!(" --probe {probe}"));
        format!("failoverd resume{}", services.chain(probes).collect::<String>())
    }
}

impl fmt::Display for MaintenanceScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_everything() {
            return f.write_str("all services");
        }
        let probes = self.probes.iter().map(|probe| format!("probe {probe}"));
        f.write_str(&self.services.iter().map(ToString::to_string).chain(probes).collect::<Vec<_>>().join(", "))
    }
}

/// One maintenance window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MaintenanceWindow {
    /// The services and probes that it applies to.
    #[serde(flatten)]
    pub scope: MaintenanceScope,
    /// The start, inclusive.
    pub start: WallTime,
    /// The end, exclusive.
    pub end: WallTime,
    /// The operator who started it, or its table in the configuration.
    pub by: String,
    /// The stated reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl MaintenanceWindow {
    /// Describes the window as the cause of a pause.
    pub(crate) fn describe_pause(&self) -> String {
        format!("{} for maintenance of {} until {}", self.by, self.scope, format_dated(self.end))
    }
}

impl fmt::Display for MaintenanceWindow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "maintenance of {} until {}, set by {}", self.scope, format_dated(self.end), self.by)?;
        self.reason.iter().try_for_each(|reason| write!(f, ": {reason}"))
    }
}

/// The start of a planned window.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MaintenanceStart {
    /// It starts once.
    Once(WallTime),
    /// It starts at each occurrence of the schedule.
    Repeating(Box<Schedule>),
}

impl MaintenanceStart {
    /// Returns the first start after `at`.
    #[doc(hidden)]
    pub fn next_after(&self, at: WallTime) -> Option<WallTime> {
        match self {
            Self::Once(start) => Some(*start).filter(|start| *start > at),
            Self::Repeating(schedule) => schedule.next_after(at, &[]),
        }
    }
}

/// A maintenance window in the configuration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlannedMaintenance {
    /// The name of its table.
    pub name: String,
    /// The services and probes that it applies to.
    pub scope: MaintenanceScope,
    /// The time at which it starts.
    pub start: MaintenanceStart,
    /// Its length.
    pub duration: HumanDuration,
    /// The stated reason.
    pub reason: Option<String>,
}

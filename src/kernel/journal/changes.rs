//! The changes of roles and epochs.

use serde::{Deserialize, Serialize};

use crate::journal::roles::{DAEMON_ACTOR, ServiceRoles};
use crate::model::{Entry, Epoch, IncidentId, PlanName, ScenarioName, ServiceName, TargetRole};

/// The result string that marks a command record as a role change. No real command has this result.
const ROLE_CHANGE_MARKER: &str = "roles recorded";

/// A change that concerns the roles of a service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RoleChange {
    /// Replaces the roles of a service.
    Roles { service: ServiceName, roles: Box<ServiceRoles> },
    /// Passes an open incident to the scenario of another target region.
    Retargeted { incident: IncidentId, scenario: ScenarioName, plan: Option<PlanName> },
    /// Adds to an incident what a reprotect found and saved in the region that the incident's failover left.
    Stranded { incident: IncidentId, summary: String },
    /// Gives a role of a target back to the server that the configuration names.
    TargetReset { role: TargetRole },
    /// Raises the newest epoch to one that a target holds and this journal never granted. It needs the third journal
    /// format, so check `DaemonStatus::can_skip_epochs` first.
    EpochsSkipped { through: Epoch },
}

impl RoleChange {
    pub(crate) fn to_entry(&self) -> Entry {
        let command = serde_json::to_string(self).unwrap_or_default();
        Entry::Command { by: DAEMON_ACTOR.to_owned(), command, result: ROLE_CHANGE_MARKER.to_owned() }
    }

    /// Parses the change from a command record, if the record holds one.
    pub(crate) fn from_command(command: &str, result: &str) -> Option<Self> {
        if result == ROLE_CHANGE_MARKER { serde_json::from_str(command).ok() } else { None }
    }
}

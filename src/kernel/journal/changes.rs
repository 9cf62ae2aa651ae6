//! The changes of roles, sizes, maintenance windows, regional events, tokens and sign-ins.
//!
//! Each is stored as a command record, which every release can copy: `command` holds the change as JSON, and `result`
//! names its kind. Only this module knows that encoding. A record that does not parse is illegal, so a new variant
//! needs a new journal format.

use serde::{Deserialize, Serialize};

use crate::journal::events::{Change, EventChange};
use crate::journal::maintenance::MaintenanceChange;
use crate::journal::roles::{DAEMON_ACTOR, ResizeChange, ServiceRoles};
use crate::model::token::TokenChange;
use crate::model::{Entry, Epoch, IncidentId, PlanName, ScenarioName, ServiceName, TargetRole};

const ROLES: &str = "roles recorded";
const SIZES: &str = "sizes recorded";
const MAINTENANCE: &str = "maintenance recorded";
const EVENT: &str = "event recorded";
const TOKEN: &str = "token recorded";

/// A change of the durable state that is stored as a command record.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub(crate) enum StateChange {
    Roles(RoleChange),
    Sizes(ResizeChange),
    Maintenance(MaintenanceChange),
    Event(EventChange),
    Token(TokenChange),
}

impl StateChange {
    pub(crate) fn of_event(event: &IncidentId, change: Change) -> Self {
        Self::Event(EventChange { event: event.clone(), change })
    }

    pub(crate) fn to_entry(&self, by: &str) -> Entry {
        let kind = match self {
            Self::Roles(_) => ROLES,
            Self::Sizes(_) => SIZES,
            Self::Maintenance(_) => MAINTENANCE,
            Self::Event(_) => EVENT,
            Self::Token(_) => TOKEN,
        };
        // An empty text does not parse, so the ledger rejects a change that could not be encoded.
        let command = serde_json::to_string(self).unwrap_or_default();
        Entry::Command { by: by.to_owned(), command, result: kind.to_owned() }
    }

    /// Returns the change that an entry holds; `None` for any other entry.
    pub(crate) fn decode(entry: &Entry) -> Result<Option<Self>, serde_json::Error> {
        let Entry::Command { command, result, .. } = entry else { return Ok(None) };
        Ok(Some(match result.as_str() {
            ROLES => Self::Roles(serde_json::from_slice(command.as_bytes())?),
            SIZES => Self::Sizes(serde_json::from_slice(command.as_bytes())?),
            MAINTENANCE => Self::Maintenance(serde_json::from_slice(command.as_bytes())?),
            EVENT => Self::Event(serde_json::from_slice(command.as_bytes())?),
            TOKEN => Self::Token(serde_json::from_slice(command.as_bytes())?),
            _ => return Ok(None),
        }))
    }
}

/// Returns the audit record of an operator's command. A result that reads like the kind of a change is quoted.
pub(crate) fn audit_entry(by: String, command: String, result: String) -> Entry {
    let is_reserved = [ROLES, SIZES, MAINTENANCE, EVENT, TOKEN].contains(&result.as_str());
    Entry::Command { by, command, result: if is_reserved { format!("{result:?}") } else { result } }
}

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
        StateChange::Roles(self.clone()).to_entry(DAEMON_ACTOR)
    }
}

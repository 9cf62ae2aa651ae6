//! The changes of roles, sizes, maintenance windows, regional events, tokens and sessions in the earlier formats.
//!
//! Each is a command record: `command` holds the change as JSON, and `result` names its kind.

use serde::{Deserialize, Serialize};

use super::entry::Entry;
use super::roles::StoredRoles;
use crate::response::purpose::DAEMON_ACTOR;
use crate::token::Token;
use crate::{
    Epoch, EventChange, IncidentId, JournalEntry, MaintenanceScope, MaintenanceWindow, PendingResize, PlanName,
    ScenarioName, ServiceName, TargetRole, WallTime,
};

const ROLES: &str = "roles recorded";
const SIZES: &str = "sizes recorded";
const MAINTENANCE: &str = "maintenance recorded";
const EVENT: &str = "event recorded";
const TOKEN: &str = "token recorded";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RoleChange {
    Roles { service: ServiceName, roles: Box<StoredRoles> },
    Retargeted { incident: IncidentId, scenario: ScenarioName, plan: Option<PlanName> },
    Stranded { incident: IncidentId, summary: String },
    TargetReset { role: TargetRole },
    EpochsSkipped { through: Epoch },
}

impl RoleChange {
    pub(super) fn into_entry(self) -> Entry {
        change_entry(DAEMON_ACTOR.to_owned(), &self, ROLES)
    }

    fn decode(self) -> JournalEntry {
        match self {
            Self::Roles { service, roles } => JournalEntry::RolesChanged { service, roles: Box::new((*roles).into()) },
            Self::Retargeted { incident, scenario, plan } => {
                JournalEntry::IncidentRetargeted { incident, scenario, plan }
            }
            Self::Stranded { incident, summary } => JournalEntry::StrandedWritesChecked { incident, summary },
            Self::TargetReset { role } => JournalEntry::TargetReset { role },
            Self::EpochsSkipped { through } => JournalEntry::EpochsSkipped { through },
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct ResizeChange {
    pub(super) service: ServiceName,
    pub(super) pending: Vec<PendingResize>,
}

impl ResizeChange {
    pub(super) fn into_entry(self) -> Entry {
        change_entry(DAEMON_ACTOR.to_owned(), &self, SIZES)
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum MaintenanceChange {
    Started(MaintenanceWindow),
    Ended(MaintenanceScope),
}

impl MaintenanceChange {
    pub(super) fn into_entry(self, by: String) -> Entry {
        change_entry(by, &self, MAINTENANCE)
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct ChangeOfEvent {
    pub(super) event: IncidentId,
    pub(super) change: EventChange,
}

impl ChangeOfEvent {
    pub(super) fn into_entry(self, by: String) -> Entry {
        change_entry(by, &self, EVENT)
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum TokenChange {
    Created(Token),
    Revoked(String),
    SignedOut { session: String, until: WallTime },
}

impl TokenChange {
    pub(super) fn into_entry(self, by: String) -> Entry {
        change_entry(by, &self, TOKEN)
    }
}

fn change_entry(by: String, change: &impl Serialize, kind: &str) -> Entry {
    // An empty text does not parse, so a change that could not be encoded is rejected.
    let command = serde_json::to_string(change).unwrap_or_default();
    Entry::Command { by, command, result: kind.to_owned() }
}

/// Returns the audit record of an operator's command. A result that reads like the kind of a change is quoted.
pub(super) fn command_entry(by: String, command: String, result: String) -> Entry {
    let is_reserved = [ROLES, SIZES, MAINTENANCE, EVENT, TOKEN].contains(&result.as_str());
    Entry::Command { by, command, result: if is_reserved { format!("{result:?}") } else { result } }
}

/// Returns the change that an entry holds; `None` for any other entry.
pub(super) fn decode_change(entry: &Entry) -> Result<Option<JournalEntry>, serde_json::Error> {
    let Entry::Command { by, command, result } = entry else { return Ok(None) };
    let (by, json) = (by.clone(), command.as_bytes());
    Ok(Some(match result.as_str() {
        ROLES => serde_json::from_slice::<RoleChange>(json)?.decode(),
        SIZES => {
            let ResizeChange { service, pending } = serde_json::from_slice(json)?;
            JournalEntry::ResizesChanged { service, pending }
        }
        MAINTENANCE => match serde_json::from_slice(json)? {
            MaintenanceChange::Started(window) => JournalEntry::MaintenanceStarted { by, window, own_only: false },
            MaintenanceChange::Ended(scope) => JournalEntry::MaintenanceEnded { by, scope, own_only: false },
        },
        EVENT => {
            let ChangeOfEvent { event, change } = serde_json::from_slice(json)?;
            JournalEntry::EventChanged { by, event, change }
        }
        TOKEN => match serde_json::from_slice(json)? {
            TokenChange::Created(token) => JournalEntry::TokenCreated { by, token },
            TokenChange::Revoked(name) => JournalEntry::TokenRevoked { by, name },
            TokenChange::SignedOut { session, until } => JournalEntry::SignedOut { by, session, until },
        },
        _ => return Ok(None),
    }))
}

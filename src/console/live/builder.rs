//! The inputs of the live page, and the queries on them that its sections share.

use std::collections::BTreeSet;
use std::time::Duration;

use super::elements::Button;
use crate::api::auth::caller::Identity;
use crate::console::signing::Claim;
use crate::console::snapshot::Snapshot;
use kernel::Command;
use kernel::event::permissions::rule_for;
use kernel::model::{IncidentId, WallTime, time_format};
use kernel::report::view::{ScenarioView, StatusView};

/// The event loop publishes its status every second. A status older than this is stale.
const STALE_AFTER: Duration = Duration::from_secs(10);

/// The inputs for building one visitor's live view.
pub(in crate::console) struct ViewBuilder<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) status: &'a StatusView,
    pub(super) now: WallTime,
    pub(super) identity: &'a Identity,
    /// The incident that the page is limited to.
    pub(super) incident_filter: Option<&'a IncidentId>,
    /// That incident and the others of its regional event.
    pub(super) event: BTreeSet<&'a IncidentId>,
    pub(super) link: Option<&'a Claim>,
}

impl<'a> ViewBuilder<'a> {
    pub(in crate::console) fn new(
        snapshot: &'a Snapshot,
        now: WallTime,
        identity: &'a Identity,
        incident_filter: Option<&'a IncidentId>,
        link: Option<&'a Claim>,
    ) -> Self {
        let status = &*snapshot.status;
        Self {
            snapshot,
            status,
            now,
            identity,
            incident_filter,
            link,
            event: incident_filter.map(|id| event_incidents(status, id)).unwrap_or_default(),
        }
    }

    pub(super) fn is_stale(&self) -> bool {
        self.now.since(self.status.at) > STALE_AFTER
    }

    pub(super) fn has_leader(&self) -> bool {
        self.status.members.as_ref().is_none_or(|members| members.leader.is_some())
    }

    pub(super) fn is_shown(&self, incident: Option<&IncidentId>) -> bool {
        self.incident_filter.is_none() || incident.is_some_and(|id| self.event.contains(id))
    }

    pub(super) fn scenarios(&self) -> impl Iterator<Item = &'a ScenarioView> {
        self.status.scenarios.iter().filter(|scenario| self.is_shown(scenario.incident.as_ref()))
    }

    pub(super) fn is_allowed(&self, command: &Command) -> bool {
        self.identity.role >= rule_for(command).least && self.has_leader() && !self.is_stale()
    }

    /// Returns a button, or `None` if its command would be rejected.
    pub(super) fn button(
        &self,
        label: &'static str,
        subject: impl std::fmt::Display,
        command: Command,
    ) -> Option<Button> {
        self.is_allowed(&command).then(|| Button {
            label,
            key: format!("{}:{subject}", command.name()),
            warning: None,
            command,
        })
    }

    pub(super) fn format_clock(&self, at: WallTime) -> String {
        time_format::format_clock(self.now, at)
    }
}

/// Returns an incident and the others of its regional event.
pub(super) fn event_incidents<'a>(status: &'a StatusView, id: &'a IncidentId) -> BTreeSet<&'a IncidentId> {
    status
        .events
        .iter()
        .filter(|event| event.incidents.contains(id))
        .flat_map(|event| &event.incidents)
        .chain([id])
        .collect()
}

pub(super) fn service_name(scenario: &ScenarioView) -> &str {
    scenario.service.as_ref().map_or(scenario.name.as_str(), |service| service.as_str())
}

/// Formats a set of services as `shop` or `14 services`.
pub(super) fn format_services<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: BTreeSet<&str> = names.into_iter().collect();
    match names.first() {
        Some(name) if names.len() == 1 => (*name).to_owned(),
        _ => format!("{} services", names.len()),
    }
}

/// Returns the value if all items have the same one.
pub(super) fn common_value<T: PartialEq>(mut values: impl Iterator<Item = Option<T>>) -> Option<T> {
    let first = values.next()?;
    if values.all(|other| other == first) { first } else { None }
}

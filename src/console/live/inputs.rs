//! The inputs of a live page, and the queries on them that its sections share.

use std::collections::HashSet;
use std::fmt::Display;
use std::time::Duration;

use super::elements::{Button, Link};
use super::fleet::{Fleet, Service};
use super::target::Target;
use crate::api::auth::caller::Identity;
use crate::console::signing::Claim;
use crate::console::snapshot::Snapshot;
use kernel::OperatorCommand;
use kernel::model::access::{Role, is_same_person};
use kernel::model::{IncidentId, WallTime, time_format};
use kernel::report::request_text::count_services;
use kernel::report::view::{EventView, IncidentView, RunView, StatusView};

/// The event loop publishes its status every second. A status older than this is stale.
const STALE_AFTER: Duration = Duration::from_secs(10);

/// The person that a page is built for.
#[derive(Clone, Copy)]
pub(in crate::console) struct Viewer<'a> {
    pub(in crate::console) identity: &'a Identity,
    pub(in crate::console) link: Option<&'a Claim>,
    /// The path under which the console is served.
    pub(in crate::console) base: &'a str,
}

pub(super) struct Inputs<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) status: &'a StatusView,
    pub(super) now: WallTime,
    pub(super) viewer: Viewer<'a>,
    pub(super) target: &'a Target,
    pub(super) fleet: &'a Fleet<'a>,
    /// The event that the page is narrowed to.
    pub(super) event: Option<&'a EventView>,
    /// The services that the page is about, the most severe first.
    pub(super) services: Vec<&'a Service<'a>>,
    /// The incidents that the page is narrowed to.
    incidents: Option<HashSet<&'a IncidentId>>,
}

impl<'a> Inputs<'a> {
    pub(super) fn new(
        snapshot: &'a Snapshot,
        fleet: &'a Fleet<'a>,
        now: WallTime,
        viewer: Viewer<'a>,
        target: &'a Target,
    ) -> Self {
        let status = &*snapshot.status;
        let event = target.incident.as_ref().and_then(|id| {
            snapshot.records.event.as_ref().or_else(|| status.events.iter().find(|event| event.incidents.contains(id)))
        });
        let members = event.map(|event| event.members.as_slice()).unwrap_or_default();
        let incidents: Option<HashSet<&IncidentId>> = target.incident.as_ref().map(|own| {
            let latest = event.and_then(|event| status.event(&event.name));
            let open = event.into_iter().chain(latest).flat_map(|event| &event.incidents);
            members.iter().map(|member| &member.incident).chain(open).chain([own]).collect()
        });
        let names: HashSet<&str> = members.iter().map(|member| member.service.as_str()).collect();
        let is_shown = |service: &&Service<'a>| {
            let is_of_event = |incidents: &HashSet<&IncidentId>| match &service.scenario.incident {
                Some(id) if service.is_down() => incidents.contains(id),
                _ => names.contains(service.name),
            };
            target.service.as_ref().is_none_or(|name| name.as_str() == service.name)
                && incidents.as_ref().is_none_or(is_of_event)
        };
        let services = fleet.services.iter().filter(is_shown).collect();
        Self { snapshot, status, now, viewer, target, fleet, event, services, incidents }
    }

    pub(super) fn is_stale(&self) -> bool {
        self.now.since(self.status.at) > STALE_AFTER
    }

    pub(super) fn has_leader(&self) -> bool {
        self.status.members.as_ref().is_none_or(|members| members.leader.is_some())
    }

    /// Returns true if the page shows all services.
    pub(super) fn is_overview(&self) -> bool {
        self.target.incident.is_none() && self.target.service.is_none()
    }

    /// Returns true if something that belongs to this incident and this service is on the page.
    pub(super) fn shows(&self, incident: Option<&IncidentId>, service: Option<&str>) -> bool {
        self.incidents.as_ref().is_none_or(|shown| incident.is_some_and(|id| shown.contains(id)))
            && self.target.service.as_ref().is_none_or(|name| service == Some(name.as_str()))
    }

    pub(super) fn shows_run(&self, run: &RunView) -> bool {
        self.shows(run.incident.as_ref(), self.fleet.of_scenario(&run.scenario).map(|service| service.name))
    }

    /// Returns the incidents of the snapshot that are on the page, newest first.
    pub(super) fn incidents(&self) -> Vec<&'a IncidentView> {
        let all = self.snapshot.records.incidents.iter();
        all.filter(|incident| self.shows(Some(&incident.id), Some(incident_subject(incident)))).collect()
    }

    pub(super) fn down_services(&self) -> Vec<&'a Service<'a>> {
        self.services.iter().copied().filter(|service| service.is_down()).collect()
    }

    /// Returns the sentence on the services that cannot recover before this one, after a space.
    pub(super) fn describe_dependents(&self, name: &str) -> String {
        match self.fleet.services.iter().filter(|other| other.stuck_behind() == Some(name)).count() {
            0 => String::new(),
            count => format!(" It holds up {}.", count_services(count)),
        }
    }

    pub(super) fn is_allowed(&self, command: &OperatorCommand) -> bool {
        self.viewer.identity.role >= command.rule().least && self.has_leader() && !self.is_stale()
    }

    pub(super) fn can_resume(&self, paused_by: &str) -> bool {
        self.viewer.identity.role == Role::Approver || is_same_person(paused_by, &self.viewer.identity.by)
    }

    /// Returns a button, or `None` if its command would be rejected.
    pub(super) fn button(&self, label: &str, subject: &dyn Display, command: OperatorCommand) -> Option<Button> {
        self.batch_button(label, subject, vec![command])
    }

    /// Returns a button for several commands of one kind.
    pub(super) fn batch_button(
        &self,
        label: &str,
        subject: &dyn Display,
        commands: Vec<OperatorCommand>,
    ) -> Option<Button> {
        let name = commands.first().filter(|command| self.is_allowed(command))?.name();
        Some(Button { label: label.to_owned(), key: format!("{name}:{subject}"), warning: None, commands })
    }

    /// Returns a link to another page, or `None` for a visitor who cannot open it.
    pub(super) fn link(&self, text: impl Into<String>, path: &str) -> Option<Link> {
        let is_usable = self.viewer.link.is_none() && !self.target.is_wall();
        is_usable.then(|| Link { text: text.into(), href: format!("{}{path}", self.viewer.base) })
    }

    /// Returns the address of a service's page. A signed link opens it within its own event.
    pub(super) fn service_href(&self, name: &str) -> String {
        match self.viewer.link {
            Some(_) => format!("?service={name}"),
            None => format!("{}/services/{name}", self.viewer.base),
        }
    }

    pub(super) fn format_clock(&self, at: WallTime) -> String {
        time_format::format_clock(self.now, at)
    }
}

/// Returns the name of the service that an incident is about.
pub(super) fn incident_subject(incident: &IncidentView) -> &str {
    incident.service.as_ref().map_or(incident.scenario.as_str(), |service| service.as_str())
}

pub(super) fn names<'a>(services: &[&Service<'a>]) -> Vec<&'a str> {
    services.iter().map(|service| service.name).collect()
}

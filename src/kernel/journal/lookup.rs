//! Finds the open incidents and the moves that belong to one service, outage or regional event without scanning those of
//! thousands of other services.
//!
//! The lookup is derived from the ledger and is not stored. It holds only attributes that never change once an incident
//! is open.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use crate::journal::state::incident::{GROUPING_WINDOW, Incident};
use crate::model::{IncidentId, RegionName, ScenarioName, ServiceName, WallTime};

/// The ways in which the incidents of a region are grouped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Grouping {
    /// By [`Incident::outage_id`].
    Outage,
    /// By [`Incident::event_id`].
    Event,
    /// By [`Incident::alert_id`].
    Alert,
}

/// A set of open incidents.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Group {
    /// The incidents of a service. `None` holds those that were recorded without their service.
    Service(Option<ServiceName>),
    /// The incidents of a regional event.
    Event(IncidentId),
    /// The incidents of a regional event that share an alert.
    Alert(IncidentId),
    /// The incidents of an outage, except those in a region that their service has left.
    Outage(IncidentId),
    /// The incidents of an outage or event in one region, with the same exception.
    InRegion(Grouping, RegionName, IncidentId),
}

/// Returns the groups that an incident belongs to.
fn groups_of(incident: &Incident) -> Vec<Group> {
    let objectives = incident.objectives.as_ref();
    let service = objectives.map(|objectives| objectives.service.clone());
    let mut groups = vec![
        Group::Service(service),
        Group::Event(incident.event_id().clone()),
        Group::Alert(incident.alert_id().clone()),
    ];
    if incident.left_by.is_none() {
        groups.push(Group::Outage(incident.outage_id().clone()));
        if let Some(region) = objectives.and_then(|objectives| objectives.region.as_ref()) {
            groups.push(Group::InRegion(Grouping::Outage, region.clone(), incident.outage_id().clone()));
            groups.push(Group::InRegion(Grouping::Event, region.clone(), incident.event_id().clone()));
            groups.push(Group::InRegion(Grouping::Alert, region.clone(), incident.alert_id().clone()));
        }
    }
    groups
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Lookup {
    /// The members of each group, with the times at which they opened.
    open: BTreeMap<Group, BTreeSet<(WallTime, IncidentId)>>,
    /// The scenarios that may have moved each service.
    movers: BTreeMap<ServiceName, BTreeSet<ScenarioName>>,
    /// The services whose active run is a reprotect or a scheduled one.
    pub(crate) not_moving: BTreeSet<ServiceName>,
}

impl Lookup {
    pub(crate) fn add_incident(&mut self, incident: &Incident) {
        for group in groups_of(incident) {
            self.open.entry(group).or_default().insert((incident.opened, incident.id.clone()));
        }
    }

    pub(crate) fn remove_incident(&mut self, incident: &Incident) {
        for group in groups_of(incident) {
            let Some(members) = self.open.get_mut(&group) else { continue };
            members.remove(&(incident.opened, incident.id.clone()));
            if members.is_empty() {
                self.open.remove(&group);
            }
        }
    }

    pub(crate) fn add_mover(&mut self, service: &ServiceName, scenario: &ScenarioName) {
        self.movers.entry(service.clone()).or_default().insert(scenario.clone());
    }

    /// Returns the members of a group that opened at or after `since`, oldest first.
    pub(crate) fn members<'a>(
        &'a self,
        group: &Group,
        since: WallTime,
    ) -> impl Iterator<Item = &'a IncidentId> + use<'a> {
        let members = self.open.get(group).map(|members| members.range((since, IncidentId::new(""))..));
        members.into_iter().flatten().map(|(_, id)| id)
    }

    /// Returns the outages or events of a region that an incident opening at `at` is close enough to join, oldest first.
    pub(crate) fn joinable<'a>(
        &'a self,
        grouping: Grouping,
        region: &RegionName,
        at: WallTime,
    ) -> impl Iterator<Item = &'a IncidentId> + use<'a> {
        let region = region.clone();
        let groups = self.open.range(Group::InRegion(grouping, region.clone(), IncidentId::new(""))..);
        let groups = groups.map_while(move |(group, members)| match group {
            Group::InRegion(kind, location, id) if *kind == grouping && *location == region => {
                Some((id, members.last()))
            }
            _ => None,
        });
        groups.filter_map(move |(id, newest)| (at.since(newest?.0) <= GROUPING_WINDOW).then_some(id))
    }

    pub(crate) fn movers<'a>(&'a self, service: &ServiceName) -> impl Iterator<Item = &'a ScenarioName> + use<'a> {
        self.movers.get(service).into_iter().flatten()
    }
}

/// A [`Lookup`] that is built at its first use, so that a deserialized ledger has one too.
#[derive(Clone, Debug, Default)]
pub(crate) struct LazyLookup(pub(crate) OnceLock<Lookup>);

/// Derived state does not distinguish two ledgers.
impl PartialEq for LazyLookup {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

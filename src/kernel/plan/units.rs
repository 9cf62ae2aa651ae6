//! Finds the services that share a database or a traffic record, and so can only move together.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;

use crate::model::execution::touch::Touch;
use crate::model::{ActionSpec, EffectKind, OnNoAnswer, Parameter, RegionName, ServiceName, Settings};
use crate::plan::moves::moves;

/// The groups of services with `regions` whose failovers promote the same server or change the same record, directly or
/// through a third service.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct Units {
    groups: Vec<Vec<ServiceName>>,
    members: FxHashMap<ServiceName, Member>,
    /// Both are sorted.
    regions: Vec<RegionName>,
    servers: Vec<Touch>,
    /// The services that use each server which all of them call optional.
    optional_users: BTreeMap<Touch, BTreeSet<ServiceName>>,
}

#[derive(Debug)]
struct Member {
    group: usize,
    servers: BTreeSet<Touch>,
    /// True if it has a server that some other member does not use.
    has_own_server: bool,
}

/// See [`Units::apply_strictest`]. `group_of` numbers the groups.
pub(crate) fn apply_strictest(
    settings: &mut Settings,
    group_of: impl Fn(&ServiceName) -> Option<usize>,
) -> BTreeSet<ServiceName> {
    let mut groups: BTreeMap<usize, Vec<_>> = BTreeMap::new();
    for scenario in settings.scenarios.iter_mut().filter(|scenario| scenario.regions.is_some()) {
        if let Some(group) = group_of(&scenario.service) {
            groups.entry(group).or_default().push(scenario);
        }
    }
    let mut changed = BTreeSet::new();
    for scenarios in groups.into_values() {
        let Some(mode) = scenarios.iter().map(|scenario| scenario.mode).max() else { continue };
        let rpo = scenarios.iter().filter_map(|scenario| scenario.rpo).min();
        let approvals = scenarios.iter().map(|scenario| scenario.approvals).fold(1, u32::max);
        let holds = scenarios.iter().any(|scenario| scenario.on_no_answer == OnNoAnswer::Hold);
        let strictest = (mode, rpo, approvals, if holds { OnNoAnswer::Hold } else { OnNoAnswer::Failover });
        for scenario in scenarios {
            if (scenario.mode, scenario.rpo, scenario.approvals, scenario.on_no_answer) != strictest {
                (scenario.mode, scenario.rpo, scenario.approvals, scenario.on_no_answer) = strictest;
                changed.insert(scenario.service.clone());
            }
        }
    }
    changed
}

impl Units {
    /// Finds the groups. `touches` returns the resources that an action changes.
    pub fn new(settings: &Settings, touches: &dyn Fn(&ActionSpec, &[Parameter]) -> BTreeSet<Touch>) -> Self {
        let mut servers: BTreeMap<&ServiceName, BTreeSet<Touch>> = BTreeMap::new();
        let mut records: BTreeMap<&ServiceName, BTreeSet<Touch>> = BTreeMap::new();
        let mut users: BTreeMap<Touch, Vec<&ServiceName>> = BTreeMap::new();
        let mut optional_users: BTreeMap<Touch, BTreeSet<&ServiceName>> = BTreeMap::new();
        let (mut with_return_probe, mut regions) = (BTreeSet::new(), BTreeSet::new());
        for scenario in &settings.scenarios {
            let Some(pair) = &scenario.regions else { continue };
            regions.extend([&pair.from, &pair.to]);
            let Some(plan) = scenario.plan.as_ref().and_then(|plan| settings.plan(plan)) else { continue };
            let promotions = moves(plan).filter(|spec| spec.effect == EffectKind::Promote);
            for server in promotions.flat_map(|spec| touches(spec, &plan.parameters)) {
                users.entry(server.clone()).or_default().push(&scenario.service);
                servers.entry(&scenario.service).or_default().insert(server);
            }
            let routes = moves(plan).filter(|spec| spec.effect == EffectKind::Route);
            let optional = plan.steps.iter().filter(|step| step.terms.is_of_optional_part());
            for server in
                optional.filter_map(|step| step.work.action()).flat_map(|spec| touches(spec, &plan.parameters))
            {
                optional_users.entry(server).or_default().insert(&scenario.service);
            }
            for record in routes.flat_map(|spec| touches(spec, &plan.parameters)) {
                users.entry(record.clone()).or_default().push(&scenario.service);
                records.entry(&scenario.service).or_default().insert(record);
                servers.entry(&scenario.service).or_default();
            }
            if pair.reprotect_when.is_some() {
                with_return_probe.insert(&scenario.service);
            }
        }
        let mut shared = Self {
            regions: regions.into_iter().cloned().collect(),
            servers: BTreeSet::from_iter(servers.values().flatten()).into_iter().cloned().collect(),
            ..Self::default()
        };
        for (server, services) in optional_users {
            let Some(users) = users.get_mut(&server) else {
                shared.optional_users.insert(server, services.into_iter().cloned().collect());
                continue;
            };
            // Another service needs it. No guard of these watches it, so it ties them only as a record does.
            for service in services {
                users.push(service);
                records.entry(service).or_default().insert(server.clone());
                servers.entry(service).or_default();
            }
        }
        while let Some(&first) = servers.keys().next() {
            let (mut found, mut open) = (Vec::new(), vec![first]);
            while let Some(service) = open.pop() {
                let Some(own) = servers.remove(service) else { continue };
                let resources = own.iter().chain(records.get(service).into_iter().flatten());
                open.extend(resources.filter_map(|resource| users.remove(resource)).flatten());
                found.push((
                    service.clone(),
                    Member { group: shared.groups.len(), servers: own, has_own_server: false },
                ));
            }
            if found.len() > 1 {
                let servers = found.iter().map(|(_, member)| member.servers.clone());
                let common = servers.reduce(|common, own| &common & &own).unwrap_or_default();
                found.iter_mut().for_each(|(_, member)| member.has_own_server = member.servers != common);
                // The first one rejoins the database for all, which may take its agent.
                found.sort_by_key(|(service, _)| (!with_return_probe.contains(service), service.clone()));
                shared.groups.push(found.iter().map(|(service, _)| service.clone()).collect());
                shared.members.extend(found);
            }
        }
        shared
    }

    /// Returns the groups. Each has at least two services.
    pub fn groups(&self) -> &[Vec<ServiceName>] {
        &self.groups
    }

    /// Gives the scenarios of each group its strictest mode, RPO, `approvals` and `on_no_answer`. Returns the services
    /// whose settings have changed.
    pub fn apply_strictest(&self, settings: &mut Settings) -> BTreeSet<ServiceName> {
        apply_strictest(settings, |service| self.members.get(service).map(|member| member.group))
    }

    /// Returns the group of a service, including itself, or nothing if it shares nothing.
    pub(crate) fn group_of(&self, service: &ServiceName) -> &[ServiceName] {
        self.members.get(service).map_or(&[], |member| &self.groups[member.group])
    }

    /// Returns a number that is the same for all services.
    pub(crate) fn region_number(&self, region: &RegionName) -> Option<usize> {
        self.regions.binary_search(region).ok()
    }

    /// The same for the database servers of a service that is in a group.
    pub(crate) fn server_numbers(&self, service: &ServiceName) -> impl Iterator<Item = usize> {
        let own = self.members.get(service).into_iter().flat_map(|member| &member.servers);
        own.filter_map(|server| self.servers.binary_search(server).ok())
    }

    pub(crate) fn optional_users(&self, server: &Touch) -> impl Iterator<Item = &ServiceName> + use<'_> {
        self.optional_users.get(server).into_iter().flatten()
    }

    pub(crate) fn is_same_group(&self, service: &ServiceName, other: &ServiceName) -> bool {
        self.members.get(service).zip(self.members.get(other)).is_some_and(|(own, other)| own.group == other.group)
    }

    /// True for two services of one unit that have no server in common.
    pub fn shares_only_traffic(&self, service: &ServiceName, other: &ServiceName) -> bool {
        let both = self.members.get(service).zip(self.members.get(other));
        both.is_some_and(|(own, other)| own.group == other.group && own.servers.is_disjoint(&other.servers))
    }

    /// True for two services of one unit that have a server in common.
    pub(crate) fn shares_database(&self, service: &ServiceName, other: &ServiceName) -> bool {
        self.is_same_group(service, other) && !self.shares_only_traffic(service, other)
    }

    /// Names what ties two services of one unit together.
    pub fn what_is_shared(&self, service: &ServiceName, other: &ServiceName) -> &'static str {
        if self.shares_only_traffic(service, other) { "traffic" } else { "database" }
    }

    /// True if the service has a database that some other service of its unit does not use.
    pub(crate) fn has_own_database(&self, service: &ServiceName) -> bool {
        self.members.get(service).is_some_and(|member| member.has_own_server)
    }

    /// True if `service` has every database of `other`.
    pub(crate) fn covers(&self, service: &ServiceName, other: &ServiceName) -> bool {
        let both = self.members.get(service).zip(self.members.get(other));
        both.is_some_and(|(own, other)| !other.servers.is_empty() && own.servers.is_superset(&other.servers))
    }
}

//! Finds the services that use one database server without being a unit.
//!
//! Units follow from how the file spells a server, so two secret files make two servers of one. A failover of the
//! lenient service would then give up the other's writes, past its RPO and its approvers. The servers themselves show
//! the mistake. It is stored, because a restart in an outage cannot ask them again.

use std::collections::{BTreeMap, BTreeSet};

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::regions::stored::active_directions;
use crate::detect::detector::Detector;
use crate::journal::state::ledger::Ledger;
use crate::model::{Now, ServiceName};

/// Returns the probes of a service's databases, in all its regions.
fn databases<'a>(inputs: Inputs<'a>, service: &ServiceName) -> Vec<&'a Detector> {
    let scenarios = inputs.decider.directions_of(service).iter().map(|index| &inputs.settings.scenarios[*index]);
    let pairs = scenarios.flat_map(|scenario| &scenario.replication);
    pairs.filter_map(|pair| inputs.monitor.detector(&pair.standby)).collect()
}

/// Brings each service's stored list of such other services up to date.
pub(crate) fn record_shared_servers(cx: &mut DecideContext<'_>, now: Now) {
    if cx.status.is_follower() || cx.status.is_standalone() {
        return;
    }
    let (settings, inputs) = (cx.settings, cx.inputs());
    let mut users: BTreeMap<&str, BTreeSet<&ServiceName>> = BTreeMap::new();
    let mut unanswered = BTreeSet::new();
    for service in settings.services.iter().map(|service| &service.name) {
        for database in databases(inputs, service) {
            match database.instance().filter(|_| database.has_current_facts(now.mono)) {
                // The other's probe may not have seen a restart yet.
                Some(_) if database.restarted_at > Some(now.mono.minus(database.settings.max_age.get())) => {
                    unanswered.insert(service);
                }
                Some(instance) => drop(users.entry(instance).or_default().insert(service)),
                None => drop(unanswered.insert(service)),
            }
        }
    }
    let units = inputs.decider.units();
    let mut found: BTreeMap<&ServiceName, BTreeSet<ServiceName>> = BTreeMap::new();
    for services in users.values() {
        let is_one_unit =
            services.iter().all(|own| services.first().is_some_and(|first| units.is_same_group(own, first)));
        for own in services.iter().filter(|_| services.len() > 1 && !is_one_unit) {
            let others = services.iter().filter(|other| *other != own && !units.is_same_group(own, other));
            found.entry(own).or_default().extend(others.map(|other| (*other).clone()));
        }
    }
    let mut changes = Vec::new();
    for own in settings.services.iter().map(|service| &service.name) {
        let stored = stored_sharers(inputs.ledger, own);
        // Silence does not show that they have parted.
        let may_still_share = |other: &&ServiceName| {
            (unanswered.contains(own) || unanswered.contains(other))
                && settings.service(other).is_some()
                && !units.is_same_group(own, other)
        };
        let mut sharers = found.remove(own).unwrap_or_default();
        sharers.extend(stored.clone().filter(may_still_share).cloned());
        if !sharers.iter().eq(stored) {
            changes.push((own, sharers));
        }
    }
    for (service, sharers) in changes {
        if let Some(&direction) = active_directions(settings, cx.inputs(), service).first() {
            direction.update_roles(cx, now, |roles| roles.shares_server_with = sharers);
        }
    }
}

/// Returns the services outside its unit with which a service was found to share a server.
pub(crate) fn stored_sharers<'a>(
    ledger: &'a Ledger,
    service: &ServiceName,
) -> impl Iterator<Item = &'a ServiceName> + Clone + use<'a> {
    ledger.roles.get(service).into_iter().flat_map(|roles| &roles.shares_server_with)
}

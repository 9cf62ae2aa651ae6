//! Gives services that turn out to share a server the strictest limits among them, as a unit has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::decide::placement::observe::shared_servers::stored_sharers;
use crate::journal::state::ledger::Ledger;
use crate::model::{ServiceName, Settings};
use crate::plan::units::Units;

/// The settings as they were loaded, while stricter ones are in effect.
#[derive(Debug)]
pub(super) struct SharedLimits {
    pub(super) configured: Arc<Settings>,
    pub(super) groups: BTreeMap<ServiceName, usize>,
}

/// Numbers the groups of services that are tied by shared servers and by their units.
pub(super) fn sharing_groups(ledger: &Ledger, units: &Units) -> BTreeMap<ServiceName, usize> {
    let mut groups = BTreeMap::new();
    let sharing = ledger.roles.iter().filter(|(_, roles)| !roles.shares_server_with.is_empty());
    for (number, (first, _)) in sharing.enumerate() {
        let mut open = BTreeSet::from([first]);
        while let Some(service) = open.pop_first() {
            if !groups.contains_key(service) {
                groups.insert(service.clone(), number);
                open.extend(stored_sharers(ledger, service).chain(units.group_of(service)));
            }
        }
    }
    groups
}

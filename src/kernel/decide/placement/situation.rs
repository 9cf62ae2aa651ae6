//! Everything that decides where a unit runs, as one value. A service alone is a unit of one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::decide::placement::service_state::{
    ACTIVE, Clients, Database, DatabaseId, RegionId, ServiceState, UnitRegionId,
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Situation {
    /// The services that run in the unit's region.
    pub(crate) members: Vec<ServiceState>,
    /// The regions, sorted by their exact loss, and then by the duration of their plans.
    pub(crate) by_loss: Vec<UnitRegionId>,
    pub(crate) ongoing: Option<UnitMove>,
    /// The region in which a further service of the unit serves, as after a move by hand.
    pub(crate) elsewhere: Option<UnitRegionId>,
}

/// A position in [`Situation::members`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ServiceId(pub(crate) usize);

/// The move of a unit, which takes a run for each member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UnitMove {
    pub(crate) phase: Phase,
    pub(crate) to: UnitRegionId,
}

/// If the members' runs show several, the last variant counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// Only a person ends it: its common steps are over, or too many moves were replaced in this outage.
    Final,
    /// It gives way to a better choice. This member's run has the common steps.
    Open(ServiceId),
    /// A service already runs from the databases there.
    Arrived,
}

impl Situation {
    pub(crate) fn member(&self, id: ServiceId) -> &ServiceState {
        &self.members[id.0]
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = ServiceId> + use<> {
        (0..self.members.len()).map(ServiceId)
    }

    /// Returns the target of the unit's move, as a member numbers it.
    pub(crate) fn destination_of(&self, member: &ServiceState) -> Option<RegionId> {
        member.region_at(self.ongoing?.to)
    }

    /// Returns for each member whether it works where it is. Another's probe may be the first to show a lost database.
    pub(crate) fn working(&self) -> Vec<bool> {
        let has_database =
            |member: &ServiceState| matches!(member[ACTIVE].database, Database::Writable | Database::Absent);
        let without = self.members.iter().filter(|member| !has_database(member));
        let lost: BTreeSet<&DatabaseId> = without.flat_map(|member| &member.databases).collect();
        let works = |member: &ServiceState| {
            member.outage.is_none()
                && member.others().all(|id| member.clients(id) != Clients::AtOther)
                && has_database(member)
                && member.databases.iter().all(|own| !lost.contains(own))
        };
        self.members.iter().map(works).collect()
    }

    /// Returns what each database would lose in a region. `measure` gives a bound for all databases of a member, so the
    /// smallest one counts.
    pub(crate) fn losses<T: Copy + Ord>(
        &self,
        unit_region: UnitRegionId,
        measure: impl Fn(ServiceId, RegionId) -> T,
    ) -> Losses<T> {
        let mut losses = BTreeMap::<DatabaseId, T>::new();
        for id in self.ids() {
            let Some(region) = self.member(id).region_at(unit_region) else { continue };
            for database in &self.member(id).databases {
                let bound = measure(id, region);
                losses.entry(*database).and_modify(|loss| *loss = bound.min(*loss)).or_insert(bound);
            }
        }
        let mut losses = Vec::from_iter(losses);
        losses.sort_by_key(|(_, loss)| Reverse(*loss));
        Losses(losses)
    }
}

/// The loss of each database of a unit, the largest first.
#[derive(Clone, Debug)]
pub(crate) struct Losses<T>(Vec<(DatabaseId, T)>);

impl<T: Copy> Losses<T> {
    /// Returns the largest loss of a database that the member does not use.
    pub(crate) fn beside(&self, member: &ServiceState) -> Option<T> {
        self.0.iter().find(|(database, _)| !member.databases.contains(database)).map(|(_, loss)| *loss)
    }
}

//! Finds the region to which people have moved a unit. It is adopted for all members, or for none.

use crate::decide::placement::choices::{Choice, Choices};
use crate::decide::placement::service_state::{
    ACTIVE, Clients, Control, Data, Database, RegionId, ServiceState, Succession, Traffic, UnitRegionId, Writes,
};
use crate::decide::placement::situation::{ServiceId, Situation};

pub(super) fn adopted_region(situation: &Situation, choices: &Choices) -> Option<UnitRegionId> {
    let is_free = |member: &ServiceState| member.control == Control::Ours && member.current_move().is_none();
    if situation.ongoing.is_some() || !situation.members.iter().all(is_free) {
        return None;
    }
    choices.unit_regions().find(|unit_region| {
        let region_of = |id: ServiceId| situation.member(id).region_at(*unit_region).filter(|region| *region != ACTIVE);
        let has_moved = |id| {
            region_of(id).is_some_and(|region| was_moved_to(situation.member(id), region, &choices.of(situation, id)))
        };
        let can_follow = |id| region_of(id).is_some_and(|region| has_only_databases_in(situation.member(id), region));
        situation.ids().any(has_moved) && situation.ids().all(|id| can_follow(id) || has_moved(id))
    })
}

/// True if the member's databases have been moved with another's, and its clients can no longer write where they are.
fn has_only_databases_in(member: &ServiceState, id: RegionId) -> bool {
    is_new_primary(member, id)
        && matches!(member[ACTIVE].database, Database::Down | Database::Fenced | Database::Standby)
}

fn is_new_primary(member: &ServiceState, id: RegionId) -> bool {
    let region = member[id];
    region.database == Database::Writable
        && !region.is_partly_promoted
        && region.succession == Succession::Current
        && region.data <= Data::Tested
}

/// True if people have moved the service to this region, and the daemon can follow them.
fn was_moved_to(member: &ServiceState, id: RegionId, choices: &[Choice]) -> bool {
    let (active, region) = (member[ACTIVE], member[id]);
    let has_traffic = member.clients(id) == Clients::AtOther;
    let competes = |other: RegionId| {
        let is_fuller_too = member[other].data == Data::AheadOfActive && region.data == Data::AheadOfActive;
        member[other].traffic == Traffic::Here
            || (member.writes_only_in(other, id) > Writes::WithinRpo && !is_fuller_too)
    };
    if member.others().any(|other| other != id && competes(other)) {
        return false;
    }
    if active.database == Database::Absent {
        return has_traffic && !region.fails_clients();
    }
    // An operator's fence or demotion has ruled the active region out. The daemon's own has not.
    let mut open = choices.iter().filter(|choice| choice.region != ACTIVE || member.is_fenced_by_daemon());
    let is_cheapest = open.next().is_some_and(|best| best.region == id) && region.lacks <= Writes::WithinRpo;
    is_new_primary(member, id)
        && match active.database {
            Database::Unknown => false,
            // The clients are there already, so nothing more is given up until the old side rejoins.
            _ if has_traffic => region.lacks != Writes::BeyondRpo || active.database == Database::Down,
            Database::Standby if member.clients(id) == Clients::Unobserved => is_cheapest,
            // In an outage, the failover completes the move, traffic included.
            Database::Standby | Database::Fenced => is_cheapest && member.outage.is_none(),
            _ => false,
        }
}

//! Adds to a service's situation what the other services of its unit would meet in each region.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::decide::context::Inputs;
use crate::decide::guards::guard::GuardContext;
use crate::decide::guards::target::{StandbyApplication, fitness_guards};
use crate::decide::placement::members::{MemberLoss, MemberObjection, Members};
use crate::decide::placement::observe::region::observe_region;
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::situation::{Database, Traffic};
use crate::decide::regions::stored::{Direction, active_directions, open_incident};
use crate::model::{Now, ServiceName, ServiceRoles};
use crate::wording::guards::Unfitness;

/// Returns why another service of the unit cannot move along this direction.
pub(crate) fn member_objection(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<MemberObjection> {
    let applies = |objection: &&MemberObjection| {
        objection.service != *direction.service()
            && (objection.is_veto || is_database_working(inputs, now, direction, &objection.service))
    };
    members(inputs, now, direction)?.objections.iter().find(applies).cloned()
}

/// True if another service of the unit could not serve from the direction's `to`, even if it is down already.
pub(super) fn leaves_member_down(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    members(inputs, now, direction).is_some_and(|members| members.unfit.iter().any(|own| own != direction.service()))
}

/// Returns the most that the direction's `to` lacks of a database that only other services of the unit use.
pub(super) fn member_loss(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<MemberLoss> {
    let is_of_other = |loss: &&MemberLoss| !inputs.decider.units().covers(direction.service(), &loss.service);
    members(inputs, now, direction)?.losses.iter().find(is_of_other).cloned()
}

/// Returns the roles of a member whose run has moved this service's databases to the direction's `to`, where they were
/// last seen as primaries. The service has been left behind, or was added since.
pub(crate) fn arrived_member<'a>(inputs: Inputs<'a>, now: Now, direction: Direction<'_>) -> Option<&'a ServiceRoles> {
    let (units, roles, service) = (inputs.decider.units(), &inputs.ledger.roles, direction.service());
    if units.group_of(service).is_empty()
        || direction.pending(inputs.ledger).is_some_and(|pending| pending.is_stale)
        || !Observed::new(inputs, now, direction).was_target_primary()
    {
        return None;
    }
    let moved_at = roles.get(service).and_then(|own| own.moved_at);
    let mut members = units
        .group_of(service)
        .iter()
        .filter(|other| units.covers(other, service))
        .filter_map(|other| roles.get(other));
    members.find(|other| other.active == direction.pair.to && other.moved_by.is_some() && other.moved_at > moved_at)
}

/// True if a member serves in the region that the direction leaves. `own` are that member's active directions.
pub(crate) fn is_member_serving(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, own: &[Direction<'_>]) -> bool {
    let works = |first: &Direction<'_>| {
        has_working_source(inputs, now, *first) && is_database_working(inputs, now, direction, first.service())
    };
    open_incident(inputs, own).is_none() && own.first().is_some_and(works)
}

/// False if the direction's service has lost a database that the member uses. Its probe may be the first to show that.
fn is_database_working(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, member: &ServiceName) -> bool {
    inputs.decider.units().shares_only_traffic(direction.service(), member)
        || has_working_source(inputs, now, direction)
}

fn has_working_source(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    matches!(Observed::new(inputs, now, direction).source(), Database::Writable | Database::Absent)
}

/// Returns `None` for a service that shares nothing.
fn members(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<Arc<Members>> {
    let unit = inputs.decider.units().group_of(direction.service());
    let key = (unit.first()?.clone(), direction.pair.from.clone(), direction.pair.to.clone());
    if let Some(members) = inputs.decider.members.borrow().get(now.mono, &key) {
        return Some(members);
    }
    let mut members = Members::default();
    for service in unit {
        add_member(inputs, now, direction, service, &mut members);
    }
    members.losses.sort_by_key(|loss| Reverse((loss.class, loss.amount)));
    let members = Arc::new(members);
    inputs.decider.members.borrow_mut().insert(now.mono, key, Arc::clone(&members));
    Some(members)
}

fn add_member(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, service: &ServiceName, members: &mut Members) {
    let directions = active_directions(inputs.settings, inputs, service);
    let Some(first) = directions.first() else { return };
    let is_serving = open_incident(inputs, &directions).is_none() && has_working_source(inputs, now, *first);
    let mut object = |reason: Unfitness, is_veto: bool| {
        members.unfit.push(service.clone());
        if is_veto || is_serving {
            members.objections.push(MemberObjection { service: service.clone(), reason, is_veto });
        }
    };
    let home = &first.pair.from;
    if *home != direction.pair.from {
        // It has gone ahead. A move to yet another region would split the unit.
        let has_clients = Observed::new(inputs, now, *first).traffic(home) == Traffic::Here;
        if *home != direction.pair.to && is_serving && has_clients {
            object(Unfitness::RunsIn(home.clone()), true);
        }
        return;
    }
    let Some(own) = directions.iter().find(|own| own.pair.to == direction.pair.to) else {
        return object(Unfitness::NoSuchRegion(direction.pair.to.clone()), false);
    };
    let cx = GuardContext { inputs, now, scenario: own.scenario, incident: None };
    match fitness_guards(cx, true, StandbyApplication::Required).map(|guard| guard.hold_reason) {
        [Some(veto), _] => object(Unfitness::Held(veto), true),
        [None, Some(unmet)] => object(Unfitness::Held(unmet), false),
        [None, None] => {}
    }
    if inputs.decider.units().has_own_database(service) {
        let (region, measurement) = observe_region(inputs, now, &directions, *own);
        members.losses.push(MemberLoss { service: service.clone(), amount: measurement.lacks, class: region.lacks });
    }
}

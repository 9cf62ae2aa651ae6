//! Finds what the members of a unit read once for all of them.

use std::sync::Arc;

use crate::decide::context::Inputs;
use crate::decide::placement::decided::{Progress, UnitKey};
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::service_state::Traffic;
use crate::decide::regions::stored::Direction;
use crate::journal::state::run::RunLedger;
use crate::model::response::service_roles::PendingReason;
use crate::model::{Now, Role, ServiceName, WallTime};

/// Returns `None` if the service of this active direction shares nothing.
pub(crate) fn unit_key(inputs: Inputs<'_>, direction: Direction<'_>) -> Option<UnitKey> {
    Some((inputs.decider.units().group_of(direction.service()).first()?.clone(), direction.pair.from.clone()))
}

/// Returns the unit's progress along a direction. Nothing is kept for a service that shares nothing.
pub(super) fn progress(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Arc<Progress> {
    let Some(unit) = unit_key(inputs, direction) else { return Arc::default() };
    inputs.decider.decided.borrow_mut().progress(now.mono, inputs.ledger.seq, (unit, direction.pair.to.clone()))
}

/// Returns a member whose run has moved this service's databases to the direction's `to`, where they were
/// last seen as primaries. The service has been left behind, or was added since. If it has databases of its own too, it
/// has arrived only once its own run has promoted them.
pub(crate) fn arrived_member(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<ServiceName> {
    let (units, roles, service) = (inputs.decider.units(), &inputs.ledger.roles, direction.service());
    if units.group_of(service).is_empty()
        || is_stale_primary(inputs, direction)
        || !Observed::new(inputs, now, direction).was_target_primary()
    {
        return None;
    }
    let moved_at = roles.get(service).and_then(|own| own.moved_at);
    let progress = progress(inputs, now, direction);
    let has_promoted_own = || {
        let observed = Observed::new(inputs, now, direction);
        // A database that was lost before the daemon restarted has reported no role, so the journal must say.
        observed.were_all_targets_primaries()
            || (observed.targets().all(|target| target.role() != Some(Role::Replica))
                && has_last_run_promoted(inputs, direction))
    };
    // Another member's arrival says nothing about the databases of a service that shares only a name with it. But once
    // its own run has promoted them, and that name has taken its clients along, it has no way back without the unit.
    let has_followed_name = || {
        Observed::new(inputs, now, direction).traffic(&direction.pair.to) == Traffic::Here
            && has_last_run_promoted(inputs, direction)
    };
    arrived(inputs, &progress, direction)
        .iter()
        .filter(|other| {
            units.covers(other, service)
                || (has_promoted_own() && (!units.shares_only_traffic(other, service) || has_followed_name()))
        })
        .find(|other| roles.get(*other).is_some_and(|roles| roles.moved_at > moved_at))
        .cloned()
}

/// Returns the members that a run has moved to the direction's `to`.
fn arrived<'p>(inputs: Inputs<'_>, progress: &'p Progress, direction: Direction<'_>) -> &'p [ServiceName] {
    let has_arrived = |other: &&ServiceName| {
        inputs
            .ledger
            .roles
            .get(*other)
            .is_some_and(|roles| roles.active == direction.pair.to && roles.moved_by.is_some())
    };
    let members = inputs.decider.units().group_of(direction.service());
    progress.arrived.get_or_init(|| members.iter().filter(has_arrived).cloned().collect())
}

/// Returns the start of the first move that has taken a member with one of this service's databases to the direction's
/// `to`, after this service's own last move.
pub(super) fn unit_left_at(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<WallTime> {
    let (units, ledger, service) = (inputs.decider.units(), inputs.ledger, direction.service());
    if units.group_of(service).is_empty() {
        return None;
    }
    let moved_at = ledger.roles.get(service).and_then(|own| own.moved_at);
    let progress = progress(inputs, now, direction);
    let sharing = arrived(inputs, &progress, direction).iter().filter(|other| units.shares_database(other, service));
    let later = sharing.filter_map(|other| ledger.roles.get(other)).filter(|roles| roles.moved_at > moved_at);
    later.filter_map(|roles| Some(ledger.runs.get(roles.moved_by.as_ref()?)?.started)).min()
}

fn has_last_run_promoted(inputs: Inputs<'_>, direction: Direction<'_>) -> bool {
    let last = inputs.ledger.runs.newest(None).find(|run| run.service == *direction.service());
    last.is_some_and(|run| {
        run.scenario == direction.scenario.name
            && run.may_have_promoted()
            && run.promotions().all(|step| run.is_done(step))
    })
}

/// True if the direction's `to` may look like a primary only because it once was one. That ends when the service's own
/// move promotes it again, as on the way back before it has rejoined, or at a second attempt after one was given up.
fn is_stale_primary(inputs: Inputs<'_>, direction: Direction<'_>) -> bool {
    let Some(pending) = direction.pending(inputs.ledger).filter(|pending| pending.is_stale) else { return false };
    let incident = inputs.ledger.open_incident(&direction.scenario.name);
    let run = direction.active_move(inputs.ledger).or_else(|| inputs.ledger.newest_run_of(incident?));
    let has_promoted =
        |run: &RunLedger| run.scenario == direction.scenario.name && run.promotions().all(|step| run.is_done(step));
    !matches!(pending.reason, PendingReason::WasActive | PendingReason::Abandoned) || !run.is_some_and(has_promoted)
}

//! Records that a service goes along with the move of another, or has arrived with it.

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::progress::arrived_member;
use crate::decide::policy::effective_mode;
use crate::decide::regions::stored::{Direction, active_directions, roles_after_move, store_roles};
use crate::decide::sizes::differences::compare_after_move;
use crate::journal::state::run::RunLedger;
use crate::model::response::service_roles::{Consent, SharedMove};
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{AbortCause, Importance, Mode, Now, RunId, Settings};
use crate::plan::moves::moves;
use crate::wording::ServiceFact;

/// Records for these other services of the unit that they must accompany this run.
pub(crate) fn enlist_services(cx: &mut DecideContext<'_>, now: Now, others: &[Direction<'_>], lead: &RunId) {
    if moves(&cx.journal.run(lead).plan).next().is_none() {
        return;
    }
    for other in others {
        other.update_roles(cx, now, |roles| {
            roles.shared_move = Some(SharedMove { lead: lead.clone(), run: None });
            roles.request = None;
        });
    }
}

/// Lets a service take part again in the move of its unit along this direction, if an operator has aborted only its own run.
///
/// Call this when a person has since ordered or approved that move. It cannot start by itself while the rest of the unit
/// moves, so the service would be left with its names and processes in a region that has lost the databases.
pub(crate) fn enlist_again(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    if let Some(lead) = move_left_by_abort(cx.inputs(), direction) {
        enlist_services(cx, now, &[direction], &lead);
    }
}

/// Returns the unit's move along this direction, if it goes on after an operator has aborted this service's own run.
pub(crate) fn move_left_by_abort(inputs: Inputs<'_>, direction: Direction<'_>) -> Option<RunId> {
    let ledger = inputs.ledger;
    let shared = ledger.roles.get(direction.service())?.shared_move.as_ref()?;
    let (own, lead) = (ledger.runs.get(shared.run.as_ref()?)?, ledger.runs.get(&shared.lead)?);
    let was_aborted = own.scenario == direction.scenario.name
        && own.ended.is_some()
        && matches!(own.abort_cause(), Some(AbortCause::Operator { .. }));
    (was_aborted && lead.ended.is_none() && lead.abort.is_none()).then(|| lead.id.clone())
}

/// Returns the directions along which other members have yet to join their unit, in the region that `next` leaves.
pub(crate) fn late_members<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    now: Now,
    next: Direction<'_>,
) -> Vec<Direction<'a>> {
    let others = inputs.decider.units().group_of(next.service()).iter().filter(|other| *other != next.service());
    others
        .flat_map(|other| active_directions(settings, inputs, other))
        .filter(|own| own.pair.to == next.pair.from && arrived_member(inputs, now, *own).is_some())
        .collect()
}

/// Records the direction's `to` as the active region, if the unit has moved there. The service's other parts are then
/// set right like any that are out of place.
pub(crate) fn join_unit(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let (inputs, service) = (cx.inputs(), direction.service());
    let unit = arrived_member(inputs, now, direction).and_then(|member| inputs.ledger.roles.get(&member));
    let Some(unit) = unit.filter(|_| inputs.ledger.active_run_of(service).is_none()) else { return };
    let mut roles = roles_after_move(inputs, now, direction, None, &[]);
    roles.moved_by.clone_from(&unit.moved_by);
    // The other member's progress says nothing about a database that only this one uses. That has yet to be fenced.
    let lead = unit.moved_by.as_ref().and_then(|run| inputs.ledger.runs.get(run));
    if lead.is_none_or(|lead| inputs.decider.units().covers(&lead.service, service)) {
        for (region, pending) in &mut roles.pending {
            *pending = unit.pending.get(region).cloned().unwrap_or_default();
        }
    } else if let Some(pending) = roles.pending.get_mut(&direction.pair.from)
        && lead.is_some_and(RunLedger::is_switchover)
    {
        // Whoever has asked for the switchover has asked for the rejoin, and the way back needs it.
        pending.consent = Consent::Given;
    }
    // A start waits for the stop in the old region. If that region is lost, the stop gets only as long as in a failover.
    let has_failed_over = lead.is_some_and(|lead| !lead.is_switchover());
    let plan = if has_failed_over { &direction.scenario.plan } else { &direction.pair.switchover };
    compare_after_move(cx, now, direction, plan.as_ref());
    if store_roles(cx, now, service, roles) {
        let subject = ServiceFact::RunsWithUnit { region: &direction.pair.to }.of(service.as_str());
        direction.notify(cx, now, Importance::Info, subject);
    }
}

/// Ties a service in mode `auto` to the run that has moved its database under another address, such as a second secret
/// file. Only the servers show that the two share it. Call this once the service's own probes have seen the move.
pub(crate) fn enlist_by_identity(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let inputs = cx.inputs();
    let is_auto = effective_mode(inputs.settings, inputs.ledger, direction.scenario) == Mode::Auto;
    let known = inputs.ledger.roles.get(direction.service()).and_then(|roles| roles.shared_move.as_ref());
    if is_auto
        && !is_caused(Harm::SharedDatabaseIgnored)
        && let Some(lead) = promoting_run(inputs, now, direction)
        && known.is_none_or(|known| known.lead != lead)
    {
        direction.update_roles(cx, now, |roles| roles.shared_move = Some(SharedMove { lead, run: None }));
    }
}

/// Returns the run of another service whose epoch the promoted databases hold.
fn promoting_run(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<RunId> {
    let epoch = evidence(inputs, now, direction).target_epoch?;
    let last_moves = inputs.ledger.roles.values().filter_map(|roles| inputs.ledger.runs.get(roles.moved_by.as_ref()?));
    let run = inputs.ledger.active_runs().chain(last_moves).find(|run| run.epoch == epoch)?;
    let is_unknown_sharing =
        run.service != *direction.service() && !inputs.decider.units().is_same_group(&run.service, direction.service());
    (is_unknown_sharing && run.may_have_promoted()).then(|| run.id.clone())
}

//! Carries out `Action::TakePart`: starts a service's own part of the move of its unit.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::parts::is_standby_idle;
use crate::decide::placement::observe::progress::arrived_member;
use crate::decide::placement::service_state::{Database, Traffic};
use crate::decide::policy::effective_mode;
use crate::decide::regions::stored::{Direction, active_directions, roles_after_move, store_roles};
use crate::decide::regions::target::take_over_incident;
use crate::decide::sizes::differences::compare_after_move;
use crate::journal::state::run::RunLedger;
use crate::model::response::service_roles::{Consent, SharedMove};
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{
    AbortCause, Arguments, EffectKind, Health, Importance, Mode, Now, Plan, Purpose, Requester, RunId, RunKind,
    ServiceRoles,
};
use crate::plan::application::grow_beside_promotion;
use crate::run::context::RunContext;
use crate::run::placement::reinstate::Reinstatement;
use crate::run::start::{NewRun, bind_plan, enlist_services, start_plan};
use crate::wording::ServiceFact;

/// Starts the service's own part of the move along this direction: its compute, its steps and its traffic.
pub(crate) fn take_part(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) {
    let Some(lead) = direction.awaited_move(cx.inputs()) else { return catch_up_with_unit(cx, now, direction) };
    let lead_id = lead.id.clone();
    // The lead's promotion is taken on trust, so one that is over must still be in effect.
    let has_same_database = !cx.decider.units().shares_only_traffic(&lead.service, direction.service());
    if lead.ended.is_some() && has_same_database && evidence(cx.inputs(), now, direction).target != Database::Writable {
        return;
    }
    let Ok(admitted) = admit(cx.inputs(), now, Request::new(Occasion::UnitMoves, direction.scenario)) else {
        return;
    };
    let Some((plan, kind)) = choose_plan(cx.inputs(), direction, lead) else { return };
    take_over_incident(&mut cx.decide_context(), now, direction);
    let (ledger, lead) = (cx.journal.ledger(), cx.journal.run(&lead_id));
    let incident =
        if lead.is_planned_switchover() { None } else { ledger.open_incident(&direction.scenario.name).cloned() };
    let by = Requester::SharedDatabase { service: lead.service.clone() };
    let purpose = match kind {
        _ if incident.is_some() && !lead.is_reinstatement() => lead.purpose.clone(),
        RunKind::Graceful => Purpose::Switchover { by },
        RunKind::Ungraceful => Purpose::Manual { by, allow_data_loss: lead.purpose.allowed_loss() },
    };
    let shared_move = Some(SharedMove { lead: lead_id, run: Some(ledger.next_run(now.wall)) });
    let roles = ServiceRoles { shared_move, ..direction.roles(ledger) };
    if store_roles(&mut cx.decide_context(), now, direction.service(), roles) {
        start_plan(
            cx,
            now,
            admitted,
            NewRun { scenario: direction.scenario, incident: incident.as_ref(), purpose, plan, kind },
        );
    }
}

/// Lets a service take part again in the move of its unit along this direction, if an operator has aborted only its own run.
///
/// Call this when a person has since ordered or approved that move. It cannot start by itself while the rest of the unit
/// moves, so the service would be left with its names and processes in a region that has lost the databases.
pub(crate) fn enlist_again(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) {
    let ledger = cx.journal.ledger();
    let Some(shared) = ledger.roles.get(direction.service()).and_then(|roles| roles.shared_move.as_ref()) else {
        return;
    };
    let was_aborted = shared.run.as_ref().and_then(|own| ledger.runs.get(own)).is_some_and(|own| {
        own.scenario == direction.scenario.name
            && own.ended.is_some()
            && matches!(own.abort_cause(), Some(AbortCause::Operator { .. }))
    });
    let lead = ledger.runs.get(&shared.lead).filter(|lead| lead.ended.is_none() && lead.abort.is_none());
    if was_aborted && let Some(lead) = lead.map(|lead| lead.id.clone()) {
        enlist_services(cx, now, &[direction], &lead);
    }
}

/// Joins the unit. If the service's own move was given up, its names still lead to the lost primary. They leave too,
/// or that server would have clients when it returns, and could not be fenced.
fn catch_up_with_unit(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) {
    let (inputs, observed) = (cx.inputs(), evidence(cx.inputs(), now, direction));
    let is_name_left = direction.was_tried(inputs, &[direction])
        && observed.source == Database::Down
        && observed.source_traffic == Traffic::Here;
    join_unit(cx, now, direction);
    let inputs = cx.inputs();
    // In mode `auto`, the unit is about to go on to a third region if the application works there, or waits to be started.
    let will_go_on = || {
        let works = |other: Direction<'_>| {
            let observed = evidence(inputs, now, other);
            observed.target_application == Health::Up
                || (observed.target_follows && is_standby_idle(inputs, now, other))
        };
        effective_mode(inputs.settings, inputs.ledger, direction.scenario) == Mode::Auto
            && active_directions(inputs.settings, inputs, direction.service()).into_iter().any(works)
    };
    if is_name_left
        && !will_go_on()
        && let Some(back) = direction.reversed(cx.settings, inputs).filter(|back| back.is_active(inputs.ledger))
        && let Ok(admitted) = admit(inputs, now, Request::new(Occasion::UnitMoves, back.scenario))
        && let Some(run) = Reinstatement::only(EffectKind::Route, inputs, now, back)
    {
        run.start(cx, now, admitted, Purpose::RestoreTraffic);
    }
}

/// Records the direction's `to` as the active region, if the unit has moved there. The service's other parts are then
/// set right like any that are out of place.
pub(crate) fn join_unit(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) {
    let (inputs, service) = (cx.inputs(), direction.service());
    let Some(unit) = arrived_member(inputs, now, direction).filter(|_| inputs.ledger.active_run_of(service).is_none())
    else {
        return;
    };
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
    compare_after_move(&mut cx.decide_context(), now, direction, direction.pair.switchover.as_ref());
    if store_roles(&mut cx.decide_context(), now, service, roles) {
        let subject = ServiceFact::RunsWithUnit { region: &direction.pair.to }.of(service.as_str());
        direction.notify(cx, now, Importance::Info, subject);
    }
}

/// Returns the service's plan of the same kind as the lead's. Once the database has moved, it is too late for a
/// switchover, which prepares the target first and gives up if that fails.
fn choose_plan(inputs: Inputs<'_>, direction: Direction<'_>, lead: &RunLedger) -> Option<(Plan, RunKind)> {
    let failover = bind_plan(inputs.settings, direction.scenario.plan.as_ref(), &Arguments::new())?;
    if !lead.is_switchover() || lead.may_have_promoted() {
        return Some((failover, RunKind::Ungraceful));
    }
    Some(match bind_plan(inputs.settings, direction.pair.switchover.as_ref(), &Arguments::new()) {
        Some(plan) if lead.is_outage_switchover() => (grow_beside_promotion(plan, &failover), RunKind::Graceful),
        Some(plan) => (plan, RunKind::Graceful),
        None => (failover, RunKind::Ungraceful),
    })
}

/// Ties a service in mode `auto` to the run that has moved its database under another address, such as a second secret
/// file. Only the servers show that the two share it. Call this once the service's own probes have seen the move.
pub(crate) fn enlist_by_identity(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) {
    let inputs = cx.inputs();
    let is_auto = effective_mode(inputs.settings, inputs.ledger, direction.scenario) == Mode::Auto;
    let known = inputs.ledger.roles.get(direction.service()).and_then(|roles| roles.shared_move.as_ref());
    if is_auto
        && !is_caused(Harm::SharedDatabaseIgnored)
        && let Some(lead) = promoting_run(inputs, now, direction)
        && known.is_none_or(|known| known.lead != lead)
    {
        direction.update_roles(&mut cx.decide_context(), now, |roles| {
            roles.shared_move = Some(SharedMove { lead, run: None })
        });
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

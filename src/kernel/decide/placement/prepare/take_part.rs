//! Prepares a service's own part of the move of its unit.

use crate::decide::context::DecideContext;
use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::parts::is_standby_idle;
use crate::decide::placement::operation::PreparedRun;
use crate::decide::placement::prepare::reinstate::Reinstatement;
use crate::decide::placement::service_state::{Database, Traffic};
use crate::decide::policy::effective_mode;
use crate::decide::regions::enlist::join_unit;
use crate::decide::regions::stored::{Direction, active_directions, store_roles};
use crate::decide::regions::target::take_over_incident;
use crate::journal::state::run::RunLedger;
use crate::model::execution::action_facts::ActionFacts;
use crate::model::response::service_roles::SharedMove;
use crate::model::{Arguments, EffectKind, Health, Mode, Now, Plan, Purpose, Requester, RunKind, ServiceRoles};
use crate::plan::application::grow_beside_promotion;
use crate::plan::edit::bind_plan;

/// Prepares the service's own part of the move along this direction: its compute, its steps and its traffic.
pub(crate) fn prepare_part(
    cx: &mut DecideContext<'_>,
    now: Now,
    facts: &ActionFacts,
    direction: Direction<'_>,
) -> Option<PreparedRun> {
    let Some(lead) = direction.awaited_move(cx.inputs()) else { return catch_up_with_unit(cx, now, facts, direction) };
    let lead_id = lead.id.clone();
    // The lead's promotion is taken on trust, so one that is over must still be in effect.
    let has_same_database = !cx.decider.units().shares_only_traffic(&lead.service, direction.service());
    if lead.ended.is_some() && has_same_database && evidence(cx.inputs(), now, direction).target != Database::Writable {
        return None;
    }
    let admitted = admit(cx.inputs(), now, Request::new(Occasion::UnitMoves, direction.scenario)).ok()?;
    let (plan, kind) = choose_plan(cx.inputs(), direction, lead)?;
    take_over_incident(cx, now, direction);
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
    let run = PreparedRun { admitted, scenario: direction.scenario.clone(), incident, purpose, plan, kind };
    store_roles(cx, now, direction.service(), roles).then_some(run)
}

/// Joins the unit. If the service's own move was given up, its names still lead to the lost primary. They leave too,
/// or that server would have clients when it returns, and could not be fenced.
fn catch_up_with_unit(
    cx: &mut DecideContext<'_>,
    now: Now,
    facts: &ActionFacts,
    direction: Direction<'_>,
) -> Option<PreparedRun> {
    let (inputs, observed) = (cx.inputs(), evidence(cx.inputs(), now, direction));
    // A service in a maintenance window has no incident, although an order for its unit takes it along.
    let own_part = direction.roles(inputs.ledger).shared_move.and_then(|shared| inputs.ledger.runs.get(&shared.run?));
    let was_given_up = direction.was_tried(inputs, &[direction])
        || own_part.is_some_and(|run| run.is_superseded() && run.scenario == direction.scenario.name);
    let is_name_left = was_given_up && observed.source == Database::Down && observed.source_traffic == Traffic::Here;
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
    if !is_name_left || will_go_on() {
        return None;
    }
    let back = direction.reversed(cx.settings, inputs).filter(|back| back.is_active(inputs.ledger))?;
    let admitted = admit(inputs, now, Request::new(Occasion::UnitMoves, back.scenario)).ok()?;
    let run = Reinstatement::only(EffectKind::Route, inputs, now, back)?;
    Some(run.prepare(facts, admitted, Purpose::RestoreTraffic))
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

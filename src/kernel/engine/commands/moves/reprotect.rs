//! The command that makes a region a standby of the active region again.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Admitted, Occasion, Request, admit};
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::standby::{is_away, standby_fact, standby_state};
use crate::decide::placement::prepare::standby::prepare_reprotect;
use crate::decide::placement::service_state::Database;
use crate::decide::regions::source::{DISCARD_PARAMETER, check_overwrite, check_source};
use crate::decide::regions::stored::{Direction, store_pending};
use crate::decide::regions::target::time_for_rejoin;
use crate::engine::commands::access::two_person_rule::{collect_approval, plan_change};
use crate::engine::commands::moves::lookup::{require_direction_to, require_directions};
use crate::event::permissions::Authorized;
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::journal::state::run::RunLedger;
use crate::journal::writer::require_recorded;
use crate::model::response::service_roles::{Consent, PendingReason, PendingRegion};
use crate::model::{AbortCause, Arguments, JournalEntry, Now, Plan, Requester, RunId};
use crate::notify::context::Emitter;
use crate::plan::edit::bind_plan;
use crate::report::view::StandbyState;
use crate::run::context::RunContext;
use crate::run::drive::drive;
use crate::run::start::start_prepared;
use crate::wording::commands::{DaemonRefusal, MoveAnswer, MoveRefusal, WrongHandler};

/// Handles `failoverd reprotect`. One region starts now, and the others follow it.
pub(crate) fn reprotect(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    command: &OperatorCommand,
) -> Result<Answer, Refusal> {
    let OperatorCommand::Reprotect { service, region, discard } = command else {
        return Err(Refusal::new(WrongHandler::Reprotect));
    };
    let directions = require_directions(cx.settings, cx.inputs(), service)?;
    let chosen = match region {
        Some(region) => vec![require_direction_to(&directions, region)?],
        None => regions_in_need(cx.inputs(), now, &directions, *discard)?,
    };
    let Some((&direction, others)) = chosen.split_first() else {
        return Ok(Answer::new(MoveAnswer::AllStandbys { service }));
    };
    if let Some(running) = running_reprotect(cx.inputs(), now, &directions, direction).filter(|_| !discard) {
        return wait_for_turn(cx, now, by, command, running, &chosen);
    }
    let stopped = stopped_reprotect(cx.inputs(), now, direction);
    let (plan, admitted) = check_reprotect(cx.inputs(), now, direction, *discard, stopped.as_ref())?;
    let change = plan_change(cx.decider, cx.runs, direction.scenario, &plan);
    let by = match collect_approval(cx, now, by, &change, command)? {
        Ok(approvers) => approvers.into_names(),
        Err(pending) => return Ok(pending),
    };
    if let Some(run) = stopped {
        let cause = AbortCause::Restarted { operator: by.clone() };
        cx.commit_or_refuse(now, JournalEntry::RunAborting { run, cause, compensate: false })?;
        drive(cx, now);
    }
    if let Some(run) = cx.journal.ledger().active_run_of(service) {
        return Err(Refusal::new(MoveRefusal::ReplacedRunEnding { run: &run.id }));
    }
    queue_regions(cx, now, &chosen, others)?;
    let pending = authorized(cx.inputs(), now, direction);
    let by = Requester::Operator { by };
    let run = prepare_reprotect(&mut cx.decide_context(), now, admitted, direction, pending, plan, by);
    let run = run.and_then(|run| start_prepared(cx, now, run));
    let run = run.ok_or_else(|| Refusal::new(DaemonRefusal::JournalNotWritable))?;
    Ok(reprotecting(&run, direction, others))
}

fn reprotecting(run: &RunId, direction: Direction<'_>, later: &[Direction<'_>]) -> Answer {
    let then: Vec<&str> = later.iter().map(|other| other.pair.to.as_str()).collect();
    let (standby, active) = (&direction.pair.to, &direction.pair.from);
    Answer::for_run(MoveAnswer::Reprotecting { run, standby, active, then: &then }, run)
}

/// Returns the service's reprotect with its direction, unless a command for `chosen` would replace it.
fn running_reprotect<'a>(
    inputs: Inputs<'_>,
    now: Now,
    directions: &[Direction<'a>],
    chosen: Direction<'_>,
) -> Option<(RunId, Direction<'a>)> {
    let goes_on = |run: &&RunLedger| {
        run.is_reprotect() && run.abort.is_none() && stopped_reprotect(inputs, now, chosen).is_none()
    };
    directions.iter().find_map(|own| Some((own.active_run(inputs.ledger).filter(goes_on)?.id.clone(), *own)))
}

/// Lets the chosen regions follow the reprotect that is running. The first passes the checks as if it started now.
fn wait_for_turn(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    command: &OperatorCommand,
    (run, running): (RunId, Direction<'_>),
    chosen: &[Direction<'_>],
) -> Result<Answer, Refusal> {
    let later: Vec<Direction<'_>> = chosen.iter().copied().filter(|own| own.index != running.index).collect();
    if let Some(&next) = later.first() {
        let (plan, _) = check_reprotect(cx.inputs(), now, next, false, Some(&run))?;
        let change = plan_change(cx.decider, cx.runs, next.scenario, &plan);
        if let Err(pending) = collect_approval(cx, now, by, &change, command)? {
            return Ok(pending);
        }
        queue_regions(cx, now, &later, &later)?;
    }
    Ok(reprotecting(&run, running, &later))
}

/// Lets the service's `later` regions follow in their turn, and the rest of its unit in all that are `chosen`.
fn queue_regions(
    cx: &mut RunContext<'_>,
    now: Now,
    chosen: &[Direction<'_>],
    later: &[Direction<'_>],
) -> Result<(), Refusal> {
    let mut sharing: Vec<Direction<'_>> =
        chosen.iter().flat_map(|direction| direction.moving_along(cx.settings, cx.inputs())).collect();
    sharing.retain(|other| other.pending(cx.journal.ledger()).is_some());
    for other in later.iter().chain(&sharing) {
        let pending = authorized(cx.inputs(), now, *other);
        require_recorded(store_pending(&mut cx.decide_context(), now, *other, Some(pending)))?;
    }
    Ok(())
}

/// Returns the directions whose `to` has returned and is not a standby. One whose reprotect has stopped comes first.
fn regions_in_need<'a>(
    inputs: Inputs<'_>,
    now: Now,
    directions: &[Direction<'a>],
    discard: bool,
) -> Result<Vec<Direction<'a>>, Refusal> {
    let (mut needy, mut absent) = (Vec::new(), None);
    for &direction in directions {
        match standby_state(inputs, now, direction) {
            StandbyState::Ready if direction.pending(inputs.ledger).is_none_or(|pending| !pending.needs_run) => {}
            state @ (StandbyState::Down | StandbyState::Unknown) if !is_rising(inputs, now, direction) => {
                absent = Some((direction, state))
            }
            _ => needy.push(direction),
        }
    }
    needy.sort_by_key(|direction| {
        (
            is_away(inputs, now, *direction),
            direction.active_run(inputs.ledger).is_none(),
            check_overwrite(inputs, now, *direction, discard).is_err(),
            direction.rejoin_order(inputs, directions),
        )
    });
    let obstacle = if needy.is_empty() { absent } else { None };
    match obstacle {
        Some((direction, state)) => Err(Refusal::new(MoveRefusal::StandbyAbsent {
            standby: &direction.pair.to,
            state: standby_fact(direction, state),
        })),
        None => Ok(needy),
    }
}

/// True if a former primary in the direction's `to` has answered its last probe, which may not count as up yet.
fn is_rising(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    direction.pending(inputs.ledger).is_some_and(|pending| pending.is_stale)
        && evidence(inputs, now, direction).is_target_responding
}

/// Returns the service's reprotect run if it waits for an operator, or for another region that has gone. The command
/// replaces it.
fn stopped_reprotect(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<RunId> {
    let run =
        inputs.ledger.active_run_of(direction.service()).filter(|run| run.is_reprotect() && run.abort.is_none())?;
    let is_for_lost_region = Direction::named(inputs.settings, inputs, &run.scenario)
        .is_some_and(|other| other.index != direction.index && is_away(inputs, now, other));
    (run.is_parked() || is_for_lost_region).then(|| run.id.clone())
}

/// Returns the plan if it may start now, or once the run `despite` has ended.
fn check_reprotect(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    discard: bool,
    despite: Option<&RunId>,
) -> Result<(Plan, Admitted), Refusal> {
    let standby = &direction.pair.to;
    let unsafe_source = |reason| Refusal::new(MoveRefusal::ReprotectUnsafe { standby, reason: &reason });
    let name = direction.pair.reprotect.as_ref();
    let parameters = name.and_then(|name| inputs.settings.plan(name)).into_iter().flat_map(|plan| &plan.parameters);
    let parameters = parameters.filter(|parameter| discard && parameter.name == DISCARD_PARAMETER);
    let arguments: Arguments = parameters.map(|parameter| (parameter.name.clone(), true.into())).collect();
    let plan = bind_plan(inputs.settings, name, &arguments);
    let plan =
        plan.ok_or_else(|| Refusal::new(MoveRefusal::NoReprotectPlan { standby, scenario: &direction.scenario.name }))?;
    let request = Request { despite, ..Request::new(Occasion::Reprotect, direction.scenario) };
    let admitted = admit(inputs, now, request)
        .map_err(|reason| Refusal::new(MoveRefusal::ReprotectNotAdmitted { standby, reason: &reason }))?;
    // No failover would go to a copy under test, so an outage of the application is no reason to keep it.
    if time_for_rejoin(inputs, now, direction).is_none() && !direction.is_test_copy(inputs.ledger) {
        check_source(inputs, now, direction).map_err(unsafe_source)?;
    }
    check_overwrite(inputs, now, direction, discard).map_err(unsafe_source)?;
    Ok((plan, admitted))
}

/// Returns the region's state with new attempts, which start in mode `approve` too.
fn authorized(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> PendingRegion {
    let pending = direction.pending(inputs.ledger).cloned().unwrap_or_default();
    let is_primary = matches!(evidence(inputs, now, direction).target, Database::Writable | Database::Fenced);
    let is_stale = pending.is_stale || is_primary;
    let reason = if is_primary && pending.reason != PendingReason::WasActive {
        PendingReason::Abandoned
    } else {
        pending.reason
    };
    PendingRegion {
        is_stale,
        needs_run: true,
        reason,
        consent: Consent::Given,
        is_away: false,
        fences: 0,
        attempts: 0,
        served_since: None,
        ..pending
    }
}

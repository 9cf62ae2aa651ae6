//! Ends a run that would only delay the recovery of its service.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::own_fence::is_source_cut_off;
use crate::decide::placement::state::Database;
use crate::decide::policy::plan_duration;
use crate::decide::regions::all_active::is_drain;
use crate::decide::regions::fault::is_application_failure;
use crate::decide::regions::observed::Observed;
use crate::decide::regions::shared::lead_of;
use crate::decide::regions::stored::{Direction, active_directions, wake_at};
use crate::decide::regions::target::{is_rejoin_way_out, time_for_rejoin};
use crate::journal::state::run::{RunLedger, StepState};
use crate::journal::writer::nothing_depends_on;
use crate::model::indexes::ScenarioIndex;
use crate::model::response::purpose::DAEMON_ACTOR;
use crate::model::{AbortCause, EffectKind, JournalEntry, Now, RunId, StepEnd, Truth, WallTime};
use crate::notify::context::Emitter;
use crate::run::abandon::abandon;
use crate::run::context::RunContext;

/// Minimum time that the daemon gets to lift a fence before a failover may take its place.
const MIN_LIFT_TIME: Duration = Duration::from_secs(30);

/// Ends the service's run if the active region is lost and the run would only delay the failover.
pub(crate) fn give_way_to_failover(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>) {
    let state = cx.decider.state(direction.index);
    let (Truth::True, Some(met_since)) = (state.truth, state.met_since) else { return };
    let Some(run) = cx.journal.ledger().active_run_of(direction.service()).filter(|run| run.abort.is_none()) else {
        return;
    };
    if lead_of(cx.journal.ledger(), run).is_some() {
        return;
    }
    let id = run.id.clone();
    let cause = AbortCause::GaveWay { reason: format!("the active region {} is down", direction.pair.from) };
    if run.is_planned_switchover() && !run.has_begun_move() && !run.past_no_return() && !run.is_recovered() {
        // If only the application has failed, a switchover is the better move.
        let incident = cx.journal.ledger().open_incident(&direction.scenario.name);
        if incident.is_some_and(|incident| is_application_failure(cx.inputs(), now, direction, incident)) {
            return;
        }
        nothing_depends_on(cx.commit(now, JournalEntry::RunAborting { run: id, cause, compensate: true }));
        return;
    }
    let is_futile = is_futile_repair(run, now.wall_of(met_since));
    if !is_futile
        && !run.is_reprotect()
        && !run.has_moved_roles
        && !is_futile_reinstatement(cx.inputs(), now, direction, run)
    {
        return;
    }
    if run.is_reprotect() && !run.is_parked() && may_finish_reprotect(cx.inputs(), now, direction, run) {
        return;
    }
    let confirmed = met_since + direction.scenario.confirm_for.get();
    if now.mono < confirmed {
        return wake_at(&mut cx.decide_context(), direction, confirmed);
    }
    if is_futile {
        return nothing_depends_on(abandon(cx, now, &id, cause));
    }
    clear_the_way(cx, now, &id, cause);
}

/// True if a reprotect is the way out of the outage. The daemon's own goes on only while the RTO allows.
fn may_finish_reprotect(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, run: &RunLedger) -> bool {
    if run.is_reprotect_by_operator() {
        is_rejoin_way_out(inputs, now, direction)
    } else {
        !time_for_rejoin(inputs, now, direction).is_zero()
    }
}

/// True for a plan that works in the active region, began before that was lost, and has not itself stopped the service.
fn is_futile_repair(run: &RunLedger, lost_at: WallTime) -> bool {
    let mut stops = run.steps_with(EffectKind::Fence).chain(run.steps_with(EffectKind::Scale));
    run.plan.steps.iter().any(|step| step.terms.roles.follows(&run.service))
        && run.started < lost_at
        && !run.past_no_return()
        && !stops.any(|step| run.may_have_changed(step))
}

/// True for a reinstatement whose region is lost, or for one of the daemon's own that is overdue while a standby waits.
fn is_futile_reinstatement(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, run: &RunLedger) -> bool {
    if !run.is_reinstatement() {
        return false;
    }
    let (observed, directions) =
        (Observed::new(inputs, now, direction), active_directions(inputs.settings, inputs, direction.service()));
    let allowed = plan_duration(inputs.ledger, &run.plan).saturating_mul(2).max(MIN_LIFT_TIME);
    let is_overdue = run.is_lifting_fence() && inputs.times.since_start(&run.id, now.mono) > Some(allowed);
    (observed.source() == Database::Down && !is_source_cut_off(inputs, now, &directions))
        || (is_overdue && observed.target() == Database::Standby)
}

/// Ends a reprotect, a reinstatement, or the rest of the move that brought the service to its active region.
pub(crate) fn clear_the_way(cx: &mut RunContext<'_>, now: Now, id: &RunId, cause: AbortCause) {
    let run = cx.journal.run(id);
    if run.abort.is_none() && (run.is_reprotect() || run.is_reinstatement()) {
        return nothing_depends_on(abandon(cx, now, id, cause));
    }
    if !run.has_moved_roles {
        return;
    }
    // That move cannot be aborted, so its post-recovery steps are skipped.
    let skippable = run.step_indexes().filter(|index| {
        let is_idle =
            matches!(run.steps[*index].state, StepState::Pending | StepState::Applied(_) | StepState::Parked { .. });
        is_idle && !run.is_follow_up_task(*index)
    });
    for step in skippable.map(|index| run.plan.steps[index].name.clone()).collect::<Vec<_>>() {
        let end = StepEnd::Skipped { by: format!("{DAEMON_ACTOR}: {cause}") };
        if !cx.commit(now, JournalEntry::StepEnded { run: id.clone(), step, end, took: Duration::ZERO }) {
            return;
        }
    }
}

/// Ends the gradual return of one region when another must be drained. The return starts again later. Returns true
/// while that outage is being confirmed.
pub(crate) fn give_way_to_drain(cx: &mut RunContext<'_>, now: Now, index: ScenarioIndex) -> bool {
    let scenario = &cx.settings.scenarios[index];
    let Some(met_since) = cx.decider.state(index).met_since else { return false };
    if !is_drain(scenario) {
        return false;
    }
    let ledger = cx.journal.ledger();
    let Some(run) = ledger.active_run_of(&scenario.service) else { return false };
    let is_other_return = run.purpose.is_automatic_failback() && run.scenario != scenario.name;
    let is_drained = ledger.last_failover(&scenario.name).is_some();
    if !is_other_return || is_drained || run.abort.is_some() || run.past_no_return() {
        return false;
    }
    let confirmed = met_since + scenario.confirm_for.get();
    if now.mono < confirmed {
        cx.decider.state_mut(index).wake = Some(confirmed);
        return true;
    }
    let cause = AbortCause::Superseded { reason: scenario.when.to_string() };
    nothing_depends_on(abandon(cx, now, &run.id.clone(), cause));
    false
}

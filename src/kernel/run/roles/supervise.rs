//! The order in which the roles of a service are reconciled.

use std::time::Duration;

use crate::decide::guards::local_failover::request_reports;
use crate::decide::roles::compare::compare_roles;
use crate::decide::roles::fault::is_application_failure;
use crate::decide::roles::observed::Observed;
use crate::decide::roles::standby::track_standby;
use crate::decide::roles::stored::{Leg, active_legs, placement, wake_at};
use crate::decide::roles::target::reconsider_target;
use crate::journal::roles::DAEMON_ACTOR;
use crate::journal::state::run::StepState;
use crate::journal::writer::nothing_depends_on;
use crate::model::{Entry, Now, StepEnd, Truth};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::run::roles::give_up::give_up_switchover;
use crate::run::roles::reprotect::restore_standby;
use crate::run::roles::switchover::start_requested;

/// The interval at which the probe results that follow a run are read. An unchanged result causes no evaluation.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Reconciles the roles along one leg, and those of the whole service if it is the first active leg. Returns true if
/// the leg depends on more than its condition and its databases.
pub(crate) fn supervise(cx: &mut RunContext<'_>, now: Now, leg: Leg<'_>) -> bool {
    // Without the cluster, only an operator starts a run.
    if !leg.is_active(cx.journal.ledger()) || cx.status.is_standalone() {
        return false;
    }
    let legs = active_legs(cx.settings, cx.inputs(), leg.service());
    if legs.first().is_some_and(|first| first.index == leg.index) {
        // A region must be known as stale before it is ranked or adopted.
        legs.iter().for_each(|leg| track_standby(&mut cx.decide_context(), now, *leg));
        compare_roles(&mut cx.decide_context(), now, &legs);
        if !leg.is_active(cx.journal.ledger()) {
            return false;
        }
        reconsider_target(&mut cx.decide_context(), now, &legs);
        start_requested(cx, now, &legs);
    } else {
        track_standby(&mut cx.decide_context(), now, leg);
    }
    request_reports(&mut cx.decide_context(), now, leg);
    give_up_switchover(cx, now, leg);
    give_way_to_failover(cx, now, leg);
    restore_standby(cx, now, leg);
    if Observed::new(cx.inputs(), now, leg).awaits_results() {
        wake_at(&mut cx.decide_context(), leg, now.mono + POLL_INTERVAL);
    }
    let roles = cx.journal.ledger().roles.get(leg.service());
    legs.len() > 1
        || cx.decider.state(leg.index).wake.is_some()
        || roles.is_some_and(|roles| !roles.pending.is_empty() || roles.request.is_some())
        || placement(cx.settings, leg.service()).is_some_and(|placement| !placement.traffic_probes.is_empty())
}

/// Ends the service's run if the active region is lost and the run would only delay the failover.
fn give_way_to_failover(cx: &mut RunContext<'_>, now: Now, leg: Leg<'_>) {
    let state = cx.decider.state(leg.index);
    let Some(met_since) = state.met_since.filter(|_| state.truth == Truth::True) else { return };
    let Some(run) = cx.journal.ledger().active_run_of(leg.service()).filter(|run| run.aborting.is_none()) else {
        return;
    };
    let (id, by) = (run.id.clone(), format!("the active region {} is down", leg.pair.from));
    if run.is_planned_switchover() && !run.has_begun_move() && !run.past_no_return() && !run.is_recovered() {
        // If only the application has failed, a switchover is the better move.
        let incident = cx.journal.ledger().open_incident(&leg.scenario.name);
        if incident.is_some_and(|incident| is_application_failure(cx.inputs(), now, leg, incident)) {
            return;
        }
        nothing_depends_on(cx.commit(now, Entry::RunAborting { run: id, by, compensate: true }));
        return;
    }
    if !run.is_reprotect() && !run.has_moved_roles {
        return;
    }
    let confirmed = met_since + leg.scenario.confirm_for.get();
    if now.mono < confirmed {
        return wake_at(&mut cx.decide_context(), leg, confirmed);
    }
    if run.is_reprotect() {
        nothing_depends_on(cx.commit(now, Entry::RunAborting { run: id, by, compensate: false }));
        return;
    }
    // The move that brought the service here cannot be aborted, so its post-recovery steps are skipped.
    let skippable = run.step_indexes().filter(|index| {
        let is_idle =
            matches!(run.steps[*index].state, StepState::Pending | StepState::Applied(_) | StepState::Parked { .. });
        is_idle && !run.is_follow_up_task(*index)
    });
    for step in skippable.map(|index| run.plan.steps[index].name.clone()).collect::<Vec<_>>() {
        let end = StepEnd::Skipped { by: format!("{DAEMON_ACTOR}: {by}") };
        if !cx.commit(now, Entry::StepEnded { run: id.clone(), step, end, took: Duration::ZERO }) {
            return;
        }
    }
}

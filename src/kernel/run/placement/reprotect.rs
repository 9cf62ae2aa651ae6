//! Fences a region that has returned, and makes it a standby again.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Admitted, Occasion, Request, admit};
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::standby::{RESUME_TIMEOUT, has_returned, is_reachable, may_reprotect};
use crate::decide::placement::service_state::{ACTIVE, Database, MoveStage, Traffic};
use crate::decide::placement::work::StandbyWork;
use crate::decide::policy::plan_duration;
use crate::decide::regions::source::{check_source, check_source_database};
use crate::decide::regions::stored::{Direction, last_run_end, store_pending, wake_at};
use crate::decide::regions::target::time_for_rejoin;
use crate::journal::writer::nothing_depends_on;
use crate::model::response::service_roles::{PendingReason, PendingRegion};
use crate::model::{
    AbortCause, Arguments, EffectKind, MonoTime, Now, Plan, Purpose, Requester, RunId, RunKind, ScenarioSettings, Truth,
};
use crate::model::{Repeat, Step, StepName};
use crate::plan::edit::remove_steps;
use crate::plan::router_check::insert_router_checks;
use crate::run::abandon::abandon;
use crate::run::context::RunContext;
use crate::run::parameters::ActionFacts;
use crate::run::start::{NewRun, bind_plan, checks_of, start_plan};
use crate::wording::endings::AbortReason;

/// Maximum number of fences after one return.
const MAX_FENCES: u32 = 10;
/// The wait before the second fence or reprotect. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_secs(5);

/// Carries out [`StandbyWork::Fence`] or [`StandbyWork::Rejoin`] for the direction's `to`: it starts the fence or the reprotect
/// that is due.
pub(crate) fn restore_standby(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>, next: StandbyWork) {
    let pending = direction.pending(cx.journal.ledger()).cloned().unwrap_or_default();
    // The other services of a shared database wait until it follows. Their runs are for their compute and their steps.
    let is_keeper = direction.is_keeper(cx.inputs());
    if !is_keeper && (next == StandbyWork::Fence || !evidence(cx.inputs(), now, direction).target_follows) {
        return;
    }
    if cx.journal.ledger().active_run_of(&direction.fence_lane()).is_some() {
        return;
    }
    if let Some(run) = overtaken_reprotect(cx.inputs(), direction) {
        let reason = AbortReason::EpochRaised.to_string();
        return nothing_depends_on(abandon(cx, now, &run, AbortCause::GaveWay { reason }));
    }
    let fence_at = fence_due(cx.inputs(), now, direction, &pending, next);
    let reprotect_at = reprotect_due(cx.inputs(), now, direction, &pending);
    // A fence that the probe cannot see must not keep the reprotect from starting.
    let is_repeated_fence = fence_at.is_some_and(|at| at > MonoTime::ZERO);
    let is_due = |at: Option<MonoTime>| at.is_some_and(|at| at <= now.mono);
    if is_due(fence_at) && !(is_repeated_fence && is_due(reprotect_at)) {
        match direction.active_run(cx.journal.ledger()) {
            // The fence would wait for the reprotect's step on the same server, so the reprotect starts over.
            Some(run) if run.abort.is_none() => {
                let reason = AbortReason::RestartedWritable { region: &direction.pair.to }.to_string();
                nothing_depends_on(abandon(cx, now, &run.id.clone(), AbortCause::GaveWay { reason }));
            }
            Some(_) => {}
            None => start_fence(cx, now, direction, pending),
        }
    } else if is_due(reprotect_at) {
        if let Some(run) = stuck_reprotect(cx.inputs(), now, direction, &pending) {
            let reason = AbortReason::OtherStandbyFirst { region: &direction.pair.to }.to_string();
            nothing_depends_on(abandon(cx, now, &run, AbortCause::GaveWay { reason }));
        } else if let Some(mut plan) = bind_plan(cx.settings, direction.pair.reprotect.as_ref(), &Arguments::new())
            && let Ok(admitted) =
                admit(cx.inputs(), now, Request::new(Occasion::AutomaticReprotect, direction.scenario))
        {
            if !is_keeper {
                remove_database_steps(&mut plan, &cx.runs.facts);
            }
            if plan.steps.is_empty() {
                let pending = PendingRegion { needs_run: false, ..pending };
                nothing_depends_on(store_pending(&mut cx.decide_context(), now, direction, Some(pending)));
            } else {
                start_reprotect(cx, now, admitted, direction, pending, plan, Requester::Daemon);
            }
        }
    } else if let Some(at) = fence_at.into_iter().chain(reprotect_at).min() {
        wake_at(&mut cx.decide_context(), direction, at);
    }
}

/// Removes the fences of a reprotect, and the steps that then rejoin the fenced servers. An optional database is the
/// service's own, and keeps its steps.
fn remove_database_steps(plan: &mut Plan, facts: &ActionFacts) {
    let actions = || {
        let steps = plan.steps.iter().filter(|step| step.terms.adjustment().is_none());
        steps.filter_map(|step| Some((step, step.work.action()?)))
    };
    let (mut fences, mut servers) = (BTreeSet::new(), BTreeSet::new());
    for (step, spec) in actions().filter(|(_, spec)| spec.effect == EffectKind::Fence) {
        fences.insert(step.name.clone());
        servers.extend(facts.touches(spec, &plan.parameters));
    }
    let rejoins = actions().filter(|(step, spec)| {
        step.after.iter().all(|name| fences.contains(name))
            && spec.repeat == Repeat::ByObservation
            && !servers.is_disjoint(&facts.touches(spec, &plan.parameters))
    });
    let rejoins: BTreeSet<StepName> = rejoins.map(|(step, _)| step.name.clone()).collect();
    remove_steps(plan, |step| fences.contains(&step.name) || rejoins.contains(&step.name));
}

/// Admits a fence or a resize, which may run beside the service's own run.
pub(crate) fn admit_beside(
    inputs: Inputs<'_>,
    now: Now,
    occasion: Occasion,
    scenario: &ScenarioSettings,
) -> Option<Admitted> {
    let beside = if inputs.status.serial_runs_only() { None } else { inputs.ledger.active_run_of(&scenario.service) };
    admit(inputs, now, Request { despite: beside.map(|run| &run.id), ..Request::new(occasion, scenario) }).ok()
}

fn backoff(count: u32) -> Duration {
    FIRST_BACKOFF.saturating_mul(1 << count.saturating_sub(1).min(6))
}

/// Returns the time at which `to` is fenced: zero if it has not been fenced since it returned, and `None` if it is not
/// to be fenced.
fn fence_due(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    pending: &PendingRegion,
    next: StandbyWork,
) -> Option<MonoTime> {
    let observed = evidence(inputs, now, direction);
    let failed_at = observed.target_failed_at;
    // A run along this direction either promotes the region or fences it itself. A restart may have lifted that fence.
    let is_handled = direction
        .active_run(inputs.ledger)
        .is_some_and(|run| !run.is_reprotect() || failed_at <= Some(now.mono_of(run.started)));
    // A former primary that can be reached before it has started is fenced then, unless its reprotect does that.
    let is_about_to_start = observed.target == Database::Down
        && pending.reason == PendingReason::WasActive
        && pending.fences + pending.attempts == 0
        && direction.pair.reprotect_when.is_some()
        && has_returned(inputs, now, direction)
        && !may_reprotect(inputs, direction, pending);
    let is_needed = next == StandbyWork::Fence || is_about_to_start;
    if !is_needed || is_handled || direction.pair.fence.is_none() || pending.fences >= MAX_FENCES {
        return None;
    }
    let moved_at =
        inputs.ledger.roles.get(direction.service()).and_then(|roles| roles.moved_at).map(|at| now.mono_of(at));
    let fenced_at =
        last_run_end(inputs, now, &direction.fence_lane()).filter(|at| Some(*at) >= failed_at.max(moved_at));
    let due = match fenced_at {
        Some(at) if pending.fences > 0 => at + backoff(pending.fences),
        _ => MonoTime::ZERO,
    };
    admit_beside(inputs, now, Occasion::Fence, direction.scenario).map(|_| due)
}

/// Returns the time at which the reprotect starts by itself, or `None` if it does not.
fn reprotect_due(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, pending: &PendingRegion) -> Option<MonoTime> {
    let observed = evidence(inputs, now, direction);
    let stuck = stuck_reprotect(inputs, now, direction, pending);
    let request = Request { despite: stuck.as_ref(), ..Request::new(Occasion::AutomaticReprotect, direction.scenario) };
    if !may_reprotect(inputs, direction, pending)
        || !is_reachable(inputs, now, direction, pending)
        || observed.awaits_results
        || (check_source(inputs, now, direction).is_err() && !would_end_outage(inputs, now, direction))
        || observed.is_source_emptied
        || admit(inputs, now, request).is_err()
    {
        return None;
    }
    let last_run = last_run_end(inputs, now, direction.service()).unwrap_or_default();
    let retry_at = if pending.attempts == 0 { MonoTime::ZERO } else { last_run + backoff(pending.attempts) };
    let may_resume = !pending.needs_run
        && !matches!(observed.target, Database::Writable | Database::WritableStandby | Database::Fenced);
    let returned_at = observed.target_steady_since.unwrap_or_default().max(last_run);
    Some(if may_resume { retry_at.max(returned_at + RESUME_TIMEOUT) } else { retry_at })
}

/// True if the service could move to the direction's `to` once that is a standby, and the time for that is well spent.
fn would_end_outage(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let Some(plan) = direction.pair.reprotect.as_ref().and_then(|plan| inputs.settings.plan(plan)) else {
        return false;
    };
    let is_ordered = direction.pending(inputs.ledger).is_some_and(PendingRegion::is_rejoin_ordered);
    // The health check of the region that a switchover has left may fail only because its database is fenced.
    (is_ordered || direction.scenario.requires.iter().all(|need| inputs.monitor.truth(need, now.mono) == Truth::True))
        && check_source_database(inputs, now, direction).is_ok()
        && time_for_rejoin(inputs, now, direction).is_some_and(|time| {
            direction.is_rejoin_due_in_any_case(inputs.ledger) || plan_duration(inputs.ledger, plan) < time
        })
}

/// Returns another region's reprotect if it is failing or its database is down, and so must give way to the first
/// reprotect of this direction's `to`, which only has to follow the new active region.
fn stuck_reprotect(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, pending: &PendingRegion) -> Option<RunId> {
    let run =
        inputs.ledger.active_run_of(direction.service()).filter(|run| run.is_reprotect() && run.abort.is_none())?;
    let other = Direction::at(inputs.settings, inputs.decider.scenario_index(&run.scenario)?)?;
    let is_stuck = run.is_failing() || evidence(inputs, now, other).target == Database::Down;
    let is_waiting =
        other.index != direction.index && pending.reason == PendingReason::Orphaned && pending.attempts == 0;
    (is_stuck && is_waiting).then(|| run.id.clone())
}

/// Returns the direction's reprotect if it has stopped at an epoch of this journal. A standby replicates that epoch
/// when its former primary is fenced, and no retry of the same run can pass it.
fn overtaken_reprotect(inputs: Inputs<'_>, direction: Direction<'_>) -> Option<RunId> {
    let run = direction.active_run(inputs.ledger).filter(|run| run.is_reprotect() && run.abort.is_none())?;
    let (_, refused_for) = *run.newer_epochs.iter().min()?;
    inputs.ledger.has_granted(refused_for).then(|| run.id.clone())
}

fn start_fence(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>, pending: PendingRegion) {
    // A standby that took writes follows again once it is fenced, but is no true copy.
    let pending = PendingRegion { needs_run: true, fences: pending.fences + 1, ..pending };
    if store_pending(&mut cx.decide_context(), now, direction, Some(pending)) {
        run_fence(cx, now, direction, direction, Vec::new());
    }
}

/// Fences the active region while the move away from it goes on.
pub(super) fn fence_old_side(cx: &mut RunContext<'_>, now: Now, assessment: &Assessment<'_>) {
    let Some(current) = assessment.member.current_move() else { return };
    let direction = assessment.direction(current.to);
    let (inputs, ledger) = (cx.inputs(), cx.journal.ledger());
    let Some((back, run)) = direction.reversed(cx.settings, inputs).zip(direction.active_move(ledger)) else { return };
    // The run with the common steps looks after the databases that it shares.
    if ledger.lead_of(run).is_some_and(|lead| inputs.decider.units().covers(&lead.service, &run.service)) {
        return;
    }
    let own_fence = run.steps_with(EffectKind::Fence).filter_map(|step| run.steps[step].changed).max();
    let started = now.mono_of(run.started);
    let last_try = last_run_end(inputs, now, &back.fence_lane()).filter(|at| *at >= started);
    let changed_at = own_fence.map(|at| now.mono_of(at)).max(last_try);
    let is_seen_since = evidence(inputs, now, direction).has_source_reported_after(changed_at);
    // The wait grows with the run, so that a fence that keeps failing does not fill the journal.
    let is_due = last_try.is_none_or(|at| now.mono >= at + (at.since(started) / 2).max(FIRST_BACKOFF));
    if (is_seen_since || current.has_unfinished_fence) && is_due && ledger.active_run_of(&back.fence_lane()).is_none() {
        let may_have_clients = assessment.member[ACTIVE].traffic != Traffic::Elsewhere;
        let needs_proof = may_have_clients && current.stage != MoveStage::Routed;
        let checks = if needs_proof { checks_of(cx, &run.plan) } else { Vec::new() };
        run_fence(cx, now, direction, back, checks);
    }
}

/// Starts the fence plan of `direction` in its own lane. `active` is the service's active direction between the same
/// regions.
fn run_fence(cx: &mut RunContext<'_>, now: Now, active: Direction<'_>, direction: Direction<'_>, checks: Vec<Step>) {
    let Some(admitted) = admit_beside(cx.inputs(), now, Occasion::Fence, active.scenario) else { return };
    let plan = bind_plan(cx.settings, direction.pair.fence.as_ref(), &Arguments::new());
    let (Some(mut plan), Some(pair)) = (plan, direction.scenario.replication.first()) else { return };
    insert_router_checks(&mut plan, checks);
    let scenario = &ScenarioSettings { service: direction.fence_lane(), ..direction.scenario.clone() };
    let purpose = Purpose::TwoPrimaries { old: pair.standby.clone() };
    start_plan(cx, now, admitted, NewRun { scenario, incident: None, purpose, plan, kind: RunKind::Graceful });
}

/// Counts the attempt and starts the reprotect plan.
pub(crate) fn start_reprotect(
    cx: &mut RunContext<'_>,
    now: Now,
    admitted: Admitted,
    direction: Direction<'_>,
    pending: PendingRegion,
    plan: Plan,
    by: Requester,
) -> Option<RunId> {
    // A run that is cut short leaves the rest of its plan to the next one.
    let pending = PendingRegion { attempts: pending.attempts + 1, needs_run: true, ..pending };
    store_pending(&mut cx.decide_context(), now, direction, Some(pending)).then_some(())?;
    let purpose = Purpose::Reprotect { by };
    start_plan(
        cx,
        now,
        admitted,
        NewRun { scenario: direction.scenario, incident: None, purpose, plan, kind: RunKind::Graceful },
    )
}

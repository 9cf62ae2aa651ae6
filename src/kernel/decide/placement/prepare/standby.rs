//! Prepares the runs that fence a region which has returned, and make it a standby again.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::decide::context::DecideContext;
use crate::decide::context::Inputs;
use crate::decide::guards::admit::{Admitted, Occasion, Request, admit, admit_beside};
use crate::decide::placement::observe::Assessment;
use crate::decide::placement::observe::evidence::{evidence, writable_target};
use crate::decide::placement::observe::standby::{RESUME_TIMEOUT, has_returned, is_reachable, may_reprotect};
use crate::decide::placement::operation::{Manner, Operation, PreparedRun};
use crate::decide::placement::service_state::{ACTIVE, Database, MoveStage, RegionId, Traffic};
use crate::decide::placement::work::{RequiredWork, StandbyWork};
use crate::decide::policy::plan_duration;
use crate::decide::regions::source::{check_source, check_source_database};
use crate::decide::regions::stored::{Direction, last_run_end, store_pending, wake_at};
use crate::decide::regions::target::time_for_rejoin;
use crate::journal::writer::nothing_depends_on;
use crate::model::execution::action_facts::ActionFacts;
use crate::model::response::service_roles::{PendingReason, PendingRegion};
use crate::model::{
    AbortCause, Arguments, EffectKind, MonoTime, Now, Plan, Purpose, Repeat, Requester, RunId, RunKind,
    ScenarioSettings, Step, StepName, Truth,
};
use crate::plan::edit::{bind_plan, remove_steps};
use crate::plan::router_check::{checks_of, insert_router_checks};
use crate::wording::endings::AbortReason;

/// Maximum number of fences after one return.
const MAX_FENCES: u32 = 10;
/// The wait before the second fence or reprotect. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_secs(5);

/// Returns the work on other regions that has its turn.
///
/// Regions rejoin one at a time, the most useful first. After a move, which probe reports first is chance, so a region that
/// has yet to report keeps its turn.
pub(crate) fn standby_work_in_turn(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    work: &RequiredWork,
) -> Vec<(RegionId, StandbyWork)> {
    let (mut in_turn, mut is_turn_reserved) = (Vec::new(), false);
    for &(region, next) in &work.standby_work {
        let is_rejoin = next == StandbyWork::Rejoin;
        if !(is_rejoin && is_turn_reserved) {
            in_turn.push((region, next));
            is_turn_reserved |= is_rejoin && evidence(inputs, now, assessment.direction(region)).awaits_results;
        }
    }
    in_turn
}

/// Prepares the fence or the reprotect that is due in a region, or the end of the run that is in its way.
pub(crate) fn prepare_standby_work(
    cx: &mut DecideContext<'_>,
    now: Now,
    facts: &ActionFacts,
    assessment: &Assessment<'_>,
    (region, next): (RegionId, StandbyWork),
) -> Option<Operation> {
    let (inputs, direction) = (cx.inputs(), assessment.direction(region));
    let pending = direction.pending(inputs.ledger).cloned().unwrap_or_default();
    // An operator may have started it for any service of a shared database.
    if let Some(run) = overtaken_reprotect(inputs, direction) {
        return Some(give_way(run, &AbortReason::EpochRaised));
    }
    // The other services of a shared database wait until it follows. Their runs are for their compute and their steps.
    let is_left_to_keeper = !direction.is_keeper(inputs)
        && (next == StandbyWork::Fence || !evidence(inputs, now, direction).target_follows);
    if is_left_to_keeper || inputs.ledger.active_run_of(&direction.fence_lane()).is_some() {
        return None;
    }
    let fence_at = fence_due(inputs, now, direction, &pending, next);
    let reprotect_at = reprotect_due(inputs, now, direction, &pending);
    // A fence that the probe cannot see must not keep the reprotect from starting.
    let is_repeated_fence = fence_at.is_some_and(|at| at > MonoTime::ZERO);
    let is_due = |at: Option<MonoTime>| at.is_some_and(|at| at <= now.mono);
    if is_due(fence_at) && !(is_repeated_fence && is_due(reprotect_at)) {
        match direction.active_run(inputs.ledger) {
            // The fence would wait for the reprotect's step on the same server, so the reprotect starts over.
            Some(run) if run.abort.is_none() => {
                Some(give_way(run.id.clone(), &AbortReason::RestartedWritable { region: &direction.pair.to }))
            }
            Some(_) => None,
            None => fence_returned(cx, now, direction, pending).map(Operation::from),
        }
    } else if is_due(reprotect_at) {
        match stuck_reprotect(inputs, now, direction, &pending) {
            Some(run) => Some(give_way(run, &AbortReason::OtherStandbyFirst { region: &direction.pair.to })),
            None => automatic_reprotect(cx, now, facts, direction, pending).map(Operation::from),
        }
    } else {
        wake_at(cx, direction, fence_at.into_iter().chain(reprotect_at).min()?);
        None
    }
}

fn give_way(run: RunId, reason: &AbortReason<'_>) -> Operation {
    Operation::End { run, cause: AbortCause::GaveWay { reason: reason.to_string() }, manner: Manner::WhereItStands }
}

fn automatic_reprotect(
    cx: &mut DecideContext<'_>,
    now: Now,
    facts: &ActionFacts,
    direction: Direction<'_>,
    pending: PendingRegion,
) -> Option<PreparedRun> {
    let mut plan = bind_plan(cx.settings, direction.pair.reprotect.as_ref(), &Arguments::new())?;
    let admitted = admit(cx.inputs(), now, Request::new(Occasion::AutomaticReprotect, direction.scenario)).ok()?;
    if !direction.is_keeper(cx.inputs()) {
        remove_database_steps(&mut plan, facts);
    }
    if plan.steps.is_empty() {
        nothing_depends_on(store_pending(cx, now, direction, Some(PendingRegion { needs_run: false, ..pending })));
        return None;
    }
    prepare_reprotect(cx, now, admitted, direction, pending, plan, Requester::Daemon)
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

fn fence_returned(
    cx: &mut DecideContext<'_>,
    now: Now,
    direction: Direction<'_>,
    pending: PendingRegion,
) -> Option<PreparedRun> {
    // A standby that took writes follows again once it is fenced, but is no true copy.
    let pending = PendingRegion { needs_run: true, fences: pending.fences + 1, ..pending };
    if !store_pending(cx, now, direction, Some(pending)) {
        return None;
    }
    fence_run(cx.inputs(), now, direction, direction, Vec::new())
}

/// Prepares the fence of the active region while the move away from it goes on.
pub(super) fn fence_old_side(
    inputs: Inputs<'_>,
    now: Now,
    facts: &ActionFacts,
    assessment: &Assessment<'_>,
) -> Option<PreparedRun> {
    let (current, ledger) = (assessment.member.current_move()?, inputs.ledger);
    let direction = assessment.direction(current.to);
    let (back, run) = (direction.reversed(inputs.settings, inputs)?, direction.active_move(ledger)?);
    // The run with the common steps looks after the databases that it shares.
    if ledger.lead_of(run).is_some_and(|lead| inputs.decider.units().covers(&lead.service, &run.service)) {
        return None;
    }
    let own_fence = run.steps_with(EffectKind::Fence).filter_map(|step| run.steps[step].changed).max();
    let started = now.mono_of(run.started);
    let last_try = last_run_end(inputs, now, &back.fence_lane()).filter(|at| *at >= started);
    let changed_at = own_fence.map(|at| now.mono_of(at)).max(last_try);
    let is_needed =
        current.has_unfinished_fence || evidence(inputs, now, direction).has_source_reported_after(changed_at);
    // The wait grows with the run, so that a fence that keeps failing does not fill the journal.
    let is_due = last_try.is_none_or(|at| now.mono >= at + (at.since(started) / 2).max(FIRST_BACKOFF));
    if !is_needed || !is_due || ledger.active_run_of(&back.fence_lane()).is_some() {
        return None;
    }
    let may_have_clients = assessment.member[ACTIVE].traffic != Traffic::Elsewhere;
    let needs_proof = may_have_clients && current.stage != MoveStage::Routed;
    let checks = if needs_proof { checks_of(facts, &run.plan) } else { Vec::new() };
    fence_run(inputs, now, direction, back, checks)
}

/// Prepares the fence plan of `direction` in its own lane. `active` is the service's active direction between the same
/// regions.
fn fence_run(
    inputs: Inputs<'_>,
    now: Now,
    active: Direction<'_>,
    direction: Direction<'_>,
    checks: Vec<Step>,
) -> Option<PreparedRun> {
    let admitted = admit_beside(inputs, now, Occasion::Fence, active.scenario)?;
    let mut plan = bind_plan(inputs.settings, direction.pair.fence.as_ref(), &Arguments::new())?;
    insert_router_checks(&mut plan, checks);
    let scenario = ScenarioSettings { service: direction.fence_lane(), ..direction.scenario.clone() };
    let first = &direction.scenario.replication.first()?.standby;
    let purpose =
        Purpose::TwoPrimaries { old: writable_target(inputs, now, direction).unwrap_or_else(|| first.clone()) };
    Some(PreparedRun { admitted, scenario, incident: None, purpose, plan, kind: RunKind::Graceful })
}

/// Counts the attempt, and returns the reprotect. Returns `None` if the journal cannot be written.
pub(crate) fn prepare_reprotect(
    cx: &mut DecideContext<'_>,
    now: Now,
    admitted: Admitted,
    direction: Direction<'_>,
    pending: PendingRegion,
    plan: Plan,
    by: Requester,
) -> Option<PreparedRun> {
    // A run that is cut short leaves the rest of its plan to the next one.
    let pending = PendingRegion { attempts: pending.attempts + 1, needs_run: true, ..pending };
    let (scenario, purpose) = (direction.scenario.clone(), Purpose::Reprotect { by });
    let run = PreparedRun { admitted, scenario, incident: None, purpose, plan, kind: RunKind::Graceful };
    store_pending(cx, now, direction, Some(pending)).then_some(run)
}

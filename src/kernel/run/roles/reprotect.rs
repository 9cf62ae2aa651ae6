//! Fences a region that has returned, and makes it a standby again.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::guards::evaluate::base_guards;
use crate::decide::guards::guard::{GuardContext, GuardName};
use crate::decide::maintenance::blocking_window;
use crate::decide::policy::effective_mode;
use crate::decide::roles::observed::{Database, Observed};
use crate::decide::roles::standby::{has_returned, is_reachable, may_reprotect};
use crate::decide::roles::stored::{Leg, last_run_end, store_pending, wake_at};
use crate::journal::roles::{DAEMON_ACTOR, PendingReason, PendingRegion};
use crate::journal::state::run::StepState;
use crate::journal::writer::nothing_depends_on;
use crate::model::{
    Arguments, Entry, HoldReason, Mode, MonoTime, Now, Plan, PlanName, RegionName, RunId, RunKind, ScenarioSettings,
    Settings, Trigger, Truth,
};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::run::start::{NewRun, start_plan};

/// Maximum number of fences after one return.
const MAX_FENCES: u32 = 10;
/// The wait before the second fence or reprotect. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_secs(5);
/// The time that a standby gets to restart or to resume replication by itself.
const RESUME_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason that a region must not be overwritten with the data of the active region.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnsafeSource {
    #[error("the active region {0} is not known to be healthy")]
    Unhealthy(RegionName),
    #[error("the database in the active region {0} is not known to accept writes")]
    NotWritable(RegionName),
    #[error("traffic goes to {0}")]
    TargetServes(RegionName),
}

/// Starts the fence or the reprotect that the leg's `to` needs now, if any.
pub(crate) fn restore_standby(cx: &mut RunContext<'_>, now: Now, leg: Leg<'_>) {
    let Some(pending) = leg.pending(cx.journal.ledger()).cloned() else { return };
    if cx.journal.ledger().active_run_of(&leg.fence_lane()).is_some() {
        return;
    }
    let fence_at = fence_due(cx.inputs(), now, leg, &pending);
    let reprotect_at = reprotect_due(cx.inputs(), now, leg, &pending);
    // A fence that the probe cannot see must not keep the reprotect from starting.
    let is_repeated_fence = fence_at.is_some_and(|at| at > MonoTime::ZERO);
    let is_due = |at: Option<MonoTime>| at.is_some_and(|at| at <= now.mono);
    if is_due(fence_at) && !(is_repeated_fence && is_due(reprotect_at)) {
        match leg.active_run(cx.journal.ledger()) {
            // The fence would wait for the reprotect's step on the same server, so the reprotect starts over.
            Some(run) if run.aborting.is_none() => {
                let by = format!("the database in {} has restarted and accepts writes", leg.pair.to);
                nothing_depends_on(cx.commit(now, Entry::RunAborting { run: run.id.clone(), by, compensate: false }));
            }
            Some(_) => {}
            None => start_fence(cx, now, leg, pending),
        }
    } else if is_due(reprotect_at) {
        if let Some(run) = stuck_reprotect(cx.inputs(), now, leg, &pending) {
            let by = format!("{} is made a standby first", leg.pair.to);
            nothing_depends_on(cx.commit(now, Entry::RunAborting { run, by, compensate: false }));
        } else if let Some(plan) = bind_plan(cx.settings, leg.pair.reprotect.as_ref(), &Arguments::new()) {
            start_reprotect(cx, now, leg, pending, plan, DAEMON_ACTOR.to_owned());
        }
    } else if let Some(at) = fence_at.into_iter().chain(reprotect_at).min() {
        wake_at(&mut cx.decide_context(), leg, at);
    }
}

pub(crate) fn bind_plan(settings: &Settings, name: Option<&PlanName>, arguments: &Arguments) -> Option<Plan> {
    settings.plan(name?)?.bind(arguments).ok()
}

/// Returns the reasons of the guards that block every run of the service. A missing failover plan is none.
pub(crate) fn base_holds(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> Vec<HoldReason> {
    let guards = base_guards(GuardContext { inputs, now, scenario, incident: None });
    guards.into_iter().filter(|guard| guard.name != GuardName::Plan).filter_map(|guard| guard.hold_reason).collect()
}

/// True if a fence may start now, beside the service's own run.
fn may_fence(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> bool {
    let is_ignored =
        |reason: &HoldReason| matches!(reason, HoldReason::RunActive { .. }) && !inputs.status.serial_runs_only();
    effective_mode(inputs.settings, inputs.ledger, scenario) != Mode::AlertOnly
        && blocking_window(inputs, scenario).is_none()
        && base_holds(inputs, now, scenario).iter().all(is_ignored)
}

fn backoff(count: u32) -> Duration {
    FIRST_BACKOFF.saturating_mul(1 << count.saturating_sub(1).min(6))
}

/// Returns the time at which `to` is fenced: zero if it has not been fenced since it returned, and `None` if it is not
/// to be fenced.
fn fence_due(inputs: Inputs<'_>, now: Now, leg: Leg<'_>, pending: &PendingRegion) -> Option<MonoTime> {
    let observed = Observed::new(inputs, now, leg);
    let is_superseded = match observed.source() {
        Database::Writable | Database::Unspecified => true,
        // Somebody may have moved the service by hand.
        Database::Standby => false,
        Database::Down | Database::Unknown | Database::Fenced => {
            pending.reason == PendingReason::WasActive
                && observed.sources().all(|source| source.attempted_at().is_some())
        }
    };
    let failed_at = observed.targets().filter_map(|detector| detector.last_bad).max();
    // A run along this leg either promotes the region or fences it itself. A restart may have lifted that fence.
    let is_handled = leg
        .active_run(inputs.ledger)
        .is_some_and(|run| !run.is_reprotect() || failed_at <= Some(now.mono_of(run.started)));
    // A former primary that can be reached before it has started is fenced then, unless its reprotect does that.
    let is_about_to_start = observed.target() == Database::Down
        && pending.reason == PendingReason::WasActive
        && pending.fences + pending.attempts == 0
        && leg.pair.reprotect_when.is_some()
        && has_returned(inputs, now, leg)
        && !may_reprotect(inputs, leg, pending);
    let may_write = observed.target() == Database::Writable || is_about_to_start;
    let is_needed = may_write && is_superseded && !observed.has_traffic_moved();
    if !is_needed || is_handled || leg.pair.fence.is_none() || pending.fences >= MAX_FENCES {
        return None;
    }
    let moved_at = inputs.ledger.roles.get(leg.service()).and_then(|roles| roles.moved_at).map(|at| now.mono_of(at));
    let fenced_at = last_run_end(inputs, now, &leg.fence_lane()).filter(|at| Some(*at) >= failed_at.max(moved_at));
    let due = fenced_at.filter(|_| pending.fences > 0).map_or(MonoTime::ZERO, |at| at + backoff(pending.fences));
    may_fence(inputs, now, leg.scenario).then_some(due)
}

/// Returns the time at which the reprotect starts by itself, or `None` if it does not.
fn reprotect_due(inputs: Inputs<'_>, now: Now, leg: Leg<'_>, pending: &PendingRegion) -> Option<MonoTime> {
    let observed = Observed::new(inputs, now, leg);
    let is_ignored = |reason: &HoldReason| {
        matches!(reason, HoldReason::RunActive { .. }) && stuck_reprotect(inputs, now, leg, pending).is_some()
    };
    if !may_reprotect(inputs, leg, pending)
        || !is_reachable(inputs, now, leg, pending)
        || observed.awaits_results()
        || blocking_window(inputs, leg.scenario).is_some()
        || check_source(inputs, now, leg).is_err()
        || observed.is_source_emptied()
        || !base_holds(inputs, now, leg.scenario).iter().all(is_ignored)
    {
        return None;
    }
    let last_run = last_run_end(inputs, now, leg.service()).unwrap_or_default();
    let retry_at = if pending.attempts == 0 { MonoTime::ZERO } else { last_run + backoff(pending.attempts) };
    let may_resume = !pending.needs_run && !matches!(observed.target(), Database::Writable | Database::Fenced);
    let returned_at = observed.targets().map(|detector| detector.since()).fold(last_run, Ord::max);
    Some(if may_resume { retry_at.max(returned_at + RESUME_TIMEOUT) } else { retry_at })
}

/// Returns another region's reprotect if it is parked or its database is down, and so must give way to the first
/// reprotect of this leg's `to`, which only has to follow the new active region.
fn stuck_reprotect(inputs: Inputs<'_>, now: Now, leg: Leg<'_>, pending: &PendingRegion) -> Option<RunId> {
    let run = inputs.ledger.active_run_of(leg.service()).filter(|run| run.is_reprotect() && run.aborting.is_none())?;
    let other = Leg::at(inputs.settings, inputs.decider.scenario_index(&run.scenario)?)?;
    let is_stuck = run.steps.iter().any(|step| matches!(step.state, StepState::Parked { .. }))
        || Observed::new(inputs, now, other).target() == Database::Down;
    let is_waiting = other.index != leg.index && pending.reason == PendingReason::Orphaned && pending.attempts == 0;
    (is_stuck && is_waiting).then(|| run.id.clone())
}

/// Checks that the active region can be the source of a standby.
pub(crate) fn check_source(inputs: Inputs<'_>, now: Now, leg: Leg<'_>) -> Result<(), UnsafeSource> {
    if inputs.monitor.outage(&leg.scenario.when, now.mono).truth != Truth::False {
        return Err(UnsafeSource::Unhealthy(leg.pair.from.clone()));
    }
    check_source_database(inputs, now, leg)
}

/// Like [`check_source`], whatever the health of the application.
pub(crate) fn check_source_database(inputs: Inputs<'_>, now: Now, leg: Leg<'_>) -> Result<(), UnsafeSource> {
    let observed = Observed::new(inputs, now, leg);
    if !observed.source().can_serve() {
        Err(UnsafeSource::NotWritable(leg.pair.from.clone()))
    } else if observed.has_traffic(&leg.pair.to) == Some(true) {
        Err(UnsafeSource::TargetServes(leg.pair.to.clone()))
    } else {
        Ok(())
    }
}

fn start_fence(cx: &mut RunContext<'_>, now: Now, leg: Leg<'_>, pending: PendingRegion) {
    let pending = PendingRegion { fences: pending.fences + 1, ..pending };
    if store_pending(&mut cx.decide_context(), now, leg, Some(pending)) {
        run_fence(cx, now, leg);
    }
}

/// Fences `from` if it accepts writes while the run along this leg has promoted `to` but not yet recovered.
pub(crate) fn fence_left_region(cx: &mut RunContext<'_>, now: Now, leg: Leg<'_>) {
    let run = leg.active_run(cx.journal.ledger());
    let has_promoted = run.is_some_and(|run| run.aborting.is_none() && run.may_have_promoted());
    let back = leg.reversed(cx.settings, cx.inputs());
    let is_free = |back: &Leg<'_>| cx.journal.ledger().active_run_of(&back.fence_lane()).is_none();
    if let Some(back) = back.filter(|back| has_promoted && is_free(back) && may_fence(cx.inputs(), now, leg.scenario)) {
        cx.notifier.scenario_mut(leg.index).is_fence_started = true;
        run_fence(cx, now, back);
    }
}

/// Starts the leg's fence plan in its own lane.
fn run_fence(cx: &mut RunContext<'_>, now: Now, leg: Leg<'_>) {
    let plan = bind_plan(cx.settings, leg.pair.fence.as_ref(), &Arguments::new());
    let (Some(plan), Some(pair)) = (plan, leg.scenario.replication.first()) else { return };
    let scenario = &ScenarioSettings { service: leg.fence_lane(), ..leg.scenario.clone() };
    let trigger = Trigger::TwoPrimaries { old: pair.standby.clone() };
    start_plan(cx, now, NewRun { scenario, incident: None, trigger, plan, kind: RunKind::Graceful });
}

/// Counts the attempt and starts the reprotect plan.
pub(crate) fn start_reprotect(
    cx: &mut RunContext<'_>,
    now: Now,
    leg: Leg<'_>,
    pending: PendingRegion,
    plan: Plan,
    by: String,
) -> Option<RunId> {
    // A run that is cut short leaves the rest of its plan to the next one.
    let pending = PendingRegion { attempts: pending.attempts + 1, needs_run: true, ..pending };
    store_pending(&mut cx.decide_context(), now, leg, Some(pending)).then_some(())?;
    let trigger = Trigger::Reprotect { by };
    start_plan(cx, now, NewRun { scenario: leg.scenario, incident: None, trigger, plan, kind: RunKind::Graceful })
}

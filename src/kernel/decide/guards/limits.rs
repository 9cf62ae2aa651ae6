//! Rate and concurrency limits (S10): each service's cool-down, the failover limit, and the limit on concurrent
//! failovers.
//!
//! The failover limit stops a daemon that fails over repeatedly. A lost region takes down many services but is one
//! event, so services that failed together count once. A service that fails over a second time starts a new event.
//!
//! Only moves away from an outage count. A plan that repairs in place is limited by its own runs.
//!
//! The cool-down, the failover limit and flap damping are *restraints*: they hold only automatic moves, and an approval
//! passes them.

use std::cmp::Reverse;
use std::time::Duration;

use crate::decide::approval::authorization::current_authorization;
use crate::decide::context::Inputs;
use crate::decide::guards::guard::{Guard, GuardContext};
use crate::journal::state::ledger::Ledger;
use crate::model::indexes::ScenarioIndex;
use crate::model::response::guard_name::GuardName;
use crate::model::{Hold, MonoTime, Now, Plan, ScenarioSettings, ServiceName, Settings, WallTime};
use crate::plan::moves::moves;

/// Returns the guards that clear with time or when another run finishes.
pub(crate) fn limit_guards(cx: GuardContext<'_>) -> [Guard; 3] {
    let GuardContext { inputs, now, scenario, incident } = cx;
    let plan = scenario.plan.as_ref().and_then(|plan| inputs.settings.plan(plan));
    let since_failover = inputs.times.since_failover(&scenario.service, now.mono);
    let finishes_move =
        since_failover.is_some() && plan.is_some_and(|plan| would_finish_move(inputs.ledger, scenario, plan));
    let (mut cool_down_end, mut limit_end) = (None, None);
    if !finishes_move {
        cool_down_end = since_failover.map(|age| end_of_cool_down(inputs.settings, now.mono, age));
        limit_end = failover_limit_end(
            inputs,
            now,
            &scenario.service,
            incident.map_or(now.wall, |incident| incident.outage_start),
        );
    }
    if let Some(plan) = plan.filter(|plan| moves(plan).next().is_none()) {
        let (repair_cool_down_end, repair_limit_end) = repair_limits(inputs, now.mono, scenario, plan);
        (cool_down_end, limit_end) = (cool_down_end.max(repair_cool_down_end), limit_end.max(repair_limit_end));
    }
    let wall = |at: Option<MonoTime>| at.map_or(now.wall, |at| now.wall_of(at));
    [
        Guard::timed(GuardName::CoolDown, now.mono, cool_down_end, || Hold::CoolDown { until: wall(cool_down_end) }),
        Guard::timed(GuardName::FailoverLimit, now.mono, limit_end, || Hold::FailoverLimit { until: wall(limit_end) }),
        Guard::new(GuardName::FailoversAtOnce, concurrency_hold(inputs.settings, inputs.ledger)),
    ]
}

pub(crate) fn flapping_guard(cx: GuardContext<'_>, index: ScenarioIndex) -> Guard {
    let is_outage = cx.inputs.decider.state(index).downtime.is_confirmed();
    let hold = if is_outage { None } else { cx.inputs.monitor.flap_hold(cx.now, cx.scenario) };
    let (hold_reason, until) = hold.unzip();
    Guard { name: GuardName::Flapping, hold_reason, until }
}

/// Lets a restraint pass if the incident is approved.
pub(crate) fn unless_approved(cx: GuardContext<'_>, guard: Guard) -> Guard {
    let is_restraint = guard.hold_reason.as_ref().and_then(Hold::restraint_end).is_some();
    let is_approved = |incident| current_authorization(cx.inputs, cx.now, cx.scenario, incident).is_some();
    if is_restraint && cx.incident.is_some_and(is_approved) { Guard::new(guard.name, None) } else { guard }
}

/// Returns the restraint that keeps the scenario's open incident from a run without an approval.
pub(crate) fn restraint(inputs: Inputs<'_>, now: Now, index: ScenarioIndex) -> Option<Hold> {
    let scenario = &inputs.settings.scenarios[index];
    let cx = GuardContext { inputs, now, scenario, incident: Some(inputs.ledger.open_incident(&scenario.name)?) };
    let guards = limit_guards(cx).into_iter().chain([flapping_guard(cx, index)]);
    guards.filter_map(|guard| guard.hold_reason).find(|reason| reason.restraint_end().is_some())
}

fn end_of_cool_down(settings: &Settings, now: MonoTime, since_end: Duration) -> MonoTime {
    now + settings.cool_down.get().saturating_sub(since_end)
}

fn would_finish_move(ledger: &Ledger, scenario: &ScenarioSettings, plan: &Plan) -> bool {
    let probes: Vec<_> = scenario.when.subjects().into_iter().map(|subject| &subject.probe).collect();
    ledger.finishes_move(&scenario.service, &scenario.name, plan, &probes)
}

/// Returns the times at which the cool-down and the limit allow an in-place plan to run again, based on the
/// scenario's own runs.
fn repair_limits(
    inputs: Inputs<'_>,
    now: MonoTime,
    scenario: &ScenarioSettings,
    plan: &Plan,
) -> (Option<MonoTime>, Option<MonoTime>) {
    let (limit, window) = (inputs.settings.failover_limit as usize, inputs.settings.failover_window.get());
    let outcomes = inputs.ledger.index.outcomes.for_plan(&plan.name).rev();
    let scenario_outcomes = outcomes.filter(|(_, outcome)| outcome.counts && outcome.scenario == scenario.name);
    let runs = scenario_outcomes.map(|(run, _)| &inputs.ledger.runs[run]).filter(|run| run.incident.is_some());
    let newest: Vec<_> =
        runs.filter_map(|run| Some((run, inputs.times.since_start(&run.id, now)?))).take(limit.max(1)).collect();
    let cool_down_end = newest.first().and_then(|(run, age)| {
        let took = run.ended?.1.since(run.started);
        Some(end_of_cool_down(inputs.settings, now, age.saturating_sub(took)))
    });
    (cool_down_end, newest.get(limit.saturating_sub(1)).map(|(_, age)| now + window.saturating_sub(*age)))
}

/// Returns the time at which the limit allows another failover, or `None` if it does now.
fn failover_limit_end(inputs: Inputs<'_>, now: Now, service: &ServiceName, outage_start: WallTime) -> Option<MonoTime> {
    let (limit, window) = (inputs.settings.failover_limit as usize, inputs.settings.failover_window.get());
    inputs.times.with_failovers(window, now.mono, inputs.ledger, |groups, age| {
        if limit > 0 && groups.iter().any(|group| group.accepts(service, outage_start)) {
            return None;
        }
        let mut ages: Vec<Duration> = groups.iter().map(age).collect();
        ages.sort_unstable_by_key(|age| Reverse(*age));
        // Find the group whose expiry frees a slot. A limit of zero never frees one.
        let next_expiring = ages.len().checked_sub(limit).map(|at| ages.get(at).copied().unwrap_or_default());
        next_expiring.map(|age| now.mono + window.saturating_sub(age))
    })
}

/// Returns a hold reason if the maximum number of concurrent failovers is reached.
pub(crate) fn concurrency_hold(settings: &Settings, ledger: &Ledger) -> Option<Hold> {
    let max_concurrent = settings.failovers_at_once?;
    // A reprotect may take hours, and must not keep other services from failing over.
    (ledger.moving_services() >= max_concurrent as usize).then_some(Hold::TooManyAtOnce { most: max_concurrent })
}

//! Starts switchovers, alone or in the order of the services' dependencies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::guards::guard::{GuardContext, GuardName};
use crate::decide::guards::limits::concurrency_hold;
use crate::decide::guards::target::{StandbyApplication, target_guards_with};
use crate::decide::maintenance::blocking_window;
use crate::decide::policy::effective_mode;
use crate::decide::roles::fault::is_application_failure;
use crate::decide::roles::observed::Observed;
use crate::decide::roles::standby::{describe_standby, standby_state};
use crate::decide::roles::stored::{Leg, store_roles, wake_at};
use crate::journal::roles::{ServiceRoles, SwitchoverRequest};
use crate::model::{
    Arguments, EffectKind, HoldReason, Importance, Mode, Now, Plan, RegionName, RunId, RunKind, ScenarioName,
    ServiceName, Settings, Trigger,
};
use crate::plan::moves::effect;
use crate::report::view::StandbyState;
use crate::run::context::RunContext;
use crate::run::roles::reprotect::{UnsafeSource, base_holds, bind_plan, check_source, check_source_database};
use crate::run::start::{NewRun, start_plan};

/// The actor that is recorded for a scheduled switchover.
pub(crate) const SCHEDULE_ACTOR: &str = "schedule";

/// A request that has not started within this time is cancelled, because nobody expects it any more.
const REQUEST_TTL: Duration = Duration::from_secs(2 * 3600);

/// The reason that a switchover does not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("scenario {0} has no `switchover` plan")]
    NoPlan(ScenarioName),
    #[error("the mode is alert-only; run `failoverd mode approve` first, or change the mode in the configuration")]
    AlertOnly,
    #[error("{0}")]
    Guard(HoldReason),
    #[error("{0}")]
    Source(#[from] UnsafeSource),
    #[error("{0}")]
    Roles(String),
    #[error("it waits for {0}, which did not move to {1}")]
    Dependency(ServiceName, RegionName),
    #[error("its traffic probe gets no response, so traffic may not be able to follow the database")]
    RoutingUnavailable,
    #[error("a maintenance window is open")]
    Maintenance,
    #[error("it did not get its turn within two hours")]
    Expired,
}

/// Returns the plan if the service can be switched over along this leg now.
pub(crate) fn check_switchover(inputs: Inputs<'_>, now: Now, leg: Leg<'_>) -> Result<Plan, Obstacle> {
    let scenario = leg.scenario;
    let plan = bind_plan(inputs.settings, leg.pair.switchover.as_ref(), &Arguments::new());
    let plan = plan.ok_or_else(|| Obstacle::NoPlan(scenario.name.clone()))?;
    if effective_mode(inputs.settings, inputs.ledger, scenario) == Mode::AlertOnly {
        return Err(Obstacle::AlertOnly);
    }
    if let Some(reason) = base_holds(inputs, now, scenario).into_iter().next() {
        return Err(Obstacle::Guard(reason));
    }
    if let Some(conflict) = inputs.ledger.roles.get(leg.service()).and_then(|roles| roles.conflict.clone()) {
        return Err(Obstacle::Roles(conflict));
    }
    match inputs.ledger.open_incident(&scenario.name) {
        Some(incident) if is_application_failure(inputs, now, leg, incident) => {
            check_source_database(inputs, now, leg)?
        }
        _ => check_source(inputs, now, leg)?,
    }
    if Observed::new(inputs, now, leg).is_routing_unavailable() {
        return Err(Obstacle::RoutingUnavailable);
    }
    let state = standby_state(inputs, now, leg);
    if state != StandbyState::Ready {
        return Err(Obstacle::Roles(describe_standby(leg, state)));
    }
    // A standby that grows first may be healthy by the time of the fence.
    let grows = plan.steps.iter().any(|step| effect(step) == Some(EffectKind::Scale));
    let application = if grows { StandbyApplication::Waived } else { StandbyApplication::Required };
    let guards = target_guards_with(GuardContext { inputs, now, scenario, incident: None }, true, application);
    // The run waits until the standby has caught up, so its lag does not count here.
    let reason =
        guards.into_iter().filter(|guard| guard.name != GuardName::DataLoss).find_map(|guard| guard.hold_reason);
    reason.map_or(Ok(plan), |reason| Err(Obstacle::Guard(reason)))
}

pub(crate) fn start_switchover(
    cx: &mut RunContext<'_>,
    now: Now,
    leg: Leg<'_>,
    plan: Plan,
    by: String,
) -> Option<RunId> {
    let trigger = Trigger::Switchover { by };
    start_plan(cx, now, NewRun { scenario: leg.scenario, incident: None, trigger, plan, kind: RunKind::Graceful })
}

/// Records a request for each leg. Each starts once the services that it depends on have moved.
#[must_use]
pub(crate) fn request_switchovers(cx: &mut RunContext<'_>, now: Now, legs: &[Leg<'_>], by: &str) -> bool {
    let targets: BTreeMap<&ServiceName, &RegionName> = legs.iter().map(|leg| (leg.service(), &leg.pair.to)).collect();
    legs.iter().all(|leg| {
        let after = nearest_dependencies(cx.settings, leg.service(), &targets);
        let request = SwitchoverRequest { to: leg.pair.to.clone(), by: by.to_owned(), at: now.wall, after };
        let roles = ServiceRoles { request: Some(request), ..leg.roles(cx.journal.ledger()) };
        store_roles(&mut cx.decide_context(), now, leg.service(), roles)
    })
}

/// Returns the services of `targets` that a service depends on, directly or through services that do not move.
fn nearest_dependencies(
    settings: &Settings,
    service: &ServiceName,
    targets: &BTreeMap<&ServiceName, &RegionName>,
) -> Vec<(ServiceName, RegionName)> {
    let (mut found, mut seen, mut open) = (Vec::new(), BTreeSet::from([service]), vec![service]);
    while let Some(next) = open.pop() {
        let dependencies = settings.service(next).into_iter().flat_map(|service| &service.after);
        for dependency in dependencies.filter(|dependency| seen.insert(*dependency)) {
            match targets.get(dependency) {
                Some(region) => found.push((dependency.clone(), (*region).clone())),
                None => open.push(dependency),
            }
        }
    }
    found
}

/// Starts or cancels the service's requested switchover once it is its turn. `legs` are its active legs.
pub(crate) fn start_requested(cx: &mut RunContext<'_>, now: Now, legs: &[Leg<'_>]) {
    let Some(&first) = legs.first() else { return };
    let roles = cx.journal.ledger().roles.get(first.service());
    let Some(request) = roles.and_then(|roles| roles.request.clone()) else { return };
    let leg = legs.iter().copied().find(|leg| leg.pair.to == request.to);
    let turn = has_turn(cx.inputs(), now, &request);
    if matches!(turn, Ok(false)) {
        let remaining = REQUEST_TTL.saturating_sub(now.wall.since(request.at));
        return wake_at(&mut cx.decide_context(), first, now.mono + remaining);
    }
    let roles = ServiceRoles { request: None, ..first.roles(cx.journal.ledger()) };
    let is_stored = store_roles(&mut cx.decide_context(), now, first.service(), roles);
    let Some(leg) = leg.filter(|_| is_stored) else { return };
    let turn = if request.by == SCHEDULE_ACTOR { check_scheduled(cx.inputs(), now, leg).and(turn) } else { turn };
    match turn.and_then(|_| check_switchover(cx.inputs(), now, leg)) {
        Ok(plan) => drop(start_switchover(cx, now, leg, plan, request.by)),
        Err(obstacle) => {
            let importance = if request.by == SCHEDULE_ACTOR { Importance::Info } else { Importance::Page };
            let subject = format!("the switchover of {} to {} is cancelled: {obstacle}", leg.service(), request.to);
            leg.notify(cx, now, importance, subject);
        }
    }
}

/// A schedule moves neither a service under maintenance, nor one whose outage is for its mode and approvers to decide.
fn check_scheduled(inputs: Inputs<'_>, now: Now, leg: Leg<'_>) -> Result<(), Obstacle> {
    if blocking_window(inputs, leg.scenario).is_some() {
        return Err(Obstacle::Maintenance);
    }
    if inputs.ledger.open_incident(&leg.scenario.name).is_some() {
        check_source(inputs, now, leg)?;
    }
    Ok(())
}

/// Returns whether the request may start now, or the reason that it never will.
fn has_turn(inputs: Inputs<'_>, now: Now, request: &SwitchoverRequest) -> Result<bool, Obstacle> {
    if now.wall.since(request.at) >= REQUEST_TTL {
        return Err(Obstacle::Expired);
    }
    let mut is_free = concurrency_hold(inputs.settings, inputs.ledger).is_none();
    for (service, region) in &request.after {
        let roles = inputs.ledger.roles.get(service);
        if roles.is_some_and(|roles| roles.active == *region) {
            continue;
        }
        let is_moving = inputs.ledger.active_run_of(service).is_some_and(|run| run.is_switchover());
        if !is_moving && roles.is_none_or(|roles| roles.request.is_none()) {
            return Err(Obstacle::Dependency(service.clone(), region.clone()));
        }
        is_free = false;
    }
    Ok(is_free)
}

/// Cancels all switchovers that wait for their turn, and returns their number.
pub(crate) fn cancel_requests(cx: &mut RunContext<'_>, now: Now) -> usize {
    let waiting = cx.journal.ledger().roles.iter().filter(|(_, roles)| roles.request.is_some());
    let cleared: Vec<(ServiceName, ServiceRoles)> =
        waiting.map(|(service, roles)| (service.clone(), ServiceRoles { request: None, ..roles.clone() })).collect();
    let stored =
        cleared.into_iter().map(|(service, roles)| store_roles(&mut cx.decide_context(), now, &service, roles));
    stored.filter(|is_stored| *is_stored).count()
}

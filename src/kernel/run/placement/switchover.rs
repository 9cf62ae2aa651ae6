//! Starts switchovers, alone or in the order of the services' dependencies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::guards::admit::Occasion;
use crate::decide::guards::limits::concurrency_hold;
use crate::decide::guards::switchover::{Switchover, check_switchover};
use crate::decide::regions::stored::{Direction, store_roles, wake_at};
use crate::event::OperatorCommand;
use crate::model::response::service_roles::SwitchoverRequest;
use crate::model::{
    Importance, Now, Purpose, RegionName, Requester, RunId, RunKind, ServiceName, ServiceRoles, Settings,
};
use crate::run::context::RunContext;
use crate::run::move_check::{MoveCheck, check_move};
use crate::run::start::{NewRun, start_plan};
use crate::wording::ServiceFact;
use crate::wording::placement::SwitchoverObstacle;

/// A request that has not started within this time is cancelled, because nobody expects it any more.
const REQUEST_TTL: Duration = Duration::from_secs(2 * 3600);

pub(crate) fn start_switchover(
    cx: &mut RunContext<'_>,
    now: Now,
    switchover: Switchover<'_>,
    by: Requester,
) -> Option<RunId> {
    let Switchover { direction, plan, admitted } = switchover;
    let purpose = Purpose::Switchover { by };
    start_plan(
        cx,
        now,
        admitted,
        NewRun { scenario: direction.scenario, incident: None, purpose, plan, kind: RunKind::Graceful },
    )
}

/// Records a request for each direction. Each starts once the services that it depends on have moved.
#[must_use]
pub(crate) fn request_switchovers(
    cx: &mut RunContext<'_>,
    now: Now,
    directions: &[Direction<'_>],
    by: &Requester,
) -> bool {
    let targets: BTreeMap<&ServiceName, &RegionName> =
        directions.iter().map(|direction| (direction.service(), &direction.pair.to)).collect();
    directions.iter().all(|direction| {
        let after = nearest_dependencies(cx.settings, direction.service(), &targets);
        let request = SwitchoverRequest { to: direction.pair.to.clone(), by: by.clone(), at: now.wall, after };
        let roles = ServiceRoles { request: Some(request), ..direction.roles(cx.journal.ledger()) };
        store_roles(&mut cx.decide_context(), now, direction.service(), roles)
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

/// Starts or cancels the service's requested switchover once it is its turn. `directions` are its active directions.
pub(crate) fn start_requested(cx: &mut RunContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let Some(&first) = directions.first() else { return };
    let roles = cx.journal.ledger().roles.get(first.service());
    let Some(request) = roles.and_then(|roles| roles.request.clone()) else { return };
    let direction = directions.iter().copied().find(|direction| direction.pair.to == request.to);
    let turn = has_turn(cx.inputs(), now, &request);
    if matches!(turn, Ok(false)) {
        let remaining = REQUEST_TTL.saturating_sub(now.wall.since(request.at));
        return wake_at(&mut cx.decide_context(), first, now.mono + remaining);
    }
    let is_scheduled = request.by == Requester::Schedule;
    let occasion = if is_scheduled { Occasion::ScheduledSwitchover } else { Occasion::Switchover };
    let mut checked =
        direction.map(|direction| turn.and_then(|_| check_switchover(cx.inputs(), now, direction, occasion)));
    if let Some(Ok(_)) = checked {
        let (service, to) = (Some(first.service().clone()), Some(request.to.clone()));
        let command = OperatorCommand::Switchover { service, region: None, to, except: Vec::new() };
        match check_move(cx, now, first.service(), request.at, &command) {
            MoveCheck::Running => return,
            MoveCheck::Passed => {}
            MoveCheck::Failed { obstacles } => checked = Some(Err(SwitchoverObstacle::WouldFail(obstacles))),
        }
    }
    let roles = ServiceRoles { request: None, ..first.roles(cx.journal.ledger()) };
    let is_stored = store_roles(&mut cx.decide_context(), now, first.service(), roles);
    let Some((direction, checked)) = direction.zip(checked).filter(|_| is_stored) else { return };
    match checked {
        Ok(switchover) => drop(start_switchover(cx, now, switchover, request.by)),
        Err(obstacle) => {
            let importance = if is_scheduled { Importance::Info } else { Importance::Page };
            let fact = ServiceFact::SwitchoverCancelled { to: &request.to, reason: &obstacle.to_string() };
            let subject = fact.of(direction.service().as_str());
            direction.notify(cx, now, importance, subject);
        }
    }
}

/// Returns whether the request may start now, or the reason that it never will.
fn has_turn(inputs: Inputs<'_>, now: Now, request: &SwitchoverRequest) -> Result<bool, SwitchoverObstacle<'static>> {
    if now.wall.since(request.at) >= REQUEST_TTL {
        return Err(SwitchoverObstacle::Expired);
    }
    let mut is_free = concurrency_hold(inputs.settings, inputs.ledger).is_none();
    for (service, region) in &request.after {
        let roles = inputs.ledger.roles.get(service);
        if roles.is_some_and(|roles| roles.active == *region) {
            continue;
        }
        let is_moving = inputs.ledger.active_run_of(service).is_some_and(|run| !run.is_reprotect());
        if !is_moving
            && roles.is_none_or(|roles| {
                roles.request.is_none() && roles.shared_move.as_ref().is_none_or(|shared| shared.run.is_some())
            })
        {
            return Err(SwitchoverObstacle::Dependency(service.clone(), region.clone()));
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

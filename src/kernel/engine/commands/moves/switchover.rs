//! The command that moves a service, or all services of a region, without losing a write.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::Occasion;
use crate::decide::guards::switchover::{Switchover, check_switchover};
use crate::decide::regions::stored::{Direction, active_directions};
use crate::decide::regions::target::best_direction;
use crate::engine::commands::access::two_person_rule::{ChangeRequest, collect_approval, plan_change};
use crate::engine::commands::moves::lookup::{require_direction_to, require_directions};
use crate::engine::commands::selection::require_whole_unit;
use crate::event::permissions::Authorized;
use crate::event::{Answer, OperatorCommand, Refusal};
use crate::model::{Now, RegionName, Requester, ServiceName, Settings};
use crate::run::context::RunContext;
use crate::run::placement::switchover::{request_switchovers, start_switchover};
use crate::wording::commands::{Change, DaemonRefusal, MoveAnswer, MoveRefusal};

/// Handles `failoverd switchover`.
pub(crate) fn switch_over(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    command: &OperatorCommand,
) -> Result<Answer, Refusal> {
    match command {
        OperatorCommand::Switchover { service: Some(service), region: None, to, .. } => {
            let directions = require_directions(cx.settings, cx.inputs(), service)?;
            if let Some(to) = to.as_ref().filter(|to| directions.iter().any(|direction| direction.pair.from == **to)) {
                return Ok(Answer::new(MoveAnswer::AlreadyThere { service, to }));
            }
            let switchover = choose_switchover(cx.inputs(), now, &directions, to.as_ref())?;
            let direction = switchover.direction;
            let change = plan_change(cx.decider, cx.runs, direction.scenario, &switchover.plan);
            let by = match collect_approval(cx, now, by, &change, command)? {
                Ok(approvers) => approvers.into_names(),
                Err(pending) => return Ok(pending),
            };
            let run = start_switchover(cx, now, switchover, Requester::Operator { by }).ok_or_else(not_recorded)?;
            let others = direction.moving_along(cx.settings, cx.inputs());
            let others: Vec<&str> = others.iter().map(|other| other.service().as_str()).collect();
            let (from, to) = (&direction.pair.from, &direction.pair.to);
            Ok(Answer::for_run(MoveAnswer::SwitchingOver { run: &run, service, from, to, others: &others }, &run))
        }
        OperatorCommand::Switchover { service: None, region: Some(region), to, except } => {
            let moves = choose_for_region(cx.settings, cx.inputs(), now, region, to.as_ref(), except)?;
            let required = |Switchover { direction, plan, .. }: &Switchover<'_>| {
                plan_change(cx.decider, cx.runs, direction.scenario, plan).required_approvers
            };
            let change = ChangeRequest {
                required_approvers: moves.iter().map(required).max().unwrap_or(1),
                what: Change::SwitchOverRegion { region },
                plan: None,
            };
            let by = match collect_approval(cx, now, by, &change, command)? {
                Ok(approvers) => approvers.into_names(),
                Err(pending) => return Ok(pending),
            };
            let directions: Vec<Direction<'_>> = moves.into_iter().map(|switchover| switchover.direction).collect();
            request_switchovers(cx, now, &directions, &Requester::Operator { by })
                .then_some(())
                .ok_or_else(not_recorded)?;
            let moves: Vec<_> = directions.iter().map(|direction| (direction.service(), &direction.pair.to)).collect();
            Ok(Answer::new(MoveAnswer::LeavingRegion { region, moves: &moves }))
        }
        _ => Err(Refusal::new(MoveRefusal::ServiceOrRegionNeeded)),
    }
}

fn not_recorded() -> Refusal {
    Refusal::new(DaemonRefusal::JournalNotWritable)
}

/// Returns the direction to `to`, or else to the best region that is ready.
fn choose_direction<'a>(
    inputs: Inputs<'_>,
    now: Now,
    directions: &[Direction<'a>],
    to: Option<&RegionName>,
) -> Result<Direction<'a>, Refusal> {
    if let Some(to) = to {
        return require_direction_to(directions, to);
    }
    let ready: Vec<Direction<'a>> = directions
        .iter()
        .copied()
        .filter(|direction| check_switchover(inputs, now, *direction, Occasion::Switchover).is_ok())
        .collect();
    let best = best_direction(inputs, now, if ready.is_empty() { directions } else { &ready });
    best.ok_or_else(|| Refusal::new(MoveRefusal::NoStandbyRegion))
}

/// Returns the chosen direction and its plan, if the service can move along it.
pub(crate) fn choose_switchover<'a>(
    inputs: Inputs<'_>,
    now: Now,
    directions: &[Direction<'a>],
    to: Option<&RegionName>,
) -> Result<Switchover<'a>, Refusal> {
    let direction = choose_direction(inputs, now, directions, to)?;
    check_switchover(inputs, now, direction, Occasion::Switchover).map_err(|obstacle| {
        Refusal::new(MoveRefusal::CannotSwitchOver {
            service: direction.service(),
            to: &direction.pair.to,
            obstacle: &obstacle,
        })
    })
}

/// Returns the moves of the services that run in a region. If one of them cannot move, none does.
fn choose_for_region<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    now: Now,
    region: &RegionName,
    to: Option<&RegionName>,
    except: &[ServiceName],
) -> Result<Vec<Switchover<'a>>, Refusal> {
    for service in except {
        require_directions(settings, inputs, service)?;
    }
    let (mut moves, mut obstacles) = (Vec::new(), Vec::new());
    for service in settings.services.iter().filter(|service| !except.contains(&service.name)) {
        let directions = active_directions(settings, inputs, &service.name);
        if directions.iter().any(|direction| direction.pair.from == *region) {
            if let Err(refusal) = require_whole_unit(inputs, &service.name, except) {
                obstacles.push(refusal.message);
            }
            match choose_switchover(inputs, now, &directions, to) {
                Ok(chosen) => moves.push(chosen),
                Err(refusal) => obstacles.push(refusal.message),
            }
        }
    }
    if !obstacles.is_empty() {
        return Err(Refusal::new(MoveRefusal::RegionCannotBeLeft { refusals: &obstacles }));
    }
    if moves.is_empty() {
        return Err(Refusal::new(MoveRefusal::NoServiceInRegion { region }));
    }
    Ok(moves)
}

//! The command that moves a service, or all services of a region, without losing a write.

use crate::decide::context::Inputs;
use crate::decide::guards::admit::Occasion;
use crate::decide::roles::stored::{Leg, active_legs};
use crate::decide::roles::target::best_leg;
use crate::engine::commands::access::two_person_rule::{ChangeRequest, collect_approval, plan_change};
use crate::engine::commands::roles::lookup::{require_leg_to, require_legs};
use crate::event::permissions::Authorized;
use crate::event::{Answer, Command, Refusal, RefusalCode, refuse};
use crate::model::{Now, RegionName, Requester, ServiceName, Settings};
use crate::run::context::RunContext;
use crate::run::roles::switchover::{Switchover, check_switchover, request_switchovers, start_switchover};

/// Maximum number of services that a reply names.
const MAX_LISTED_SERVICES: usize = 10;

/// Handles `failoverd switchover`.
pub(crate) fn switch_over(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    command: &Command,
) -> Result<Answer, Refusal> {
    match command {
        Command::Switchover { service: Some(service), region: None, to, .. } => {
            let legs = require_legs(cx.settings, cx.inputs(), service)?;
            if let Some(to) = to.as_ref().filter(|to| legs.iter().any(|leg| leg.pair.from == **to)) {
                return Ok(Answer::new(format!("{service} already runs in {to}")));
            }
            let switchover = choose_switchover(cx.inputs(), now, &legs, to.as_ref())?;
            let leg = switchover.leg;
            let change = plan_change(cx.decider, cx.runs, leg.scenario, &switchover.plan);
            let by = match collect_approval(cx, now, by, &change, command)? {
                Ok(approvers) => approvers.into_names(),
                Err(pending) => return Ok(pending),
            };
            let run = start_switchover(cx, now, switchover, Requester::Operator { by }).ok_or_else(not_recorded)?;
            let mut text = format!("run {run} started: {service} moves from {} to {}", leg.pair.from, leg.pair.to);
            let others = leg.moving_along(cx.settings, cx.inputs());
            if !others.is_empty() {
                let names: Vec<String> = others.iter().map(|other| other.service().to_string()).collect();
                text.push_str(&format!(", and with its database: {}", abbreviate(&names, ", ")));
            }
            Ok(Answer::for_run(text, run))
        }
        Command::Switchover { service: None, region: Some(region), to, except } => {
            let moves = choose_for_region(cx.settings, cx.inputs(), now, region, to.as_ref(), except)?;
            let required = |Switchover { leg, plan, .. }: &Switchover<'_>| {
                plan_change(cx.decider, cx.runs, leg.scenario, plan).required_approvers
            };
            let change = ChangeRequest {
                required_approvers: moves.iter().map(required).max().unwrap_or(1),
                description: format!("the switchover of {region}"),
                plan: None,
            };
            let by = match collect_approval(cx, now, by, &change, command)? {
                Ok(approvers) => approvers.into_names(),
                Err(pending) => return Ok(pending),
            };
            let legs: Vec<Leg<'_>> = moves.into_iter().map(|switchover| switchover.leg).collect();
            request_switchovers(cx, now, &legs, &Requester::Operator { by }).then_some(()).ok_or_else(not_recorded)?;
            let names: Vec<String> = legs.iter().map(|leg| format!("{} to {}", leg.service(), leg.pair.to)).collect();
            Ok(Answer::new(format!("moving out of {region}, dependencies first: {}", abbreviate(&names, ", "))))
        }
        _ => Err(refuse(RefusalCode::BadParameters, "name either a service or a region")),
    }
}

fn not_recorded() -> Refusal {
    refuse(RefusalCode::State, "the journal cannot be written; see `failoverd status`")
}

/// Returns the leg to `to`, or else to the best region that is ready.
fn choose_leg<'a>(inputs: Inputs<'_>, now: Now, legs: &[Leg<'a>], to: Option<&RegionName>) -> Result<Leg<'a>, Refusal> {
    if let Some(to) = to {
        return require_leg_to(legs, to);
    }
    let ready: Vec<Leg<'a>> =
        legs.iter().copied().filter(|leg| check_switchover(inputs, now, *leg, Occasion::Switchover).is_ok()).collect();
    let best = best_leg(inputs, now, if ready.is_empty() { legs } else { &ready });
    best.ok_or_else(|| refuse(RefusalCode::Internal, "the service has no standby region"))
}

/// Returns the chosen leg and its plan, if the service can move along it.
pub(crate) fn choose_switchover<'a>(
    inputs: Inputs<'_>,
    now: Now,
    legs: &[Leg<'a>],
    to: Option<&RegionName>,
) -> Result<Switchover<'a>, Refusal> {
    let leg = choose_leg(inputs, now, legs, to)?;
    check_switchover(inputs, now, leg, Occasion::Switchover).map_err(|obstacle| {
        refuse(RefusalCode::Guard, format!("{} cannot be switched over to {}: {obstacle}", leg.service(), leg.pair.to))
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
        require_legs(settings, inputs, service)?;
    }
    let (mut moves, mut obstacles) = (Vec::new(), Vec::new());
    for service in settings.services.iter().filter(|service| !except.contains(&service.name)) {
        let legs = active_legs(settings, inputs, &service.name);
        if legs.iter().any(|leg| leg.pair.from == *region) {
            let shared = inputs.decider.shared_databases();
            if let Some(other) = except.iter().find(|other| shared.is_same_group(other, &service.name)) {
                obstacles.push(format!("{} cannot move without {other}, which shares its database", service.name));
            }
            match choose_switchover(inputs, now, &legs, to) {
                Ok(chosen) => moves.push(chosen),
                Err(refusal) => obstacles.push(refusal.message),
            }
        }
    }
    if !obstacles.is_empty() {
        let message =
            format!("nothing was moved: {}. `--except SERVICE` leaves a service out", abbreviate(&obstacles, "; "));
        return Err(refuse(RefusalCode::Guard, message));
    }
    if moves.is_empty() {
        let message = format!("no service with `regions` runs in {region}; see `failoverd services`");
        return Err(refuse(RefusalCode::NotFound, message));
    }
    Ok(moves)
}

fn abbreviate(items: &[String], separator: &str) -> String {
    let mut text = items[..items.len().min(MAX_LISTED_SERVICES)].join(separator);
    if items.len() > MAX_LISTED_SERVICES {
        text.push_str(&format!("{separator}and {} more", items.len() - MAX_LISTED_SERVICES));
    }
    text
}

//! Planned moves: the buttons for a switchover and for a reprotect.

use std::collections::{BTreeMap, HashSet};

use super::elements::{Line, MAX_BATCH, Tone, common_value, fingerprint, format_names, truncate_lines};
use super::fleet::Service;
use super::inputs::{Inputs, names};
use kernel::OperatorCommand;
use kernel::model::{Mode, PlanName, Readiness, RegionName};
use kernel::report::request_text::describe_write_pause;
use kernel::report::view::{PlacementView, StandbyState, StandbyView};
use kernel::wording::names::plan_phrase;

/// Up to this many services each have a line. More are handled by region, or on their own pages.
const MAX_SINGLE: usize = 3;
/// The guards that hold for every run.
const RUN_GUARDS: [&str; 4] = ["state", "run_active", "tilt", "paused"];
/// The guards of the target, which also hold for a switchover.
const TARGET_GUARDS: [&str; 2] = ["unless", "standby"];

type Placed<'a> = (&'a Service<'a>, &'a PlacementView);

pub(super) fn lines(cx: &Inputs<'_>) -> Vec<Line> {
    if cx.viewer.link.is_some() || cx.target.is_wall() {
        return Vec::new();
    }
    let up = cx.services.iter().filter(|service| !service.is_down());
    let placed: Vec<Placed<'_>> = up.filter_map(|service| Some((*service, service.placement?))).collect();
    let unready = cx.status.readiness.iter().filter(|plan| matches!(plan.verdict, Readiness::NotReady { .. }));
    let unready: HashSet<&PlanName> = unready.map(|plan| &plan.plan).collect();
    let mut lines = reprotects(cx, &placed);
    if placed.len() <= MAX_SINGLE {
        for (service, placement) in &placed {
            let standbys = placement.standbys.iter().filter(|standby| standby.state == StandbyState::Ready);
            lines.extend(standbys.map(|standby| switchover(cx, (*service, *placement), standby, &unready)));
        }
    } else {
        let mut regions: BTreeMap<&RegionName, Vec<Placed<'_>>> = BTreeMap::new();
        for service in &cx.fleet.services {
            if let Some(placement) = service.placement
                && cx.is_overview()
            {
                regions.entry(&placement.active).or_default().push((service, placement));
            }
        }
        lines.extend(regions.iter().filter_map(|(region, placed)| region_switchover(cx, region, placed, &unready)));
    }
    truncate_lines(lines)
}

fn blocking_guard(service: &Service<'_>, guards: &[&str]) -> Option<String> {
    let guard = service.scenario.guards.iter().find(|guard| !guard.passes && guards.contains(&guard.name.as_str()));
    let is_alert_only = service.scenario.mode == Mode::AlertOnly;
    guard.map(|guard| guard.detail.clone()).or(is_alert_only.then(|| "the mode is alert-only".to_owned()))
}

/// Returns the reason that the daemon would refuse the switchover, as far as the status shows it.
fn obstacle((service, placement): Placed<'_>, standby: &StandbyView, unready: &HashSet<&PlanName>) -> Option<String> {
    let Some(plan) = &standby.switchover else { return Some("it has no switchover plan".into()) };
    let moving = placement.switching_to.as_ref().map(|region| format!("it is moving to {region}"));
    moving
        .or(service.is_down().then(|| "it is down".to_owned()))
        .or_else(|| blocking_guard(service, &RUN_GUARDS))
        .or_else(|| placement.conflict.clone())
        .or_else(|| if standby.region == placement.target { blocking_guard(service, &TARGET_GUARDS) } else { None })
        .or_else(|| (standby.state != StandbyState::Ready).then(|| format!("{} is {}", standby.region, standby.state)))
        .or_else(|| {
            unready.contains(plan).then(|| format!("{} is not ready", plan_phrase(&service.scenario.name, plan)))
        })
}

fn switchover(cx: &Inputs<'_>, placed: Placed<'_>, standby: &StandbyView, unready: &HashSet<&PlanName>) -> Line {
    let (name, from, to) = (&placed.1.service, &placed.1.active, &standby.region);
    if let Some(reason) = obstacle(placed, standby, unready) {
        return Line::new(Tone::Plain, format!("{name} cannot be switched over to {to} now: {reason}."));
    }
    let command = OperatorCommand::Switchover {
        service: Some(name.clone()),
        region: None,
        except: Vec::new(),
        to: Some(to.clone()),
    };
    let warning = format!("{name} moves from {from} to {to}. {}", describe_write_pause([standby]));
    let button = cx.button(&format!("Switch over to {to}"), &format!("{name}:{from}:{to}"), command);
    Line::new(Tone::Plain, format!("{name} runs in {from}, and {to} is ready."))
        .with_buttons(button.map(|button| button.with_warning(warning)))
}

fn region_switchover(
    cx: &Inputs<'_>,
    region: &RegionName,
    placed: &[Placed<'_>],
    unready: &HashSet<&PlanName>,
) -> Option<Line> {
    let can_move = |placed: &Placed<'_>| {
        let target = placed.1.standbys.iter().find(|standby| standby.region == placed.1.target);
        target.is_some_and(|standby| obstacle(*placed, standby, unready).is_none())
    };
    let (moving, staying): (Vec<Placed<'_>>, Vec<Placed<'_>>) = placed.iter().copied().partition(can_move);
    if moving.is_empty() {
        return None;
    }
    let to = common_value(moving.iter().map(|(_, placement)| Some(&placement.target)));
    let except = staying.iter().map(|(_, placement)| placement.service.clone()).collect();
    let command = OperatorCommand::Switchover { service: None, region: Some(region.clone()), except, to: to.cloned() };
    let digest =
        fingerprint(moving.iter().map(|(service, placement)| (service.name, &placement.target)).collect::<Vec<_>>());
    let destination = to.map(|to| format!(" to {to}")).unwrap_or_default();
    let targets = moving
        .iter()
        .filter_map(|(_, placement)| placement.standbys.iter().find(|standby| standby.region == placement.target));
    let mut warning = format!("They leave {region}, dependencies first. {}", describe_write_pause(targets));
    if !staying.is_empty() {
        let staying: Vec<&Service<'_>> = staying.iter().map(|(service, _)| *service).collect();
        warning += &format!(" These cannot move now, and stay: {}.", format_names(&names(&staying)));
    }
    let button =
        cx.button(&format!("Switch over {}{destination}", moving.len()), &format!("{region}:{digest}"), command);
    let text = format!("{} of {} in {region} can move without a loss.", moving.len(), placed.len());
    Some(Line::new(Tone::Plain, text).with_buttons(button.map(|button| button.with_warning(warning))))
}

fn reprotects(cx: &Inputs<'_>, placed: &[Placed<'_>]) -> Vec<Line> {
    const WARNING: &str =
        "Its databases are fenced, the writes that only they have are saved, and they become standbys.";
    let is_needed = |standby: &&StandbyView| {
        standby.reprotect.is_some()
            && matches!(standby.state, StandbyState::NeedsReprotect | StandbyState::NotReplicating)
    };
    let free = placed
        .iter()
        .filter(|(service, placement)| placement.conflict.is_none() && blocking_guard(service, &RUN_GUARDS).is_none());
    // A service has one run at a time, so only its first region is offered.
    let needed: Vec<(&PlacementView, &RegionName)> = free
        .filter_map(|(_, placement)| Some((*placement, &placement.standbys.iter().find(is_needed)?.region)))
        .collect();
    let line = |group: &[(&PlacementView, &RegionName)]| {
        let services: Vec<&str> = group.iter().map(|(placement, _)| placement.service.as_str()).collect();
        let place = common_value(group.iter().map(|(_, region)| Some(region.as_str()))).unwrap_or("A region");
        let commands = group.iter().map(|(placement, region)| OperatorCommand::Reprotect {
            service: placement.service.clone(),
            region: Some((*region).clone()),
            discard: false,
        });
        let label = if group.len() > 1 { format!("Reprotect all {}", group.len()) } else { "Reprotect".to_owned() };
        let digest =
            fingerprint(group.iter().map(|(placement, region)| (&placement.service, *region)).collect::<Vec<_>>());
        let button = cx.batch_button(&label, &digest, commands.collect()).map(|button| button.with_warning(WARNING));
        Line::new(Tone::Warn, format!("{place} is not a standby of {}.", format_names(&services))).with_buttons(button)
    };
    needed.chunks(if placed.len() <= MAX_SINGLE { 1 } else { MAX_BATCH }).map(line).collect()
}

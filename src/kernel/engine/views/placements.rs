//! Builds the views of the services that have several regions, and of the roles of targets.

use crate::decide::context::Inputs;
use crate::decide::placement::advice::conflict_report;
use crate::decide::placement::observe::assess;
use crate::decide::placement::observe::delays::Delays;
use crate::decide::placement::observe::standby::standby_state;
use crate::decide::regions::stored::{Direction, active_directions, open_incident};
use crate::decide::regions::target::best_direction;
use crate::journal::state::ledger::Ledger;
use crate::model::{HumanDuration, Now, ServiceName, ServiceSettings, Step};
use crate::plan::time_from_fence;
use crate::report::view::{PlacementView, StandbyView, TargetRoleView};

/// Returns the views, sorted by service.
pub(crate) fn placement_views(inputs: Inputs<'_>, now: Now) -> Vec<PlacementView> {
    inputs.settings.services.iter().filter_map(|service| placement_view(inputs, now, service)).collect()
}

fn placement_view(inputs: Inputs<'_>, now: Now, service: &ServiceSettings) -> Option<PlacementView> {
    let placement = service.placement.as_deref()?;
    let directions = active_directions(inputs.settings, inputs, &service.name);
    let target = open_incident(inputs, &directions)
        .map(|(direction, _)| direction)
        .or_else(|| best_direction(inputs, now, &directions))?;
    let roles = inputs.ledger.roles.get(&service.name);
    let standby = |direction: &Direction<'_>| StandbyView {
        region: direction.pair.to.clone(),
        state: standby_state(inputs, now, *direction),
        switchover: direction.pair.switchover.clone(),
        write_pause: write_pause(inputs, *direction),
        reprotect: direction.pair.reprotect.clone(),
    };
    let running =
        directions.iter().find(|direction| direction.active_run(inputs.ledger).is_some_and(|run| run.is_switchover()));
    let requested = roles.and_then(|roles| roles.request.as_ref()).map(|request| &request.to);
    let schedule = placement.switchover.as_ref();
    let all =
        inputs.decider.directions_of(&service.name).iter().filter_map(|index| Direction::at(inputs.settings, *index));
    let dormant =
        all.filter(|direction| !direction.is_active(inputs.ledger)).map(|direction| direction.scenario.name.clone());
    Some(PlacementView {
        dormant: dormant.collect(),
        service: service.name.clone(),
        active: target.pair.from.clone(),
        home: placement.regions.first().cloned(),
        since: roles.and_then(|roles| roles.moved_at),
        moved_by: roles.and_then(|roles| roles.moved_by.clone()),
        target: target.pair.to.clone(),
        scenario: target.scenario.name.clone(),
        standbys: directions.iter().map(standby).collect(),
        conflict: current_conflict(inputs, now, &service.name),
        switching_to: running.map(|direction| &direction.pair.to).or(requested).cloned(),
        next_switchover: schedule.and_then(|times| times.schedule.next_after(now.wall, &times.blocked)),
    })
}

/// Describes a conflict that was reported. The journal has the text of that time, whose advice may be out of date, for
/// example after a change of mode. It is used only while the probes do not show the conflict.
pub(super) fn current_conflict(inputs: Inputs<'_>, now: Now, service: &ServiceName) -> Option<String> {
    let reported = inputs.ledger.roles.get(service)?.conflict.as_ref()?;
    let observed = assess(inputs.settings, inputs, now, service).and_then(|assessment| {
        Some(conflict_report(inputs, now, &assessment, assessment.required_work().conflict?).to_string())
    });
    Some(observed.unwrap_or_else(|| reported.clone()))
}

fn write_pause(inputs: Inputs<'_>, direction: Direction<'_>) -> Option<HumanDuration> {
    let plan = inputs.settings.plan(direction.pair.switchover.as_ref()?)?;
    let duration = |step: &Step| inputs.ledger.expected_time(&plan.name, step);
    Some(HumanDuration(time_from_fence(plan, &duration)? + Delays::of(inputs, direction.scenario).cache_time(plan)))
}

/// Returns the roles of targets that another server has than the configuration says.
pub(crate) fn target_views(ledger: &Ledger) -> Vec<TargetRoleView> {
    let moved = ledger.targets.0.iter().filter(|(_, stored)| stored.server.address != stored.server.configured);
    moved
        .map(|(role, stored)| TargetRoleView {
            role: role.clone(),
            server: stored.server.clone(),
            run: stored.run.clone(),
        })
        .collect()
}

//! Looks up the directions that a command names, and refuses plans that belong to another active region.

use crate::decide::condition::is_dormant;
use crate::decide::context::Inputs;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::service_state::Traffic;
use crate::decide::regions::stored::open_incident;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::engine::commands::lookup::no_such_scenario;
use crate::event::Refusal;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{Now, PlanName, RegionName, ScenarioName, ScenarioSettings, ServiceName, Settings};
use crate::wording::commands::{LookupRefusal, MoveRefusal};

/// Returns the directions that leave the service's active region. There is at least one.
pub(crate) fn require_directions<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    service: &ServiceName,
) -> Result<Vec<Direction<'a>>, Refusal> {
    let directions = active_directions(settings, inputs, service);
    if directions.is_empty() {
        return Err(Refusal::new(LookupRefusal::NoServiceWithRegions { service }));
    }
    Ok(directions)
}

/// Returns the direction to a standby region.
pub(crate) fn require_direction_to<'a>(
    directions: &[Direction<'a>],
    region: &RegionName,
) -> Result<Direction<'a>, Refusal> {
    directions.iter().copied().find(|direction| direction.pair.to == *region).ok_or_else(|| {
        let service = directions.first().map_or("", |direction| direction.service().as_str());
        if directions.iter().any(|direction| direction.pair.from == *region) {
            return Refusal::new(MoveRefusal::RegionIsActive { service, region });
        }
        let standbys: Vec<&str> = directions.iter().map(|direction| direction.pair.to.as_str()).collect();
        Refusal::new(MoveRefusal::NoSuchRegion { service, region, standbys: &standbys })
    })
}

/// What the argument of `failoverd failover` names.
pub(crate) enum FailoverTarget<'a> {
    Scenario(&'a ScenarioSettings),
    /// The region that this direction leaves.
    ActiveRegion(Direction<'a>),
}

/// Looks up a scenario by its name or that of its service, or a region by `SERVICE@REGION`.
pub(crate) fn require_failover_target<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    name: &ScenarioName,
) -> Result<FailoverTarget<'a>, Refusal> {
    if let Some(scenario) = settings.scenario(name) {
        return Ok(FailoverTarget::Scenario(scenario));
    }
    let Some((service, region)) = name.as_str().split_once('@') else {
        let directions = active_directions(settings, inputs, &name.as_str().into());
        return match (open_incident(inputs, &directions), &directions[..]) {
            (Some((direction, _)), _) | (None, &[direction]) => Ok(FailoverTarget::Scenario(direction.scenario)),
            (None, []) => Err(no_such_scenario(settings, name)),
            (None, _) => Err(Refusal::new(MoveRefusal::RegionNotNamed { service: name.as_str() })),
        };
    };
    let directions = require_directions(settings, inputs, &service.into())?;
    match directions.first().filter(|direction| direction.pair.from.as_str() == region) {
        Some(first) => Ok(FailoverTarget::ActiveRegion(*first)),
        None => Ok(FailoverTarget::Scenario(require_direction_to(&directions, &region.into())?.scenario)),
    }
}

/// True if the direction's service has a conflict, a run, or an incident with any target.
pub(crate) fn needs_recovery(inputs: Inputs<'_>, direction: Direction<'_>) -> bool {
    let service = direction.service();
    let mut primaries = direction.scenario.replication.iter().filter_map(|pair| pair.primary.as_ref());
    inputs.ledger.roles.get(service).is_some_and(|roles| roles.conflict.is_some())
        || primaries.any(|primary| inputs.notifier.hanging_commits.contains_key(primary))
        || inputs.ledger.active_run_of(service).is_some()
        || open_incident(inputs, &active_directions(inputs.settings, inputs, service)).is_some()
}

/// Refuses a scenario that would move its service out of a region in which it does not run.
pub(crate) fn require_active(inputs: Inputs<'_>, scenario: &ScenarioSettings) -> Result<(), Refusal> {
    let Some(pair) = &scenario.regions else { return Ok(()) };
    if !is_dormant(inputs.ledger, scenario) {
        return Ok(());
    }
    Err(Refusal::new(MoveRefusal::DoesNotRunThere { service: &scenario.service, region: &pair.from }))
}

/// Refuses to run a reprotect plan directly, because it could overwrite the database that serves.
pub(crate) fn refuse_reprotect_plan(settings: &Settings, plan: &PlanName) -> Result<(), Refusal> {
    let names_plan = |scenario: &&ScenarioSettings| {
        scenario.regions.as_ref().is_some_and(|pair| pair.reprotect.as_ref() == Some(plan))
    };
    let Some(ScenarioSettings { service, .. }) = settings.scenarios.iter().find(names_plan) else { return Ok(()) };
    Err(Refusal::new(MoveRefusal::ReprotectPlanRunDirectly { plan, service }))
}

/// Refuses the fence plan of a region that serves, or that may be the only one to accept writes.
pub(crate) fn refuse_last_fence(
    inputs: Inputs<'_>,
    now: Now,
    service: &ServiceName,
    plan: &PlanName,
) -> Result<(), Refusal> {
    let mut directions =
        inputs.decider.directions_of(service).iter().filter_map(|index| Direction::at(inputs.settings, *index));
    let Some(direction) = directions.find(|direction| direction.pair.fence.as_ref() == Some(plan)) else {
        return Ok(());
    };
    let (observed, from, to) = (evidence(inputs, now, direction), &direction.pair.from, &direction.pair.to);
    // A region that waits for its rejoin may be fenced at any moment.
    let is_pending = inputs.ledger.roles.get(service).is_some_and(|roles| roles.pending.contains_key(from));
    let is_replaced = match observed.target_traffic {
        // Just after a move, the probe may still show the traffic where it was.
        Traffic::Elsewhere => !is_pending || observed.source.can_serve(),
        _ if is_pending => false,
        Traffic::Here => observed.source_traffic == Traffic::Here && observed.source.can_serve(),
        Traffic::Unknown | Traffic::Unobserved => observed.source.can_serve(),
    };
    if is_replaced || is_caused(Harm::AdmitsEverything) {
        return Ok(());
    }
    Err(Refusal::new(MoveRefusal::FencesLastWriter { plan, service, from, to }))
}

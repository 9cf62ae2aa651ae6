//! What the journal and the probes say about a region whose size is to change.

use crate::decide::context::Inputs;
use crate::decide::placement::observe::assess;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::service_state::{Database, Traffic};
use crate::decide::regions::all_active::{drains, is_drained, sized_region};
use crate::decide::regions::stored::{Direction, active_directions, open_incident};
use crate::journal::state::run::RunLedger;
use crate::model::indexes::ScenarioIndex;
use crate::model::{EffectKind, Health, MonoTime, Now, RegionName, ScenarioSettings, ServiceName, Truth};

/// The part that a region has in its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RegionRole {
    Active,
    Standby,
    /// It has yet to become a standby.
    Returning,
    /// It has a share of the traffic of a service that is active in all regions.
    Sharing,
    Drained,
}

pub(crate) struct RegionState {
    /// The scenario whose mode, guards and probes apply to a change of this region.
    pub(crate) scenario: ScenarioIndex,
    pub(crate) role: RegionRole,
    /// Whether new clients are sent only to the regions that serve.
    pub(crate) is_routed: Truth,
    /// True if the router is silent in an outage, and neither a run nor a write shows that clients may be here.
    pub(crate) is_idle_behind_silent_router: bool,
    /// Whether the databases of the active region take writes.
    pub(crate) is_writable: Truth,
    /// True if the region's own databases answer, and take no writes.
    pub(crate) refuses_writes: bool,
    /// True if no region that serves is failing, and no standby has clients.
    pub(crate) is_service_healthy: bool,
    /// The last time at which one of the region's probes came up; `None` if none is up.
    pub(crate) up_since: Option<MonoTime>,
}

/// Returns `None` if the service no longer has this region.
pub(crate) fn observe_region(
    inputs: Inputs<'_>,
    now: Now,
    service: &ServiceName,
    region: &RegionName,
) -> Option<RegionState> {
    let directions = active_directions(inputs.settings, inputs, service);
    if directions.is_empty() {
        among_all_active(inputs, now, service, region)
    } else {
        among_directions(inputs, now, &directions, region)
    }
}

fn among_directions(
    inputs: Inputs<'_>,
    now: Now,
    directions: &[Direction<'_>],
    region: &RegionName,
) -> Option<RegionState> {
    let direction =
        *directions.iter().find(|direction| direction.pair.to == *region || direction.pair.from == *region)?;
    let role = match direction.pending(inputs.ledger) {
        _ if direction.pair.from == *region => RegionRole::Active,
        Some(_) => RegionRole::Returning,
        None => RegionRole::Standby,
    };
    let observed = evidence(inputs, now, direction);
    let others: Vec<Traffic> = directions.iter().map(|other| evidence(inputs, now, *other).target_traffic).collect();
    let own = if direction.pair.from == *region { observed.source_traffic } else { observed.target_traffic };
    let is_routed = match observed.source_traffic {
        active if active == Traffic::Elsewhere || others.contains(&Traffic::Here) => Truth::False,
        active if active == Traffic::Unknown || own == Traffic::Unknown => Truth::Unknown,
        _ => Truth::True,
    };
    let is_writable = match observed.source {
        Database::Unknown => Truth::Unknown,
        database if database.can_serve() => Truth::True,
        _ => Truth::False,
    };
    let leaving = if role == RegionRole::Active { direction } else { direction.reversed(inputs.settings, inputs)? };
    Some(RegionState {
        scenario: direction.index,
        role,
        is_routed,
        is_idle_behind_silent_router: observed.has_router_no_answer
            && is_outage_unrouted(inputs, directions)
            && !has_clients(inputs, now, direction),
        is_writable,
        refuses_writes: role != RegionRole::Active && matches!(observed.target, Database::Standby | Database::Fenced),
        is_service_healthy: is_healthy(inputs, now, direction.scenario) && observed.serving_standby.is_none(),
        up_since: up_since(inputs, leaving.scenario),
    })
}

/// True in an outage in which no run has sent a change to the router. One without an answer may have arrived.
fn is_outage_unrouted(inputs: Inputs<'_>, directions: &[Direction<'_>]) -> bool {
    let is_unrouted = |run: &RunLedger| run.steps_with(EffectKind::Route).all(|step| run.steps[step].attempts == 0);
    open_incident(inputs, directions).is_some_and(|(_, incident)| inputs.ledger.runs_of(&incident.id).all(is_unrouted))
}

/// True if clients count as being in the direction's `to`.
fn has_clients(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    assess(inputs.settings, inputs, now, direction.service())
        .is_some_and(|assessment| assessment.target_of(direction).is_some_and(|to| assessment.member.has_clients(to)))
}

/// Such a service has neither a database nor probes of its traffic.
fn among_all_active(inputs: Inputs<'_>, now: Now, service: &ServiceName, region: &RegionName) -> Option<RegionState> {
    let drains = drains(inputs, service);
    let own = drains.iter().find(|drain| sized_region(inputs, drain).as_ref() == Some(region))?;
    Some(RegionState {
        scenario: inputs.decider.scenario_index(&own.name)?,
        role: if is_drained(inputs, own) { RegionRole::Drained } else { RegionRole::Sharing },
        is_routed: Truth::True,
        is_idle_behind_silent_router: false,
        is_writable: Truth::True,
        refuses_writes: false,
        is_service_healthy: drains.iter().all(|drain| is_drained(inputs, drain) || is_healthy(inputs, now, drain)),
        up_since: up_since(inputs, own),
    })
}

fn is_healthy(inputs: Inputs<'_>, now: Now, loss: &ScenarioSettings) -> bool {
    inputs.monitor.outage(&loss.when, now.mono).truth == Truth::False
}

fn up_since(inputs: Inputs<'_>, loss: &ScenarioSettings) -> Option<MonoTime> {
    let probes = loss.when.down_probes();
    let detectors = probes.iter().filter_map(|probe| inputs.monitor.detector(probe));
    detectors.filter(|detector| detector.health() == Some(Health::Up)).map(|detector| detector.since()).max()
}

//! Reads the parts of one member of a unit.

use std::cmp::Reverse;
use std::time::Duration;

use crate::decide::approval::authorization::current_authorization;
use crate::decide::context::Inputs;
use crate::decide::maintenance::blocking_window;
use crate::decide::placement::amount::Amount;
use crate::decide::placement::decided::Reading;
use crate::decide::placement::observe::control::control;
use crate::decide::placement::observe::fault::{is_application_failure, outage_start};
use crate::decide::placement::observe::fences::{fence_owner, is_source_cut_off};
use crate::decide::placement::observe::identity::is_fuller_copy;
use crate::decide::placement::observe::parts;
use crate::decide::placement::observe::region::observe_region;
use crate::decide::placement::observe::run::{move_phase, observe_run, router};
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::observe::worsening::{is_refused, new_faults};
use crate::decide::placement::service_state::{
    ACTIVE, Answer, Database, DatabaseId, FenceOwner, Outage, OutageStage, Region, RegionId, ServiceState, Succession,
    Traffic, UnitRegionId, Writes,
};
use crate::decide::placement::situation::{Phase, ServiceId, UnitMove};
use crate::decide::policy::{plan_duration, time_to_decide};
use crate::decide::regions::stored::{Direction, open_incident, placement};
use crate::detect::replication::unseen;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{Now, Truth};

/// Returns a member's state. It is read once in an evaluation, and again only after a change of the journal.
///
/// `directions` are the service's active directions. There is at least one.
pub(super) fn observe_member(
    inputs: Inputs<'_>,
    now: Now,
    id: ServiceId,
    directions: &[Direction<'_>],
) -> (ServiceState, Reading) {
    let (service, seq, decided) = (directions[0].service(), inputs.ledger.seq, &inputs.decider.decided);
    let known = decided.borrow_mut().member(now.mono, seq, service);
    let (member, mut reading) = known.unwrap_or_else(|| {
        let read = read_member(inputs, now, directions);
        decided.borrow_mut().insert_member(seq, service, read.clone());
        read
    });
    if let Some(UnitMove { phase: Phase::Open(lead), .. }) = &mut reading.ongoing {
        *lead = id;
    }
    (member, reading)
}

/// Reads a member as if it were the first of its unit.
fn read_member(inputs: Inputs<'_>, now: Now, directions: &[Direction<'_>]) -> (ServiceState, Reading) {
    let (first, units) = (directions[0], inputs.decider.units());
    let (observed, service) = (Observed::new(inputs, now, first), first.service());
    let database = match observed.source() {
        Database::Down if is_source_cut_off(inputs, now, directions) => Database::Fenced,
        observed => observed,
    };
    let machines = parts::machines(inputs, now, first, &first.pair.from);
    let mut regions = vec![Region { machines, ..Region::new(database, observed.traffic(&first.pair.from)) }];
    let mut reading = Reading { lacks: vec![Amount::None], extra: vec![Amount::None], ongoing: None };
    for direction in directions {
        let (region, measurement) = observe_region(inputs, now, directions, *direction);
        regions.push(region);
        reading.lacks.push(measurement.lacks);
        reading.extra.push(measurement.extra);
    }
    let names = std::iter::once(&first.pair.from).chain(directions.iter().map(|direction| &direction.pair.to));
    let mut member = ServiceState {
        control: control(inputs.ledger, service),
        regions,
        fence: if database == Database::Fenced { fence_owner(inputs, now, directions) } else { FenceOwner::Operator },
        router: router(inputs, now, directions),
        outage: outage(inputs, now, directions),
        run: observe_run(inputs, now, directions),
        is_in_window: blocking_window(inputs, first.scenario).is_some(),
        is_active_out_of_sight: database == Database::Down && observed.is_source_up_for_quorum(),
        unit_regions: names
            .enumerate()
            .map(|(own, name)| UnitRegionId(units.region_number(name).unwrap_or(own)))
            .collect(),
        databases: units.server_numbers(service).map(DatabaseId).collect(),
    };
    let shown_by = |to: RegionId| {
        let is_moving = member.current_move().is_some_and(|current| current.to == to && !current.is_ending);
        let phase = move_phase(inputs, now, directions[to.0 - 1], is_moving.then_some(ServiceId(0)))?;
        Some(UnitMove { phase, to: member.unit_regions[to.0] })
    };
    reading.ongoing = member.others().filter_map(shown_by).max();
    if is_caused(Harm::StoredStateFences) || is_caused(Harm::ServingSideIgnored) {
        trust_stored_state(&mut member);
    }
    rank_regions(inputs, now, directions, &reading, &mut member);
    if cfg!(any(test, feature = "sabotage")) {
        member.assert_consistent();
    }
    (member, reading)
}

fn outage(inputs: Inputs<'_>, now: Now, directions: &[Direction<'_>]) -> Option<Outage> {
    let (direction, incident) = open_incident(inputs, directions)?;
    let scenario = direction.scenario;
    if inputs.monitor.outage(&scenario.when, now.mono).truth == Truth::False {
        return None;
    }
    let stage = match inputs.decider.state(direction.index).met_since {
        _ if inputs.monitor.truth_by_newest_results(&scenario.when, now.mono) != Truth::True => OutageStage::Passing,
        Some(since) if now.mono >= since + scenario.confirm_for.get() => OutageStage::Confirmed,
        _ => OutageStage::Confirming,
    };
    let answer = if is_refused(inputs.ledger, incident) {
        Answer::Refused
    } else if current_authorization(inputs, now, scenario, incident).is_some() {
        Answer::Approved
    } else {
        Answer::None
    };
    Some(Outage {
        stage,
        spares_databases: is_application_failure(inputs, now, direction, incident),
        is_late: time_to_decide(inputs, now, scenario, incident).is_zero(),
        answer,
        has_worsened: !new_faults(inputs, now, directions).is_empty(),
        repair: parts::repair(inputs, now, directions, outage_start(inputs, now, incident)),
    })
}

/// What orders the regions whose losses are of one class. The smaller one ranks first.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Effort {
    /// The end of its log, if the active region has gone backwards and is no measure.
    kept: Reverse<u64>,
    lost_bytes: u64,
    /// The log that it has received since the primary was last seen, which no prediction covers.
    unseen: Reverse<u64>,
    plan_time: Duration,
    /// The position of the region in `regions`.
    position: Option<usize>,
}

fn rank_regions(
    inputs: Inputs<'_>,
    now: Now,
    directions: &[Direction<'_>],
    reading: &Reading,
    member: &mut ServiceState,
) {
    let mut order: Vec<RegionId> = member.all().collect();
    order.sort_by_cached_key(|id| {
        let effort = match (*id, directions.len()) {
            (ACTIVE, _) => None,
            (_, 1) => Some(Effort::default()),
            _ => Some(effort(inputs, now, directions[id.0 - 1])),
        };
        (reading.loss(id.0), effort)
    });
    for (rank, id) in order.into_iter().enumerate() {
        member.regions[id.0].rank = rank;
    }
}

fn effort(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Effort {
    let scenario = direction.scenario;
    let plan = scenario.plan.as_ref().and_then(|plan| inputs.settings.plan(plan));
    let regions = placement(inputs.settings, direction.service()).map(|placement| &placement.regions);
    let unseen = scenario.replication.iter().filter_map(|pair| unseen::received(inputs.monitor, pair, now.mono));
    let copies = Observed::new(inputs, now, direction).targets().filter(|_| is_fuller_copy(inputs, direction));
    Effort {
        kept: Reverse(copies.filter_map(|copy| Some(copy.received.as_ref()?.proven())).fold(0, u64::saturating_add)),
        lost_bytes: inputs.monitor.predicted_writes(scenario, now.mono).bytes.unwrap_or_default(),
        unseen: Reverse(unseen.fold(0, u64::saturating_add)),
        plan_time: plan.map(|plan| plan_duration(inputs.ledger, plan)).unwrap_or_default(),
        position: regions.and_then(|regions| regions.iter().position(|region| *region == direction.pair.to)),
    }
}

/// The deliberate bug of [`Harm::StoredStateFences`].
fn trust_stored_state(member: &mut ServiceState) {
    for id in member.others().filter(|id| member[*id].database.takes_writes()).collect::<Vec<_>>() {
        member.regions[ACTIVE.0].traffic = Traffic::Here;
        let region = &mut member.regions[id.0];
        (region.traffic, region.succession, region.extra) = (Traffic::Elsewhere, Succession::Replaced, Writes::None);
    }
}

//! Builds the situation of a service and its unit from the probes and the journal. Nothing else builds one, and what
//! decides reads the probes only through this folder.

pub(crate) mod control;
pub(crate) mod fault;
pub(crate) mod fences;
pub(crate) mod identity;
pub(crate) mod local_failover;
pub(crate) mod names;
pub(crate) mod parts;
mod region;
mod run;
pub(crate) mod servers;
pub(crate) mod standby;
mod standing;
pub(crate) mod unit;
pub(crate) mod worsening;
pub(crate) mod writers;
mod writes;

use std::cmp::Reverse;
use std::time::Duration;

use self::control::control;
use self::fault::{is_application_failure, outage_start};
use self::fences::{fence_owner, is_source_cut_off};
use self::identity::has_lost_data;
use self::region::observe_region;
use self::run::{observe_run, router};
use self::servers::Observed;
use self::unit::{arrived_member, leaves_member_down, member_loss, member_objection};
use self::worsening::{is_refused, new_faults};
use self::writes::{Measurement, measure};
use crate::decide::approval::authorization::current_authorization;
use crate::decide::context::Inputs;
use crate::decide::maintenance::blocking_window;
use crate::decide::placement::amount::Amount;
use crate::decide::placement::situation::{
    ACTIVE, Answer, Data, Database, FenceOwner, Outage, OutageStage, Region, RegionId, Situation, Standing, Traffic,
    Writes,
};
use crate::decide::policy::{plan_duration, time_to_decide};
use crate::decide::regions::stored::{Direction, active_directions, open_incident, placement};
use crate::detect::replication::unseen;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{Now, ProbeName, RegionName, ReplicationPair, ScenarioSettings, ServiceName, Settings, Truth};

/// A situation, with the names and the amounts that people need.
pub(crate) struct Assessment<'a> {
    pub(crate) situation: Situation,
    /// The directions that leave the active region. There is at least one.
    pub(crate) directions: Vec<Direction<'a>>,
    measurements: Vec<Measurement>,
}

impl<'a> Assessment<'a> {
    pub(crate) fn service(&self) -> &'a ServiceName {
        self.directions[0].service()
    }

    /// Returns the direction to a region. For the active one, that is any direction that leaves it.
    pub(crate) fn direction(&self, id: RegionId) -> Direction<'a> {
        self.directions[id.0.saturating_sub(1)]
    }

    pub(crate) fn name(&self, id: RegionId) -> &'a RegionName {
        let pair = self.direction(id).pair;
        if id == ACTIVE { &pair.from } else { &pair.to }
    }

    /// Returns the region that a direction leads to, if it leaves the active one.
    pub(crate) fn target_of(&self, direction: Direction<'_>) -> Option<RegionId> {
        self.situation.others().find(|id| self.direction(*id).index == direction.index)
    }

    /// Returns the amount behind [`Situation::writes_only_in`].
    pub(crate) fn amount_only_in(&self, holder: RegionId, other: RegionId) -> Amount {
        match holder {
            _ if holder == other => Amount::None,
            ACTIVE => self.measurements[other.0 - 1].lacks,
            _ => self.measurements[holder.0 - 1].extra,
        }
    }

    /// The same for each of the service's databases, by the name of its probe in `holder`. Empty if it has only one.
    pub(crate) fn amounts_by_database(
        &self,
        inputs: Inputs<'_>,
        now: Now,
        holder: RegionId,
        other: RegionId,
    ) -> Vec<(ProbeName, Amount)> {
        let id = if holder == ACTIVE { other } else { holder };
        let whole = self.direction(id);
        let is_loss_located = has_lost_data(inputs, now, whole);
        let amount = |pair: &ReplicationPair| {
            let scenario = ScenarioSettings { replication: vec![pair.clone()], ..whole.scenario.clone() };
            let (direction, mut region) = (Direction { scenario: &scenario, ..whole }, self.situation[id]);
            if region.data == Data::Fuller && is_loss_located && !has_lost_data(inputs, now, direction) {
                region.data = Data::Service;
            }
            let measured = measure(inputs, now, direction, &region);
            Some(if holder == ACTIVE {
                (pair.primary.clone()?, measured.lacks)
            } else {
                (pair.standby.clone(), measured.extra)
            })
        };
        let pairs = &whole.scenario.replication;
        if pairs.len() > 1 { pairs.iter().filter_map(amount).collect() } else { Vec::new() }
    }

    /// Returns the most that the choice of a region gives up of any other's writes.
    pub(crate) fn loss(&self, region: RegionId) -> Amount {
        self.situation.all().map(|holder| self.amount_only_in(holder, region)).max().unwrap_or(Amount::None)
    }
}

/// Returns `None` for a service without `regions`. The result borrows only `settings`.
pub(crate) fn assess<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    now: Now,
    service: &ServiceName,
) -> Option<Assessment<'a>> {
    let directions = active_directions(settings, inputs, service);
    let observed = Observed::new(inputs, now, *directions.first()?);
    let database = match observed.source() {
        Database::Down if is_source_cut_off(inputs, now, &directions) => Database::Fenced,
        observed => observed,
    };
    let mut regions = vec![Region::new(database, observed.traffic(&directions[0].pair.from))];
    let mut measurements = Vec::new();
    for direction in &directions {
        let (mut region, mut measurement) = observe_region(inputs, now, &directions, *direction);
        region.strands_member = member_objection(inputs, now, *direction).is_some();
        region.leaves_member_down = leaves_member_down(inputs, now, *direction);
        if let Some(loss) = member_loss(inputs, now, *direction) {
            region.lacks_of_members = loss.class;
            measurement.lacks = measurement.lacks.max(loss.amount);
        }
        regions.push(region);
        measurements.push(measurement);
    }
    let awaited = directions.iter().position(|direction| {
        direction.awaited_move(inputs).is_some() || arrived_member(inputs, now, *direction).is_some()
    });
    let mut situation = Situation {
        control: control(inputs.ledger, service),
        regions,
        fence: if database == Database::Fenced { fence_owner(inputs, now, &directions) } else { FenceOwner::Operator },
        router: router(inputs, now, &directions),
        outage: outage(inputs, now, &directions),
        run: observe_run(inputs, now, &directions),
        is_in_window: blocking_window(inputs, directions[0].scenario).is_some(),
        unit_moves_to: awaited.map(|position| RegionId(position + 1)),
    };
    if is_caused(Harm::StoredStateFences) || is_caused(Harm::ServingSideIgnored) {
        trust_stored_state(&mut situation);
    }
    let mut assessment = Assessment { situation, directions, measurements };
    rank_regions(inputs, now, &mut assessment);
    Some(assessment)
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
    lost_bytes: u64,
    /// The log that it has received since the primary was last seen, which no prediction covers.
    unseen: Reverse<u64>,
    plan_time: Duration,
    /// The position of the region in `regions`.
    position: Option<usize>,
}

fn rank_regions(inputs: Inputs<'_>, now: Now, assessment: &mut Assessment<'_>) {
    let mut order: Vec<RegionId> = assessment.situation.all().collect();
    order.sort_by_cached_key(|id| {
        let effort = match (*id, assessment.directions.len()) {
            (ACTIVE, _) => None,
            (_, 1) => Some(Effort::default()),
            _ => Some(effort(inputs, now, assessment.direction(*id))),
        };
        (assessment.loss(*id), effort)
    });
    for (rank, id) in order.into_iter().enumerate() {
        assessment.situation.regions[id.0].rank = rank;
    }
}

fn effort(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Effort {
    let scenario = direction.scenario;
    let plan = scenario.plan.as_ref().and_then(|plan| inputs.settings.plan(plan));
    let regions = placement(inputs.settings, direction.service()).map(|placement| &placement.regions);
    let unseen = scenario.replication.iter().filter_map(|pair| unseen::received(inputs.monitor, pair, now.mono));
    Effort {
        lost_bytes: inputs.monitor.predicted_writes(scenario, now.mono).bytes.unwrap_or_default(),
        unseen: Reverse(unseen.fold(0, u64::saturating_add)),
        plan_time: plan.map(|plan| plan_duration(inputs.ledger, plan)).unwrap_or_default(),
        position: regions.and_then(|regions| regions.iter().position(|region| *region == direction.pair.to)),
    }
}

/// The deliberate bug of [`Harm::StoredStateFences`].
fn trust_stored_state(situation: &mut Situation) {
    for id in situation.others().filter(|id| situation[*id].database.takes_writes()).collect::<Vec<_>>() {
        situation.regions[ACTIVE.0].traffic = Traffic::Here;
        let region = &mut situation.regions[id.0];
        (region.traffic, region.standing, region.extra) = (Traffic::Elsewhere, Standing::Replaced, Writes::None);
    }
}

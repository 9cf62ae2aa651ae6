//! Builds the situation of a unit from the probes and the journal. Nothing else builds one.
//!
//! The readers of a service's probes, `Observed` and `Names`, are private to this folder. What decides, acts and tells
//! gets plain values: the `Assessment`, and the `Evidence` of a direction.

pub(crate) mod alert_state;
pub(crate) mod circumstances;
pub(crate) mod control;
pub(crate) mod delays;
pub(crate) mod evidence;
pub(crate) mod fault;
pub(crate) mod fences;
pub(crate) mod held_up;
pub(crate) mod identity;
pub(crate) mod local_failover;
pub(crate) mod lost_primary;
mod member;
pub(crate) mod moved;
mod names;
pub(crate) mod other_rejoin;
pub(crate) mod parts;
pub(crate) mod progress;
mod promoted_logs;
mod region;
pub(crate) mod run;
pub(crate) mod servers;
pub(crate) mod serving;
pub(crate) mod shared_servers;
mod source_data;
pub(crate) mod standby;
mod standing;
pub(crate) mod track;
pub(crate) mod worsening;
pub(crate) mod writers;
mod writes;

use std::sync::Arc;

use self::identity::has_lost_data;
use self::member::observe_member;
use self::servers::Observed;
use self::writes::measure;
use crate::decide::context::Inputs;
use crate::decide::placement::action::Action;
use crate::decide::placement::amount::Amount;
use crate::decide::placement::decided::{DecidedUnit, UnitKey};
use crate::decide::placement::decision::ServiceDecision;
use crate::decide::placement::observe::progress::unit_key;
use crate::decide::placement::service_state::{
    ACTIVE, Data, Database, RegionId, ServiceState, Traffic, UnitRegionId, Writes,
};
use crate::decide::placement::situation::{Losses, ServiceId};
use crate::decide::placement::work::{RequiredWork, required_work};
use crate::decide::regions::stored::{Direction, active_directions, open_incident};
use crate::model::{Now, ProbeName, RegionName, ReplicationPair, ScenarioSettings, ServiceName, Settings};

/// A member and the decision of its unit, with the names and the amounts that people need.
pub(crate) struct Assessment<'a> {
    pub(crate) member: ServiceState,
    pub(crate) decision: ServiceDecision,
    /// The directions that leave the active region. There is at least one.
    pub(crate) directions: Vec<Direction<'a>>,
    pub(crate) unit: Arc<DecidedUnit>,
    id: ServiceId,
}

impl<'a> Assessment<'a> {
    /// Returns `None` if `directions` are not those of a member.
    pub(crate) fn new(unit: Arc<DecidedUnit>, directions: Vec<Direction<'a>>) -> Option<Self> {
        let id = *unit.ids.get(directions.first()?.service())?;
        let (member, decision) = (unit.situation.member(id).clone(), unit.decision.for_service(&unit.situation, id));
        let mut assessment = Self { member, decision, directions, unit, id };
        assessment.rank_by_stated_loss();
        Some(assessment)
    }

    /// Ranks the choices beyond the RPO by what a page says that they lose. That includes what the other members have seen.
    fn rank_by_stated_loss(&mut self) {
        if self.decision.choices.iter().all(|choice| choice.loss <= Writes::WithinRpo) {
            return;
        }
        let losses: Vec<Amount> = self.member.all().map(|region| self.loss(region)).collect();
        for choice in &mut self.decision.choices {
            choice.rank = losses.iter().filter(|loss| **loss < losses[choice.region.0]).count();
        }
    }

    pub(crate) fn required_work(&self) -> RequiredWork {
        required_work(&self.member, &self.decision)
    }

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
        self.member.others().find(|id| self.direction(*id).index == direction.index)
    }

    /// True while a run makes the active region the primary again, so that the servers are expected to disagree.
    pub(crate) fn is_being_set_right(&self, inputs: Inputs<'_>) -> bool {
        inputs.ledger.active_run_of(self.service()).is_some_and(|run| run.is_reinstatement() && !run.is_parked())
    }

    pub(crate) fn is_unit_moving_to(&self, region: RegionId) -> bool {
        self.unit.situation.destination_of(&self.member) == Some(region)
    }

    /// Returns another member that works where it is, and would lose more than its RPO if the unit went to this region.
    pub(crate) fn served_member_at_loss(&self, region: RegionId) -> Option<&ServiceName> {
        let (situation, unit_region) = (&self.unit.situation, self.member.unit_regions[region.0]);
        let working = situation.working();
        let loses =
            |other: &ServiceState| other.region_at(unit_region).is_some_and(|id| other[id].lacks > Writes::WithinRpo);
        let mut others = self.unit.ids.iter().filter(|(_, id)| **id != self.id);
        others.find(|(_, id)| working[id.0] && loses(situation.member(**id))).map(|(service, _)| service)
    }

    /// Returns the amount behind [`ServiceState::writes_only_in`].
    pub(crate) fn amount_only_in(&self, holder: RegionId, other: RegionId) -> Amount {
        let reading = &self.unit.readings[self.id.0];
        let of_others = |losses: &Losses<Amount>| losses.beside(&self.member).unwrap_or(Amount::None);
        let unit_regions = &self.member.unit_regions;
        match holder {
            _ if holder == other => Amount::None,
            ACTIVE => reading.lacks[other.0].max(of_others(&self.unit.lacks[&unit_regions[other.0]])),
            // A service that stays leaves the databases of the others as they are, unless it ends their move.
            _ if other == ACTIVE && !self.is_unit_moving_to(holder) => reading.extra[holder.0],
            _ => reading.extra[holder.0].max(of_others(&self.unit.extra[&unit_regions[holder.0]])),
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
            let (direction, mut region) = (Direction { scenario: &scenario, ..whole }, self.member[id]);
            if region.data == Data::AheadOfActive && is_loss_located && !has_lost_data(inputs, now, direction) {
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

    /// Returns the most that the choice of a region gives up of any other's writes. A third region may have all that the
    /// active one wrote before it became a primary, and its own writes besides.
    pub(crate) fn loss(&self, region: RegionId) -> Amount {
        let clients = self.member.others().filter(|holder| self.member[*holder].data != Data::Tested);
        let since = clients.map(|holder| self.amount_only_in(holder, region)).max().unwrap_or(Amount::None);
        let most = self.member.all().map(|holder| self.amount_only_in(holder, region)).max().unwrap_or(Amount::None);
        match (self.amount_only_in(ACTIVE, region), since) {
            (Amount::UpTo(before), Amount::UpTo(since)) => most.max(Amount::UpTo(before.saturating_add(since))),
            _ => most,
        }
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
    let Some(key) = unit_key(inputs, *directions.first()?) else { return assess_alone(inputs, now, directions) };
    let earlier = inputs.decider.decided.borrow_mut().take(now.mono, &key);
    let unit = match earlier.and_then(|unit| Some((*unit.ids.get(service)?, unit))) {
        // This evaluation may have changed the service's journal since.
        Some((id, mut unit)) => {
            let (member, reading) = observe_member(inputs, now, id, &directions);
            if (&member, &reading) != (unit.situation.member(id), &unit.readings[id.0]) {
                let unit = Arc::make_mut(&mut unit);
                (unit.situation.members[id.0], unit.readings[id.0]) = (member, reading);
                unit.decide();
            }
            unit
        }
        None => Arc::new(observe_unit(inputs, now, &key)),
    };
    inputs.decider.decided.borrow_mut().insert(key, Arc::clone(&unit));
    Assessment::new(unit, directions)
}

/// Like [`assess`], but reads the rest of the unit only if a part of this member is out of place.
pub(crate) fn assess_if_needed<'a>(
    settings: &'a Settings,
    inputs: Inputs<'_>,
    now: Now,
    directions: &[Direction<'a>],
) -> Option<Assessment<'a>> {
    let alone = assess_alone(inputs, now, directions.to_vec())?;
    let is_at_rest = || {
        let RequiredWork { action, standby_work, .. } = alone.required_work();
        action == Action::Stay && standby_work.is_empty() && alone.member.outage.is_none()
    };
    if unit_key(inputs, directions[0]).is_none() || is_at_rest() {
        return Some(alone);
    }
    assess(settings, inputs, now, alone.service())
}

/// Like [`assess`], as if the service of these active directions shared nothing.
pub(crate) fn assess_alone<'a>(inputs: Inputs<'_>, now: Now, directions: Vec<Direction<'a>>) -> Option<Assessment<'a>> {
    let mut unit = DecidedUnit::default();
    unit.add(directions.first()?.service(), observe_member(inputs, now, unit.next_id(), &directions));
    unit.decide();
    Assessment::new(Arc::new(unit), directions)
}

fn observe_unit(inputs: Inputs<'_>, now: Now, (first_service, region): &UnitKey) -> DecidedUnit {
    let (units, mut unit) = (inputs.decider.units(), DecidedUnit::default());
    for service in units.group_of(first_service) {
        let directions = active_directions(inputs.settings, inputs, service);
        let Some(&first) = directions.first() else { continue };
        let (home, observed) = (&first.pair.from, Observed::new(inputs, now, first));
        // Just after a run, as one that fences the old side, no database is known. That must not free the name.
        let database = || observed.source_before_run().unwrap_or_else(|| observed.source());
        if home == region {
            unit.add(service, observe_member(inputs, now, unit.next_id(), &directions));
        } else if open_incident(inputs, &directions).is_none()
            && matches!(database(), Database::Writable | Database::Absent)
            && observed.traffic(home) == Traffic::Here
        {
            unit.situation.elsewhere = units.region_number(home).map(UnitRegionId);
            unit.elsewhere = Some((service.clone(), home.clone()));
        }
    }
    unit.decide();
    unit
}

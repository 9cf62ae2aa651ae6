//! Decides where a unit runs. It is asked again whenever a fact changes, also during a move.
//!
//! A unit that serves is left where it is. Any other takes its cheapest choice if that is within the RPO, and otherwise
//! a person is asked. Whether a run may start at this moment is a matter for `admit`.

use crate::decide::placement::adoption::adopted_region;
use crate::decide::placement::choices::{Choice, Choices, needs_router, own_choice};
use crate::decide::placement::ending::{Ending, ending, ending_of_follower, may_replace};
use crate::decide::placement::service_state::{
    ACTIVE, Database, Machines, Move, MoveKind, MoveProgress, MoveStage, RegionId, Router, ServiceState, UnitRegionId,
    Writes,
};
use crate::decide::placement::situation::{Phase, ServiceId, Situation, UnitMove};

/// The decision of a whole unit. [`Self::for_service`] translates it for one member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Decision {
    choices: Choices,
    /// The regions to which a failover would go, the best first.
    targets: Vec<UnitRegionId>,
    /// The reason to give up the move, and the member whose run ends first. The others end with it.
    ending: Option<(ServiceId, Ending)>,
    adopted: Option<UnitRegionId>,
}

/// The decision of a unit, in the regions of one member.
#[derive(Clone, Debug)]
pub(crate) struct ServiceDecision {
    pub(crate) relocation: Relocation,
    /// There is one for each region.
    pub(crate) choices: Vec<Choice>,
    /// The region to which the unit fails over in an outage.
    pub(crate) target: Option<RegionId>,
}

/// Whether the unit is changing its region, and what that means for one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relocation {
    /// No move has begun.
    Remain,
    /// A move there is under way, and goes on.
    Move(RegionId),
    /// The databases have moved there, and the remaining members follow.
    Join(RegionId),
    /// People have moved the unit there.
    Adopt(RegionId),
    /// The move under way is ended. The next decision follows from the state that it leaves.
    GiveUp(Ending),
}

impl Relocation {
    pub(crate) fn destination(self) -> Option<RegionId> {
        match self {
            Self::Move(region) | Self::Join(region) => Some(region),
            Self::Remain | Self::Adopt(_) | Self::GiveUp(_) => None,
        }
    }
}

impl ServiceDecision {
    pub(crate) fn choice(&self, region: RegionId) -> Choice {
        *self.choices.iter().find(|choice| choice.region == region).expect("each region has a choice")
    }
}

pub(crate) fn decide(situation: &Situation) -> Decision {
    let choices = Choices::new(situation);
    let serving = situation
        .members
        .iter()
        .find_map(|member| Some(member.unit_regions[member.other_serving_primaries().next()?.0]));
    let targets = serving.into_iter().chain(choices.unit_regions()).collect();
    let ending = review(situation, &choices);
    let adopted = adopted_region(situation, &choices);
    Decision { choices, targets, ending, adopted }
}

impl Decision {
    pub(crate) fn for_service(&self, situation: &Situation, id: ServiceId) -> ServiceDecision {
        let member = situation.member(id);
        let ongoing = situation.ongoing.and_then(|ongoing| Some((ongoing.phase, member.region_at(ongoing.to)?)));
        let relocation = match (self.ending, ongoing) {
            (Some((lead, ending)), _) if lead == id => Relocation::GiveUp(ending),
            (_, Some((Phase::Arrived, to))) => Relocation::Join(to),
            (_, Some((_, to))) => Relocation::Move(to),
            (_, None) => self
                .adopted
                .and_then(|unit_region| member.region_at(unit_region))
                .map_or(Relocation::Remain, Relocation::Adopt),
        };
        let target = self
            .targets
            .iter()
            .filter_map(|unit_region| member.region_at(*unit_region))
            .find(|region| *region != ACTIVE);
        ServiceDecision { relocation, choices: self.choices.of(situation, id), target }
    }
}

/// The reason that a failover to a region does not start, although that region is fit and has the active one's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Objection {
    /// It would fence the clients' side, and could not move them.
    RouterFails,
    /// It would stop the application, and could not start another.
    TargetIsSilent,
    /// It would overwrite a record that leads to none of the regions.
    RecordLeadsElsewhere,
    /// It would take the clients from this region.
    OtherServes(RegionId),
    /// It would give up more of this region's writes than the RPO allows.
    WritesElsewhere(RegionId),
    /// Another service of the unit could not serve there.
    TakesDownService,
    /// It would give up more of another service's writes than the RPO allows.
    WritesOfOtherService,
}

pub(crate) fn failover_objection(member: &ServiceState, choice: Choice) -> Option<Objection> {
    let to = choice.region;
    // A target that has just stopped answering has another obstacle, which the other guards do not see yet.
    if member.router == Router::Fails && needs_router(member, to) {
        return Some(Objection::RouterFails);
    }
    // With the active region lost too, an attempt costs nothing.
    if member[to].is_silent() && member[ACTIVE].machines == Machines::Answer {
        return Some(Objection::TargetIsSilent);
    }
    if member.router == Router::LeadsElsewhere {
        return Some(Objection::RecordLeadsElsewhere);
    }
    if let Some(other_primary) = member.other_serving_primaries().find(|other_primary| *other_primary != to) {
        return Some(Objection::OtherServes(other_primary));
    }
    let has_more = |holder: &RegionId| member.writes_only_in(*holder, to) > Writes::WithinRpo;
    if let Some(holder) = member.others().find(has_more) {
        Some(Objection::WritesElsewhere(holder))
    } else if choice.taken_down.is_some() {
        Some(Objection::TakesDownService)
    } else {
        (choice.loss_of_others > Writes::WithinRpo).then_some(Objection::WritesOfOtherService)
    }
}

/// Returns the reason to give up the unit's move.
///
/// Once a client has written to the target, no other region is considered: going there would lose those writes, and a
/// move that is merely stuck loses none.
fn review(situation: &Situation, choices: &Choices) -> Option<(ServiceId, Ending)> {
    let UnitMove { phase: Phase::Open(id), to } = situation.ongoing? else { return None };
    let is_written_to = is_written_to(situation, to);
    let (lead, own_choices) = (situation.member(id), choices.of(situation, id));
    let stay = own_choices.iter().find(|choice| choice.region == ACTIVE)?;
    let alternatives = if is_written_to { &[] } else { own_choices.as_slice() };
    let own = ending(lead, lead.current_move()?, alternatives, stay.loss_of_others);
    let for_others = || match is_other_target_lost(situation, id) {
        true => Some(ACTIVE),
        false if is_written_to => None,
        false => lead.region_at(way_out_of_other(situation, choices, id)?),
    };
    let of_follower = |other: ServiceId| {
        let member = situation.member(other);
        let has_own_database = member.databases.iter().any(|own| !lead.databases.contains(own));
        Some((other, ending_of_follower(member, member.current_move().filter(|_| has_own_database)?)?))
    };
    let for_fence = || needs_new_fence(situation, lead).then_some(Ending::FenceFailed);
    let of_lead = own.or_else(|| for_others().map(Ending::BetterChoice)).or_else(for_fence);
    of_lead.map(|ending| (id, ending)).or_else(|| situation.ids().find_map(of_follower))
}

/// True if the lead waits for a member whose fence has failed. Only a new move of the whole unit tries that fence again.
///
/// That pages for every member, so it is done once, at the last moment that meets the RTO (right.toml: "the failed fence of
/// a member").
fn needs_new_fence(situation: &Situation, lead: &ServiceState) -> bool {
    let has_fence_failed = |member: &ServiceState| {
        member.current_move().is_some_and(|current| current.progress == MoveProgress::FenceFailed)
    };
    lead.current_move().is_some_and(|current| current.stage != MoveStage::Routed && !lead[current.to].was_tried)
        && lead.outage.is_some_and(|outage| outage.is_late)
        && situation.members.iter().any(has_fence_failed)
}

/// Returns a region in which every member could serve, if the run of one that does not lead is in lasting trouble.
///
/// Which member leads is chance, so it must not decide whether the unit recovers. The lead's own run may only wait for
/// the other's, and shows no trouble.
fn way_out_of_other(situation: &Situation, choices: &Choices, lead: ServiceId) -> Option<UnitRegionId> {
    let moves = || situation.ids().filter_map(|id| Some((id, situation.member(id).current_move()?)));
    let is_ordered = situation.member(lead).current_move()?.kind == MoveKind::Ordered;
    if moves().any(|(_, current)| current.stage == MoveStage::Routed) {
        return None;
    }
    let (id, current) = moves().find(|(id, current)| {
        *id != lead
            && matches!(current.progress, MoveProgress::Stuck | MoveProgress::Overdue | MoveProgress::TargetLost)
    })?;
    // A member that goes along has an ordered run, whoever has started the move.
    let current = if is_ordered { current } else { Move { kind: MoveKind::Failover, ..current } };
    let member = situation.member(id);
    let better = choices.of(situation, id).into_iter().filter(|other| may_replace(member, current, *other));
    let suits_all_with_hope = |unit_region: &UnitRegionId| {
        situation.members.iter().all(|member| suits(member, *unit_region) || is_beyond_hope(member))
    };
    better.map(|other| member.unit_regions[other.region.0]).find(suits_all_with_hope)
}

/// True if a member has lost its databases in every region, and the time that its RTO leaves for their return is over.
/// It then keeps no other member from going back (right.toml: "a member goes back without one that is lost everywhere").
fn is_beyond_hope(member: &ServiceState) -> bool {
    member.outage.is_some_and(|outage| outage.is_late) && member.all().all(|id| member[id].database == Database::Down)
}

/// True if every member could serve from this region, without a person.
fn suits_all(situation: &Situation, unit_region: UnitRegionId) -> bool {
    situation.members.iter().all(|member| suits(member, unit_region))
}

fn suits(member: &ServiceState, unit_region: UnitRegionId) -> bool {
    let can_stay = (member[ACTIVE].database.can_serve() || member.is_fenced_by_daemon()) && member.has_clients(ACTIVE);
    member
        .region_at(unit_region)
        .is_some_and(|region| own_choice(member, region).is_affordable() && (region != ACTIVE || can_stay))
}

fn is_written_to(situation: &Situation, unit_region: UnitRegionId) -> bool {
    situation
        .members
        .iter()
        .any(|member| member.region_at(unit_region).is_some_and(|own| member[own].extra != Writes::None))
}

/// True if the unit's move would be given up for a region that suits all members, should its trouble last.
pub(crate) fn can_turn_back(situation: &Situation) -> bool {
    let Some(UnitMove { phase: Phase::Open(lead), to }) = situation.ongoing else { return false };
    situation.member(lead).current_move().is_some_and(|current| current.kind != MoveKind::Ordered)
        && !is_written_to(situation, to)
        && situation.by_loss.iter().any(|unit_region| *unit_region != to && suits_all(situation, *unit_region))
}

/// True if another member has lost a target that the lead does not use, and could still serve where it is.
///
/// The lead's run then shows no trouble: it only waits for that member, whom the move may have stopped already.
fn is_other_target_lost(situation: &Situation, lead: ServiceId) -> bool {
    let is_lost = |member: &ServiceState| {
        member.current_move().is_some_and(|current| current.progress == MoveProgress::TargetLost)
    };
    let can_stay = |member: &ServiceState| {
        member.current_move().is_none_or(|current| current.stage < MoveStage::Promoted)
            && (member[ACTIVE].database.can_serve() || member.is_fenced_by_daemon())
    };
    !is_lost(situation.member(lead)) && situation.members.iter().any(is_lost) && situation.members.iter().all(can_stay)
}

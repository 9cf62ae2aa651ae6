//! Decides where a unit runs. It is asked again whenever a fact changes, also during a move.
//!
//! A unit that serves is left where it is. Any other takes its cheapest choice if that is within the RPO, and otherwise
//! a person is asked. Whether a run may start at this moment is a matter for `admit`.

use crate::decide::placement::adoption::adopted_place;
use crate::decide::placement::choices::{Choice, Choices, Obstacle, own_choice};
use crate::decide::placement::member::{
    ACTIVE, Database, Fitness, Member, Move, MoveKind, MoveStage, OutageStage, Pace, Place, RegionId, Router, Writes,
};
use crate::decide::placement::situation::{MemberId, Phase, Situation, UnitMove};

#[derive(Clone, Debug, Default)]
pub(crate) struct Decision {
    choices: Choices,
    /// The regions to which a failover would go, the best first.
    targets: Vec<Place>,
    /// The reason to give up the move, and the member whose run ends first. The others end with it.
    ending: Option<(MemberId, Ending)>,
    adopted: Option<Place>,
}

/// The decision of a unit, in the regions of one member.
#[derive(Clone, Debug)]
pub(crate) struct Ruling {
    pub(crate) course: Course,
    /// There is one for each region.
    pub(crate) choices: Vec<Choice>,
    /// The region to which the unit fails over in an outage.
    pub(crate) target: Option<RegionId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Course {
    /// No move has begun.
    Remain,
    Move(RegionId),
    /// The databases have moved there, and the remaining members follow.
    Join(RegionId),
    /// People have moved the unit there.
    Adopt(RegionId),
    GiveUp(Ending),
}

/// The reason for which a run is ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// It would only delay the failover.
    ActiveIsDown,
    /// The active region needs a run of its own.
    ActiveIsFenced,
    TrafficIsAstray,
    UnitMoves,
    /// A switchover cannot finish without the database that it leaves.
    SourceIsLost,
    /// Only a failover can still meet the RTO.
    OutOfTime,
    /// A new failover tries the fence again.
    FenceFailed,
    /// The old side has too many new writes to leave behind.
    Overtaken,
    /// The loss that a person has accepted can be avoided now.
    SourceIsBack,
    /// People have meanwhile moved the service to this third region.
    OtherServes(RegionId),
    /// Its target has an obstacle, and this region can serve.
    BetterChoice(RegionId),
}

impl Course {
    pub(crate) fn destination(self) -> Option<RegionId> {
        match self {
            Self::Move(region) | Self::Join(region) => Some(region),
            Self::Remain | Self::Adopt(_) | Self::GiveUp(_) => None,
        }
    }
}

impl Ruling {
    pub(crate) fn choice(&self, region: RegionId) -> Choice {
        *self.choices.iter().find(|choice| choice.region == region).expect("each region has a choice")
    }
}

pub(crate) fn decide(situation: &Situation) -> Decision {
    let choices = Choices::new(situation);
    let serving = situation.members.iter().find_map(|member| Some(member.places[member.serving_rivals().next()?.0]));
    let targets = serving.into_iter().chain(choices.places()).collect();
    let ending = review(situation, &choices);
    let adopted = adopted_place(situation, &choices);
    Decision { choices, targets, ending, adopted }
}

impl Decision {
    pub(crate) fn ruling(&self, situation: &Situation, id: MemberId) -> Ruling {
        let member = situation.member(id);
        let ongoing = situation.ongoing.and_then(|ongoing| Some((ongoing.phase, member.region_at(ongoing.to)?)));
        let course = match (self.ending, ongoing) {
            (Some((lead, ending)), _) if lead == id => Course::GiveUp(ending),
            (_, Some((Phase::Arrived, to))) => Course::Join(to),
            (_, Some((_, to))) => Course::Move(to),
            (_, None) => self.adopted.and_then(|place| member.region_at(place)).map_or(Course::Remain, Course::Adopt),
        };
        let target = self.targets.iter().filter_map(|place| member.region_at(*place)).find(|region| *region != ACTIVE);
        Ruling { course, choices: self.choices.of(situation, id), target }
    }
}

/// The reason that a failover to a region does not start, although that region is fit and has the active one's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Objection {
    /// It would fence the clients' side, and could not move them.
    RouterFails,
    /// It would overwrite a record that leads to none of the regions.
    RecordLeadsElsewhere,
    /// It would take the clients from this region.
    OtherServes(RegionId),
    /// It would give up more of this region's writes than the RPO allows.
    WritesElsewhere(RegionId),
    /// Another service of the unit could not serve there.
    StrandsMember,
    /// It would give up more of another service's writes than the RPO allows.
    WritesOfMember,
}

pub(crate) fn failover_objection(member: &Member, choice: Choice) -> Option<Objection> {
    let to = choice.region;
    if choice.obstacle == Some(Obstacle::Router) {
        return Some(Objection::RouterFails);
    }
    if member.router == Router::LeadsElsewhere {
        return Some(Objection::RecordLeadsElsewhere);
    }
    if let Some(rival) = member.serving_rivals().find(|rival| *rival != to) {
        return Some(Objection::OtherServes(rival));
    }
    let has_more = |holder: &RegionId| member.writes_only_in(*holder, to) > Writes::WithinRpo;
    if let Some(holder) = member.others().find(has_more) {
        Some(Objection::WritesElsewhere(holder))
    } else if choice.stranded.is_some() {
        Some(Objection::StrandsMember)
    } else {
        (choice.loss_of_others > Writes::WithinRpo).then_some(Objection::WritesOfMember)
    }
}

/// A move goes on for as long as nothing better is open.
fn review(situation: &Situation, choices: &Choices) -> Option<(MemberId, Ending)> {
    let UnitMove { phase: Phase::Open(id), to } = situation.ongoing? else { return None };
    let has_written = |member: &Member| member.region_at(to).is_some_and(|target| member[target].extra != Writes::None);
    let alternatives = if situation.members.iter().any(has_written) { Vec::new() } else { choices.of(situation, id) };
    let lead = situation.member(id);
    Some((id, ending(lead, lead.current_move()?, &alternatives)?))
}

fn ending(member: &Member, current: Move, alternatives: &[Choice]) -> Option<Ending> {
    let target = member[current.to];
    let is_reversible = current.stage < MoveStage::Promoted && target.database != Database::Writable;
    let has_lost_database =
        member.outage.is_some_and(|outage| outage.stage != OutageStage::Passing && !outage.spares_databases);
    let can_fail_over =
        target.fitness == Fitness::Ready && target.lacks <= Writes::WithinRpo && member.router == Router::Works;
    let stay = own_choice(member, ACTIVE);
    // An operator may take the clients from a region that serves, but has not seen what it takes while the move waits.
    let is_fresh_order = current.kind == MoveKind::Ordered && matches!(current.pace, Pace::Advancing | Pace::Halted);
    let rival = member.serving_rivals().find(|id| *id != current.to && !is_fresh_order);
    let is_old_side_fuller =
        !is_reversible && target.lacks > Writes::WithinRpo && member.serves(ACTIVE) && stay.is_affordable();
    match (current.kind, current.pace) {
        _ if current.stage == MoveStage::Routed => None,
        _ if rival.is_some() => rival.map(Ending::OtherServes),
        _ if is_loss_avoidable(member, current) => Some(Ending::SourceIsBack),
        (MoveKind::Planned, _) if current.stage == MoveStage::Preparing && has_lost_database => {
            Some(Ending::ActiveIsDown)
        }
        (MoveKind::Lossless, _) if is_reversible && current.is_source_lost => Some(Ending::SourceIsLost),
        (MoveKind::Lossless, Pace::Overdue) if is_reversible && can_fail_over => Some(Ending::OutOfTime),
        (_, Pace::Advancing | Pace::Halted) => None,
        (_, Pace::SourceLost) => is_reversible.then_some(Ending::SourceIsLost),
        (_, Pace::FenceFailed) => Some(Ending::FenceFailed),
        (_, Pace::Overtaken) => (member.serves(ACTIVE) && stay.is_affordable()).then_some(Ending::Overtaken),
        (MoveKind::Failover, Pace::Stuck | Pace::Overdue) if is_old_side_fuller => Some(Ending::Overtaken),
        (_, Pace::Stuck | Pace::Overdue | Pace::TargetLost) => {
            let better = alternatives.iter().find(|other| may_replace(member, current, **other))?;
            Some(Ending::BetterChoice(better.region))
        }
    }
}

/// True if the move gives up writes that were accepted as lost with their database, and the clients can have it again.
fn is_loss_avoidable(member: &Member, current: Move) -> bool {
    let (stay, target) = (own_choice(member, ACTIVE), member[current.to]);
    // A fenced server has not shown that it takes writes, so it gets one chance in an outage.
    let can_take_writes =
        member[ACTIVE].database == Database::Writable || (member.is_fenced_by_daemon() && !target.was_tried);
    // Until its promotion, the target can still catch up and take over from an application that fails.
    let is_worth_staying = stay.obstacle.is_none() || (stay.is_offered() && current.stage < MoveStage::Promoted);
    current.is_acceptance_outdated
        && can_take_writes
        && is_worth_staying
        && member.has_clients(ACTIVE)
        && target.extra == Writes::None
        && stay.loss <= Writes::WithinRpo
}

/// True if the daemon may give up a move that does not finish, in favor of another choice.
fn may_replace(member: &Member, current: Move, other: Choice) -> bool {
    let is_lost = current.pace == Pace::TargetLost;

    if other.region == current.to || other.obstacle.is_some() || member.serves(current.to) {
        return false;
    }
    // An operator's choice stands, unless it leaves the clients at a fence.
    let has_cut_off_clients = other.region == ACTIVE
        && current.stage > MoveStage::Preparing
        && (member.router == Router::Fails || current.pace == Pace::Overdue);
    if current.kind == MoveKind::Ordered && !is_lost && !has_cut_off_clients {
        return false;
    }
    if other.region == ACTIVE {
        let needs_nobody = member[ACTIVE].database.can_serve() || member.is_fenced_by_daemon();
        return needs_nobody && other.is_affordable() && member.has_clients(ACTIVE);
    }
    // What has stopped a step is likely to stop it in a third region too, so that is tried last. A promoted target is
    // given up only for one within the RPO, because it may yet finish the move.
    let is_worth_trying = is_lost || (current.pace == Pace::Overdue && member.router == Router::Works);
    is_worth_trying && (other.is_affordable() || (is_lost && current.stage < MoveStage::Promoted))
}

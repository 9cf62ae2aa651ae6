//! The regions from which a unit could serve, each with its obstacle and its cost. Staying is one of them.

use crate::decide::placement::service_state::{
    ACTIVE, Application, Clients, Data, Database, Fitness, Machines, MoveProgress, MoveStage, Region, RegionId, Router,
    Run, ServiceState, Succession, Traffic, UnitRegionId, Writes,
};
use crate::decide::placement::situation::{Losses, Phase, ServiceId, Situation};

/// To serve from one region, as it concerns one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Choice {
    pub(crate) region: RegionId,
    pub(crate) obstacle: Option<Obstacle>,
    /// The most that it gives up of any other region's writes.
    pub(crate) loss: Writes,
    /// The part of that in the databases which only other members use.
    pub(crate) loss_of_others: Writes,
    pub(crate) taken_down: Option<TakenDown>,
    /// Its place by the exact loss. The assessment of a member corrects that by the amounts that its pages state.
    pub(crate) rank: usize,
}

/// A service that a move would take down, or must not take along.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TakenDown {
    Service(ServiceId),
    /// The one that serves from yet another region.
    ServiceElsewhere,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Down,
    /// Its database is empty, or is not the service's.
    OtherData,
    /// It fails a requirement, a veto applies, or it is half rejoined.
    Unfit,
    /// The clients cannot be sent there, so the attempt would only cut them off.
    Router,
    /// The move there does not finish.
    Stuck,
    /// Another service of the unit could not serve there.
    OtherService,
    Application,
    PartMissing,
}

impl Obstacle {
    /// True if a person may choose the region all the same.
    pub(crate) fn can_be_overruled(self) -> bool {
        matches!(self, Self::Application | Self::PartMissing)
    }
}

impl Choice {
    /// True if the daemon may take it without being told to accept a loss. Unknown is never within the RPO.
    pub(crate) fn is_affordable(self) -> bool {
        self.obstacle.is_none() && self.loss <= Writes::WithinRpo
    }

    fn hindrance(self) -> Hindrance {
        match self.obstacle {
            None => Hindrance::None,
            Some(obstacle) if obstacle.can_be_overruled() => Hindrance::NeedsPerson,
            Some(_) => Hindrance::Total,
        }
    }

    pub(crate) fn is_offered(self) -> bool {
        self.obstacle.is_none_or(Obstacle::can_be_overruled)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Hindrance {
    None,
    NeedsPerson,
    Total,
}

/// The choices of a unit, the best first: least loss, then where the clients are, then least time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Choices(Vec<Candidate>);

#[derive(Clone, Debug)]
struct Candidate {
    unit_region: UnitRegionId,
    taken_down: Vec<TakenDown>,
    losses: Losses<Writes>,
    order: Order,
}

/// What orders the choices: the first field in which two differ decides. Each field is that of the member for which it
/// is worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Order {
    /// What stands in the way. If several members are down, a region counts as open once it helps one of them.
    hindrance: Hindrance,
    /// A region with data that the active one has lost comes first, unless another member has no true copy there.
    data: Data,
    exceeds_rpo: bool,
    /// The number of members that could not serve there.
    left_down: usize,
    /// Beyond the RPO, the exact amount matters more than what follows.
    excess: (Writes, Option<usize>),
    /// Within the RPO, a standby that refuses a client costs more than a few writes do. It is never an obstacle.
    is_unlike: bool,
    loss: Writes,
    /// A failing health check is no obstacle if the loss of the primary may explain it. A region whose check passes is
    /// still the safer one.
    has_failing_check: bool,
    succession: Succession,
    was_tried: bool,
    needs_promotion: bool,
    lacks_clients: bool,
    has_failed_first: bool,
    rank: usize,
}

impl Choices {
    pub(crate) fn new(situation: &Situation) -> Self {
        let working = situation.working();
        let ranks = 0..situation.by_loss.len();
        let mut candidates: Vec<_> = ranks.filter_map(|rank| candidate(situation, &working, rank)).collect();
        candidates.sort_by_key(|candidate| candidate.order);
        Self(candidates)
    }

    pub(crate) fn unit_regions(&self) -> impl Iterator<Item = UnitRegionId> {
        self.0.iter().map(|candidate| candidate.unit_region)
    }

    /// Returns them with the obstacles of one member. Those that would not help it come last.
    pub(crate) fn of(&self, situation: &Situation, id: ServiceId) -> Vec<Choice> {
        let member = situation.member(id);
        // Another service of the unit serves from elsewhere, and a name that both use has followed it. To stay would
        // take that name back, and so take the other service down.
        let has_name_left = situation
            .elsewhere
            .and_then(|unit_region| member.region_at(unit_region))
            .is_some_and(|other| member.clients(other) == Clients::AtOther);
        let others = situation.ids().filter(|other| *other != id).map(|other| situation.member(other));
        let routed: Vec<&ServiceState> = match member.current_move() {
            Some(_) => others.filter(|other| has_sent_clients(other, member)).collect(),
            None => Vec::new(),
        };
        // Another service on this database has already switched its traffic, and such a move always finishes. Only an
        // operator's order to stay takes the whole unit back. That is of no use to a service that has left because it
        // failed there, and the daemon does not order it for a run that is in trouble.
        let is_bound = |region: RegionId| {
            member.current_move().is_some_and(|own| {
                let has_failed_there = member.outage.is_some_and(|outage| outage.spares_databases);
                let may_stay = |other: &&ServiceState| {
                    own.progress == MoveProgress::Advancing && other.outage.is_none() && !has_failed_there
                };
                own.to != region && !routed.is_empty() && !(region == ACTIVE && routed.iter().all(may_stay))
            })
        };
        let has_unit_left = has_name_left
            || situation
                .ongoing
                .is_some_and(|ongoing| ongoing.phase == Phase::Arrived || member.current_move().is_none());
        let choice = |candidate: &Candidate| {
            let own = own_choice(member, member.region_at(candidate.unit_region)?);
            let taken_down = candidate.taken_down.iter().copied().find(|other| *other != TakenDown::Service(id));
            let splits_unit = taken_down.is_some() || is_bound(own.region) || (own.region == ACTIVE && has_unit_left);
            let obstacle = match own.obstacle {
                None | Some(Obstacle::Application | Obstacle::PartMissing) if splits_unit => {
                    Some(Obstacle::OtherService)
                }
                obstacle => obstacle,
            };
            let loss_of_others = candidate.losses.beside(member).unwrap_or(Writes::None);
            Some(Choice { obstacle, loss: own.loss.max(loss_of_others), loss_of_others, taken_down, ..own })
        };
        let mut choices: Vec<Choice> = self.0.iter().filter_map(choice).collect();
        choices.sort_by_key(|choice| choice.hindrance());
        choices
    }
}

/// True if `other` shares a database with `member`, and its move goes on after the router has accepted the change.
fn has_sent_clients(other: &ServiceState, member: &ServiceState) -> bool {
    other.router == Router::Works
        && other.current_move().is_some_and(|current| {
            (current.stage, current.progress) == (MoveStage::Routed, MoveProgress::Advancing) && !current.is_ending
        })
        && other.databases.iter().any(|shared| member.databases.contains(shared))
}

fn candidate(situation: &Situation, working: &[bool], rank: usize) -> Option<Candidate> {
    let (unit_region, members) = (situation.by_loss[rank], &situation.members);
    let choices: Vec<Option<Choice>> =
        members.iter().map(|member| Some(own_choice(member, member.region_at(unit_region)?))).collect();
    let present = || members.iter().zip(&choices).filter_map(|(member, choice)| Some((member, (*choice)?)));
    let regions = || present().map(|(member, choice)| member[choice.region]);
    let hindrance_of = |id: ServiceId| choices[id.0].map_or(Hindrance::Total, Choice::hindrance);
    let taken_down = taken_down(situation, working, unit_region);
    let hindrance = match situation.ids().filter(|id| !working[id.0]).map(hindrance_of).min() {
        Some(least) if taken_down.is_empty() => least,
        Some(_) => Hindrance::Total,
        None => situation.ids().map(hindrance_of).max()?,
    };
    let loss = present().map(|(_, choice)| choice.loss).max()?;
    let has_other_data = |region: &Region| {
        region.data > Data::Service || (region.data == Data::AheadOfActive && region.database != Database::Down)
    };
    let order = Order {
        hindrance,
        data: regions().filter(has_other_data).map(|region| region.data).max().unwrap_or(Data::Service),
        exceeds_rpo: loss > Writes::WithinRpo,
        excess: (loss.max(Writes::WithinRpo), (loss == Writes::BeyondRpo).then_some(rank)),
        left_down: situation.ids().filter(|id| hindrance_of(*id) != Hindrance::None).count(),
        is_unlike: regions().any(|region| region.is_unlike),
        loss,
        has_failing_check: regions().any(|region| region.application == Application::Down),
        succession: regions().map(|region| region.succession).max()?,
        was_tried: regions().any(|region| region.was_tried),
        needs_promotion: regions().any(|region| !matches!(region.database, Database::Writable | Database::Fenced)),
        lacks_clients: present().any(|(member, choice)| !member.has_clients(choice.region)),
        has_failed_first: regions().any(|region| region.has_failed_first),
        rank,
    };
    // Any other choice ends the unit's move for all members, and gives up what each has written to its target.
    let losses = situation.losses(unit_region, |id, region| {
        let member = situation.member(id);
        let at_target = situation.destination_of(member).map(|target| member.writes_only_in(target, region));
        member[region].lacks.max(at_target.unwrap_or(Writes::None))
    });
    Some(Candidate { unit_region, taken_down, losses, order })
}

/// Returns the services that a move to this region would take down. A member that is down already is not among them: it has
/// nothing to lose, and must not keep the others down.
fn taken_down(situation: &Situation, working: &[bool], unit_region: UnitRegionId) -> Vec<TakenDown> {
    let is_taken_down = |id: &ServiceId| {
        let member = situation.member(*id);
        match member.region_at(unit_region).map(|region| member[region].fitness) {
            Some(Fitness::Ready) => false,
            Some(Fitness::Vetoed) => true,
            _ => working[id.0] || is_about_to_work(member),
        }
    };
    let is_move = situation.members.iter().all(|member| member.region_at(unit_region) != Some(ACTIVE));
    let elsewhere = situation
        .elsewhere
        .filter(|elsewhere| is_move && *elsewhere != unit_region)
        .map(|_| TakenDown::ServiceElsewhere);
    situation.ids().filter(is_taken_down).map(TakenDown::Service).chain(elsewhere).collect()
}

/// True for a member that is not seen to work, and has something to lose all the same.
///
/// Just after a run of its own, its database has not been probed, and unknown is not down. And one that is on its way back
/// to the active region will work there in a moment. A move would take that from it, and the next page would ask to undo
/// the move. The same holds for one whose move has made its target ready, and only waits for a name that it shares.
fn is_about_to_work(member: &ServiceState) -> bool {
    let is_returning = matches!(member.run, Some(Run::Reinstate { is_overdue: false, .. }))
        && matches!(member[ACTIVE].database, Database::Fenced | Database::Writable)
        && member.outage.is_none_or(|outage| !outage.spares_databases);
    let has_ready_target = member.current_move().is_some_and(|current| {
        let target = member[current.to];
        (current.stage, current.progress, current.is_ending) == (MoveStage::Promoted, MoveProgress::Advancing, false)
            && (target.database, target.application) == (Database::Writable, Application::Up)
    });
    is_returning || has_ready_target || (member.outage.is_none() && member[ACTIVE].database == Database::Unknown)
}

/// Returns what the member's own parts say about a region.
pub(crate) fn own_choice(member: &ServiceState, region: RegionId) -> Choice {
    let loss = member.all().map(|holder| member.writes_only_in(holder, region)).max().unwrap_or(Writes::None);
    Choice {
        region,
        obstacle: obstacle(member, region),
        loss,
        loss_of_others: Writes::None,
        taken_down: None,
        rank: member[region].rank,
    }
}

fn obstacle(member: &ServiceState, id: RegionId) -> Option<Obstacle> {
    let region = member[id];
    // A database that refuses writes, a part to repair, or our own stop explains a failing application.
    let is_explained = !region.database.can_serve()
        || member.repair().is_some()
        || member.current_move().is_some_and(|current| current.has_stopped_workloads);
    let has_failed = id == ACTIVE && member.outage.is_some() && !is_explained;
    // Without a database, only its machines can show that a region whose application fails is still there.
    let is_gone = has_failed && region.database == Database::Absent && region.machines != Machines::Answer;
    match region.fitness {
        _ if matches!(region.data, Data::Empty | Data::Foreign) => Some(Obstacle::OtherData),
        // Its data may be half copied, and the end of its run does not stop the copy.
        _ if region.is_half_rejoined => Some(Obstacle::Unfit),
        Fitness::PartMissing => Some(Obstacle::PartMissing),
        _ if !region.database.answers() || is_gone => Some(Obstacle::Down),
        Fitness::Unfit | Fitness::Vetoed => Some(Obstacle::Unfit),
        _ if member.router == Router::Fails && needs_router(member, id) => Some(Obstacle::Router),
        _ if is_stuck(member, id) => Some(Obstacle::Stuck),
        Fitness::ApplicationFails => Some(Obstacle::Application),
        Fitness::Ready => (has_failed || (id != ACTIVE && region.is_silent())).then_some(Obstacle::Application),
    }
}

/// True if the region is of use only once the traffic has moved. When the active database is gone there is nobody to
/// cut off, so one standby is made ready while the router recovers. A second one would only wait for the same router.
pub(super) fn needs_router(member: &ServiceState, id: RegionId) -> bool {
    let could_still_serve = matches!(member[ACTIVE].database, Database::Writable | Database::Unspecified)
        || member.is_fenced_by_daemon()
        || member[ACTIVE].machines == Machines::Answer;
    let is_ready = |target: Region| match target.database {
        Database::Absent => target.fitness == Fitness::Ready && target.application == Application::Up,
        database => database == Database::Writable,
    };
    let is_other_ready = member.current_move().is_some_and(|current| current.to != id && is_ready(member[current.to]));
    member[id].traffic != Traffic::Unobserved
        && !member.has_clients(id)
        && (id == ACTIVE || could_still_serve || is_other_ready)
}

fn is_stuck(member: &ServiceState, id: RegionId) -> bool {
    let is_troubled =
        |progress| matches!(progress, MoveProgress::Stuck | MoveProgress::Overdue | MoveProgress::TargetLost);
    member.current_move().is_some_and(|current| current.to == id && is_troubled(current.progress)) && !member.serves(id)
}

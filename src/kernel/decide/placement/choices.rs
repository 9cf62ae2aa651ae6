//! The regions from which a service could serve, each with its obstacle and its cost. Staying is one of them.

use crate::decide::placement::situation::{
    ACTIVE, Data, Database, Fitness, Pace, RegionId, Router, Situation, Traffic, Writes,
};

/// To serve from one region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Choice {
    pub(crate) region: RegionId,
    pub(crate) obstacle: Option<Obstacle>,
    /// The most that it gives up of any other region's writes.
    pub(crate) loss: Writes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Down,
    /// Its database is empty, or is not the service's.
    OtherData,
    /// It fails a requirement, or a veto applies.
    Unfit,
    /// The clients cannot be sent there, so the attempt would only cut them off.
    Router,
    /// The move there does not finish.
    Stuck,
    /// Another service of the unit could not serve there.
    Member,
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

    pub(crate) fn is_offered(self) -> bool {
        self.obstacle.is_none_or(Obstacle::can_be_overruled)
    }
}

/// Returns a choice for each region, the best first: least loss, then where the clients are, then least time.
pub(crate) fn choices(situation: &Situation) -> Vec<Choice> {
    let mut choices: Vec<Choice> = situation.all().map(|region| choice(situation, region)).collect();
    choices.sort_by_key(|choice| {
        let region = situation[choice.region];
        let hindrance = (!choice.is_offered(), choice.obstacle.is_some());
        // Beyond the RPO, the exact amount matters more than anything else.
        let excess = (choice.loss.max(Writes::WithinRpo), (choice.loss == Writes::BeyondRpo).then_some(region.rank));
        // Within the RPO, all services of a unit prefer the region in which all of them can serve.
        let cost = (region.data, excess, region.leaves_member_down, choice.loss);
        let needs_promotion = !matches!(region.database, Database::Writable | Database::Fenced);
        let effort = (needs_promotion, !situation.has_clients(choice.region), region.rank);
        (hindrance, cost, region.standing, region.was_tried, effort)
    });
    choices
}

pub(crate) fn choice(situation: &Situation, region: RegionId) -> Choice {
    let losses = situation.all().map(|holder| situation.writes_only_in(holder, region));
    Choice { region, obstacle: obstacle(situation, region), loss: losses.max().unwrap_or(Writes::None) }
}

fn obstacle(situation: &Situation, id: RegionId) -> Option<Obstacle> {
    let region = situation[id];
    // A database that refuses writes, a part to repair, or our own stop explains a failing application.
    let is_explained = !region.database.can_serve()
        || situation.repair().is_some()
        || situation.current_move().is_some_and(|current| current.has_stopped_workloads);
    let has_failed = id == ACTIVE && situation.outage.is_some() && !is_explained;
    match region.fitness {
        _ if matches!(region.data, Data::Empty | Data::Foreign) => Some(Obstacle::OtherData),
        Fitness::PartMissing => Some(Obstacle::PartMissing),
        _ if !region.database.answers() || (has_failed && region.database == Database::Absent) => Some(Obstacle::Down),
        Fitness::Unfit => Some(Obstacle::Unfit),
        _ if situation.router == Router::Fails && needs_router(situation, id) => Some(Obstacle::Router),
        _ if is_stuck(situation, id) => Some(Obstacle::Stuck),
        _ if region.strands_member || (id == ACTIVE && situation.unit_moves_to.is_some()) => Some(Obstacle::Member),
        Fitness::ApplicationFails => Some(Obstacle::Application),
        Fitness::Ready => has_failed.then_some(Obstacle::Application),
    }
}

/// True if the region is of use only once the traffic has moved. When the active database is gone there is nobody to
/// cut off, so one standby is promoted while the router recovers.
fn needs_router(situation: &Situation, id: RegionId) -> bool {
    let has_database_to_lose = matches!(situation[ACTIVE].database, Database::Writable | Database::Unspecified)
        || situation.is_fenced_by_daemon();
    let is_other_promoted = situation
        .current_move()
        .is_some_and(|current| current.to != id && situation[current.to].database == Database::Writable);
    situation[id].traffic != Traffic::Unobserved
        && !situation.has_clients(id)
        && (id == ACTIVE || has_database_to_lose || is_other_promoted)
}

fn is_stuck(situation: &Situation, id: RegionId) -> bool {
    let is_troubled = |pace| matches!(pace, Pace::Stuck | Pace::Overdue | Pace::TargetLost);
    situation.current_move().is_some_and(|current| current.to == id && is_troubled(current.pace))
        && !situation.serves(id)
}

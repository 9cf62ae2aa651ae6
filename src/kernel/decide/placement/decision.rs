//! What to do about a situation. It is asked again whenever a fact changes, also during a run.
//!
//! A service that serves is left where it is. Any other takes its cheapest choice if that is within the RPO, and
//! otherwise a person is asked. Whether a run may start at this moment is a matter for `admit`.

use serde::{Deserialize, Serialize};

use crate::decide::placement::choices::{Choice, Obstacle, choice, choices};
use crate::decide::placement::situation::{
    ACTIVE, Answer, Authority, Clients, Control, Data, Database, FenceOwner, Fitness, Move, MoveKind, MoveStage,
    OutageStage, Pace, RegionId, Replication, Router, Run, Situation, Standing, StrayPart, Traffic, Writes,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Decision {
    pub(crate) action: Action,
    /// The work on regions from which the service does not serve.
    pub(crate) upkeep: Vec<(RegionId, Upkeep)>,
    /// What only an operator can resolve, and the region that shows it.
    pub(crate) conflict: Option<(Conflict, RegionId)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// The service runs where the journal says.
    Stay,
    /// A run, a probe or an operator has yet to finish.
    Wait,
    /// Move there, as soon as the mode, the quorum, the limits and the approvers allow it.
    FailOver(RegionId),
    /// Begin a new incident, because the refusal of the open one was the answer to another fault.
    AskAgain,
    /// Move there together with the unit.
    Accompany(RegionId),
    /// Make the active region writable again.
    LiftFence,
    /// Send the clients back to the active region.
    RestoreTraffic,
    /// Start what is stopped in the active region.
    StartProcesses,
    /// Record it as the active region, because somebody has moved the service there.
    Adopt(RegionId),
    /// Keep the active region, and accept the epochs of the targets.
    AdoptEpochs,
    /// Stop the writes of the region that the run is leaving.
    FenceOldSide,
    /// Let the run go on without a proof of the router, because it has nobody left to cut off.
    SkipRouterCheck,
    /// End the run. The next decision follows from the state that it leaves.
    EndRun(Ending),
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Upkeep {
    /// Stop its writes.
    Fence,
    /// Save what only it has, and make it a standby.
    Rejoin,
}

/// The most urgent comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Conflict {
    OtherDaemon,
    UnknownEpoch,
    ActiveLostData,
    /// A move has fenced or stopped the old side and does not finish, and every way out may lose writes.
    MoveIsStuck,
    ActiveIsStandby,
    ActiveIsFenced,
    TwoWritable,
    WritableStandby,
    TrafficAtStandby,
    TrafficUnknown,
    ProcessStopped,
}

pub(crate) fn decide(situation: &Situation) -> Decision {
    let (action, conflict) = match situation.control {
        Control::Ours => return decide_with_own_journal(situation),
        Control::OtherDaemon => (Action::Wait, Some(Conflict::OtherDaemon)),
        Control::UnknownEpoch => match agreed_region(situation) {
            Some(ACTIVE) => (Action::AdoptEpochs, None),
            Some(region) => (Action::Adopt(region), None),
            None => (Action::Wait, Some(Conflict::UnknownEpoch)),
        },
    };
    Decision { action, upkeep: Vec::new(), conflict: conflict.map(|conflict| (conflict, ACTIVE)) }
}

fn decide_with_own_journal(situation: &Situation) -> Decision {
    let choices = choices(situation);
    let action = match (situation.current_move(), situation.unit_moves_to) {
        (Some(current), Some(_)) if keeps_unit_from_returning(situation, current) => Action::EndRun(Ending::UnitMoves),
        (Some(current), _) => review_move(situation, current, &choices),
        (None, Some(_)) if matches!(situation.run, Some(Run::Rejoin { .. })) => Action::EndRun(Ending::UnitMoves),
        (None, Some(region)) => Action::Accompany(region),
        (None, None) => {
            let remedy = remedy(situation, &choices);
            run_in_the_way(situation, remedy).map_or(remedy, Action::EndRun)
        }
    };
    let upkeep: Vec<_> = situation.others().filter_map(|id| Some((id, upkeep(situation, id, action)?))).collect();
    // No fence starts in a maintenance window.
    let is_left_writable = |id: RegionId| situation.is_in_window && situation[id].database.takes_writes();
    let conflicts =
        situation.others().filter(|id| is_left_writable(*id) || upkeep.iter().all(|(other, _)| other != id));
    let conflict =
        conflicts.filter_map(|id| Some((conflict(situation, id, action)?, id))).chain(unrepaired(situation)).min();
    let is_settled = |id| situation[id].database != Database::Unknown || upkeep.contains(&(id, Upkeep::Rejoin));
    let is_in_order = conflict.is_none()
        && situation[ACTIVE].database.answers()
        && situation.others().all(|id| is_settled(id) && !situation[id].database.takes_writes());
    Decision { action: if action == Action::Stay && !is_in_order { Action::Wait } else { action }, upkeep, conflict }
}

/// True if the rest of the unit has moved, and this service's application does not come up there. While its run lasts,
/// the unit cannot go back to an old side that answers.
fn keeps_unit_from_returning(situation: &Situation, current: Move) -> bool {
    situation[ACTIVE].database.answers()
        && matches!(current.pace, Pace::Stuck | Pace::Overdue | Pace::TargetLost)
        && situation[current.to].fitness == Fitness::ApplicationFails
}

/// Returns what a service needs that no run is moving.
fn remedy(situation: &Situation, choices: &[Choice]) -> Action {
    let stay = choice(situation, ACTIVE);
    let is_primary = |id: &RegionId| match situation[*id].database {
        Database::Fenced => situation[*id].standing == Standing::Current,
        database => database.takes_writes(),
    };
    let has_rival = situation.others().filter(is_primary).any(|id| situation.has_clients(id));
    if let Some(region) = situation.others().find(|id| was_moved_to(situation, *id, choices)) {
        Action::Adopt(region)
    } else if situation.is_fenced_by_daemon() && stay.is_affordable() && !has_rival {
        Action::LiftFence
    } else if let Some(repair) = repair(situation).filter(|_| stay.is_affordable() && !has_rival) {
        repair
    } else if is_better_than_nothing(situation, stay, choices) {
        Action::RestoreTraffic
    } else if let Some(region) = situation.outage.and_then(|_| failover_target(situation, choices)) {
        let has_lapsed = situation.outage.is_some_and(|outage| outage.answer == Answer::Refused && outage.has_worsened);
        if has_lapsed { Action::AskAgain } else { Action::FailOver(region) }
    } else if is_traffic_astray(situation) && stay.obstacle.is_none() && stay.loss == Writes::None {
        Action::RestoreTraffic
    } else {
        Action::Stay
    }
}

/// Returns what sets the part right that explains the outage.
fn repair(situation: &Situation) -> Option<Action> {
    let outage = situation.outage.filter(|outage| outage.answer != Answer::Approved)?;
    match situation.repair().filter(|repair| repair.is_automatic)?.part {
        StrayPart::DatabaseName => is_traffic_astray(situation).then_some(Action::RestoreTraffic),
        // Until then it may be a deploy.
        StrayPart::Process => {
            (outage.stage == OutageStage::Confirmed && situation.has_clients(ACTIVE)).then_some(Action::StartProcesses)
        }
    }
}

/// Returns the region that a failover would choose.
pub(crate) fn failover_target(situation: &Situation, choices: &[Choice]) -> Option<RegionId> {
    let cheapest = choices.iter().map(|choice| choice.region).find(|region| *region != ACTIVE);
    serving_rivals(situation).next().or(cheapest)
}

/// Returns the regions other than the active one whose databases take the clients' writes.
fn serving_rivals(situation: &Situation) -> impl Iterator<Item = RegionId> {
    situation.others().filter(|id| situation[*id].database == Database::Writable && situation.serves(*id))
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

pub(crate) fn failover_objection(situation: &Situation, to: RegionId) -> Option<Objection> {
    if choice(situation, to).obstacle == Some(Obstacle::Router) {
        return Some(Objection::RouterFails);
    }
    if situation.router == Router::LeadsElsewhere {
        return Some(Objection::RecordLeadsElsewhere);
    }
    if let Some(rival) = serving_rivals(situation).find(|rival| *rival != to) {
        return Some(Objection::OtherServes(rival));
    }
    let has_more = |holder: &RegionId| situation.writes_only_in(*holder, to) > Writes::WithinRpo;
    if let Some(holder) = situation.others().find(has_more) {
        Some(Objection::WritesElsewhere(holder))
    } else if situation[to].strands_member {
        Some(Objection::StrandsMember)
    } else {
        (situation[to].lacks_of_members > Writes::WithinRpo).then_some(Objection::WritesOfMember)
    }
}

/// True while the decision is to end the outage without a failover. That is tried for as long as the RTO allows, unless
/// a person has approved the failover.
pub(crate) fn has_cheaper_remedy(situation: &Situation) -> bool {
    situation.outage.is_some_and(|outage| !outage.is_late && outage.answer != Answer::Approved)
        && match decide(situation).action {
            Action::Adopt(_) | Action::LiftFence => true,
            action => Some(action) == repair(situation),
        }
}

/// True if people have moved the service to this region, and the daemon can follow them.
fn was_moved_to(situation: &Situation, id: RegionId, choices: &[Choice]) -> bool {
    let (active, region) = (situation[ACTIVE], situation[id]);
    let has_traffic = situation.clients(id) == Clients::AtOther;
    let is_rival = |other: RegionId| {
        let is_fuller_too = situation[other].data == Data::Fuller && region.data == Data::Fuller;
        situation[other].traffic == Traffic::Here
            || (situation.writes_only_in(other, id) > Writes::WithinRpo && !is_fuller_too)
    };
    if situation.others().any(|other| other != id && is_rival(other)) {
        return false;
    }
    if active.database == Database::Absent {
        return has_traffic && !region.fails_clients();
    }
    let is_candidate = region.database == Database::Writable
        && !region.is_partly_promoted
        && region.standing == Standing::Current
        && region.data <= Data::Tested;
    // An operator's fence or demotion has ruled the active region out. The daemon's own has not.
    let mut rivals = choices.iter().filter(|choice| choice.region != ACTIVE || situation.is_fenced_by_daemon());
    let is_cheapest = rivals.next().is_some_and(|best| best.region == id) && region.lacks <= Writes::WithinRpo;
    is_candidate
        && match active.database {
            Database::Unknown => false,
            // The clients are there already, so nothing more is given up until the old side rejoins.
            _ if has_traffic => region.lacks != Writes::BeyondRpo || active.database == Database::Down,
            Database::Standby if situation.clients(id) == Clients::Unobserved => is_cheapest,
            // In an outage, the failover completes the move, traffic included.
            Database::Standby | Database::Fenced => is_cheapest && situation.outage.is_none(),
            _ => false,
        }
}

/// True if the active region could serve, and names lead to regions that cannot.
fn is_traffic_astray(situation: &Situation) -> bool {
    let mut destinations = situation.others().filter(|id| situation[*id].traffic == Traffic::Here).peekable();
    matches!(situation[ACTIVE].database, Database::Writable | Database::Absent)
        && matches!(situation[ACTIVE].traffic, Traffic::Elsewhere | Traffic::Here)
        && destinations.peek().is_some()
        && destinations.all(|id| situation[id].fails_clients())
}

/// True if only the active region's health check fails, no failover is possible, and the clients are sent to regions
/// that are down.
fn is_better_than_nothing(situation: &Situation, stay: Choice, choices: &[Choice]) -> bool {
    let mut destinations = situation.others().filter(|id| situation[*id].traffic == Traffic::Here);
    (stay.obstacle, stay.loss) == (Some(Obstacle::Application), Writes::None)
        && is_traffic_astray(situation)
        && destinations.all(|id| situation[id].database == Database::Down)
        && choices.iter().all(|choice| choice.obstacle.is_some())
}

/// Returns the reason to end a run that would delay the remedy.
fn run_in_the_way(situation: &Situation, remedy: Action) -> Option<Ending> {
    let run = situation.run?;
    let can_wait = matches!(run, Run::AfterMove | Run::Rejoin { .. });
    let is_futile = match run {
        Run::Rejoin { is_stopped: true, .. } | Run::AfterMove | Run::Maintenance => true,
        Run::Rejoin { is_by_operator, .. } => {
            !is_rejoin_way_out(situation) || (!is_by_operator && situation.outage?.is_late)
        }
        Run::Reinstate { is_overdue } => {
            let has_standby = situation.others().any(|id| situation[id].database == Database::Standby);
            // Once the database takes writes, the run only waits for an application that has failed.
            let has_done_all = situation[ACTIVE].database == Database::Writable;
            situation[ACTIVE].database == Database::Down || (is_overdue && (has_standby || has_done_all))
        }
        Run::Move(_) | Run::Other => false,
    };
    let is_confirmed = situation.outage.is_some_and(|outage| outage.stage == OutageStage::Confirmed);
    match remedy {
        Action::LiftFence if can_wait => Some(Ending::ActiveIsFenced),
        Action::RestoreTraffic if can_wait => Some(Ending::TrafficIsAstray),
        Action::LiftFence | Action::FailOver(_) if is_confirmed && is_futile => Some(Ending::ActiveIsDown),
        _ => None,
    }
}

/// True if a new standby is the way out of an outage: only the application has failed, and no region can take over yet.
pub(crate) fn is_rejoin_way_out(situation: &Situation) -> bool {
    let can_take_over = |id| situation[id].fitness == Fitness::Ready && situation[id].lacks <= Writes::WithinRpo;
    situation[ACTIVE].database == Database::Writable
        && situation.outage.is_some_and(|outage| outage.spares_databases && outage.answer != Answer::Approved)
        && !situation.others().any(can_take_over)
}

/// Returns what to do about a move, which goes on for as long as nothing better is open.
fn review_move(situation: &Situation, current: Move, choices: &[Choice]) -> Action {
    let ending = if current.authority == Authority::Replace { ending(situation, current, choices) } else { None };
    if let Some(ending) = ending {
        Action::EndRun(ending)
    } else if current.awaits_router_check && (current.is_source_lost || situation[ACTIVE].traffic == Traffic::Elsewhere)
    {
        Action::SkipRouterCheck
    } else if current.authority != Authority::None && may_fence_old_side(situation, current) {
        Action::FenceOldSide
    } else {
        Action::Wait
    }
}

fn ending(situation: &Situation, current: Move, choices: &[Choice]) -> Option<Ending> {
    let target = situation[current.to];
    let is_reversible = current.stage < MoveStage::Promoted && target.database != Database::Writable;
    let has_lost_database =
        situation.outage.is_some_and(|outage| outage.stage != OutageStage::Passing && !outage.spares_databases);
    let can_fail_over =
        target.fitness == Fitness::Ready && target.lacks <= Writes::WithinRpo && situation.router == Router::Works;
    let stay = choice(situation, ACTIVE);
    // An operator may take the clients from a region that serves, but has not seen what it takes while the move waits.
    let is_fresh_order = current.kind == MoveKind::Ordered && matches!(current.pace, Pace::Advancing | Pace::Halted);
    let rival = serving_rivals(situation).find(|id| *id != current.to && !is_fresh_order);
    match (current.kind, current.pace) {
        _ if current.stage == MoveStage::Routed => None,
        _ if rival.is_some() => rival.map(Ending::OtherServes),
        _ if is_loss_avoidable(situation, current) => Some(Ending::SourceIsBack),
        (MoveKind::Planned, _) if current.stage == MoveStage::Preparing && has_lost_database => {
            Some(Ending::ActiveIsDown)
        }
        (MoveKind::Lossless, _) if is_reversible && current.is_source_lost => Some(Ending::SourceIsLost),
        (MoveKind::Lossless, Pace::Overdue) if is_reversible && can_fail_over => Some(Ending::OutOfTime),
        (_, Pace::Advancing | Pace::Halted) => None,
        (_, Pace::FenceFailed) => Some(Ending::FenceFailed),
        (_, Pace::Overtaken) => (situation.serves(ACTIVE) && stay.is_affordable()).then_some(Ending::Overtaken),
        (_, Pace::Stuck | Pace::Overdue | Pace::TargetLost) => {
            let better = choices.iter().find(|other| may_replace(situation, current, **other))?;
            Some(Ending::BetterChoice(better.region))
        }
    }
}

/// True if the move gives up writes that were accepted as lost with their database, and the clients can have it again.
fn is_loss_avoidable(situation: &Situation, current: Move) -> bool {
    let (stay, target) = (choice(situation, ACTIVE), situation[current.to]);
    // A fenced server has not shown that it takes writes, so it gets one chance in an outage.
    let can_take_writes =
        situation[ACTIVE].database == Database::Writable || (situation.is_fenced_by_daemon() && !target.was_tried);
    // Until its promotion, the target can still catch up and take over from an application that fails.
    let is_worth_staying = stay.obstacle.is_none() || (stay.is_offered() && current.stage < MoveStage::Promoted);
    current.is_acceptance_outdated
        && can_take_writes
        && is_worth_staying
        && situation.has_clients(ACTIVE)
        && target.extra == Writes::None
        && stay.loss <= Writes::WithinRpo
}

/// True if the daemon may give up a move that does not finish, in favor of another choice.
fn may_replace(situation: &Situation, current: Move, other: Choice) -> bool {
    let is_lost = current.pace == Pace::TargetLost;
    let has_written = situation[current.to].extra != Writes::None;
    if other.region == current.to || other.obstacle.is_some() || has_written || situation.serves(current.to) {
        return false;
    }
    // An operator's choice stands, unless it leaves the clients at a fence.
    let has_cut_off_clients = other.region == ACTIVE
        && current.stage > MoveStage::Preparing
        && (situation.router == Router::Fails || current.pace == Pace::Overdue);
    if current.kind == MoveKind::Ordered && !is_lost && !has_cut_off_clients {
        return false;
    }
    if other.region == ACTIVE {
        let needs_nobody = situation[ACTIVE].database.can_serve() || situation.is_fenced_by_daemon();
        return needs_nobody && other.is_affordable() && situation.has_clients(ACTIVE);
    }
    // What has stopped a step is likely to stop it in a third region too, so that is tried last. A promoted target is
    // given up only for one within the RPO, because it may yet finish the move.
    let is_worth_trying = is_lost || (current.pace == Pace::Overdue && situation.router == Router::Works);
    is_worth_trying && (other.is_affordable() || (is_lost && current.stage < MoveStage::Promoted))
}

/// True if the old side takes writes that the promoted target will never have, and may be stopped.
fn may_fence_old_side(situation: &Situation, current: Move) -> bool {
    let (old, target) = (situation[ACTIVE], situation[current.to]);
    let has_two_primaries = old.database == Database::Writable && target.database == Database::Writable;
    // Half a fence may shut the probe out, and leave the clients' connections open.
    let is_half_fenced = current.has_unfinished_fence && matches!(old.database, Database::Writable | Database::Fenced);
    if !has_two_primaries && !is_half_fenced {
        return false;
    }
    let will_finish = current.pace == Pace::Advancing && target.lacks <= Writes::WithinRpo;
    let has_failed = situation.outage.is_some_and(|outage| outage.stage != OutageStage::Passing);
    let is_asked_for = matches!(current.kind, MoveKind::Planned | MoveKind::Ordered) && situation.outage.is_none();
    match (current.stage, situation.clients(current.to)) {
        (MoveStage::Preparing | MoveStage::Fenced, _) => false,
        (MoveStage::Routed, _) | (_, Clients::AtOther) => true,
        (_, Clients::Unobserved) => will_finish,
        // It may have the clients, so the fence proves the router first.
        _ => will_finish && (has_failed || is_asked_for) && situation.router == Router::Works,
    }
}

fn upkeep(situation: &Situation, id: RegionId, action: Action) -> Option<Upkeep> {
    let (active, region) = (situation[ACTIVE], situation[id]);
    let destination = situation.current_move().map(|current| current.to).or(situation.unit_moves_to);
    if destination == Some(id) || matches!(region.data, Data::Fuller | Data::Tested) || region.extra > Writes::WithinRpo
    {
        return None;
    }
    if may_fence(situation, id) {
        return Some(Upkeep::Fence);
    }
    let is_calm = match situation.outage {
        None => !region.database.takes_writes(),
        // If only the application fails, a new standby may be the way out.
        Some(_) => {
            active.database == Database::Writable && matches!(region.database, Database::Standby | Database::Fenced)
        }
    };
    // In an outage, clients that were left at our fence are served by neither side.
    let has_no_clients = matches!(situation.clients(id), Clients::AtActive | Clients::Unobserved)
        || (matches!(action, Action::FailOver(_))
            && (region.database, region.standing) == (Database::Fenced, Standing::Replaced));
    let has_source = active.database.can_serve() && destination.is_none() && !matches!(action, Action::Adopt(_));
    (region.awaits_rejoin && has_source && has_no_clients && is_calm).then_some(Upkeep::Rejoin)
}

/// True if both the traffic and the journal say that a region must not take writes.
#[rustfmt::skip]
fn may_fence(situation: &Situation, id: RegionId) -> bool {
    use Clients::{AtActive, Unobserved};
    use Database::{Down, Fenced, Unknown, Writable, WritableStandby};
    use Standing::{Outdated, Replaced};

    let region = situation[id];
    let follows = region.replication == Replication::FromActive;
    // The active database        this database    its standing  the clients
    match (situation[ACTIVE].database, region.database, region.standing, situation.clients(id)) {
        (Writable,                Writable,        Replaced,     AtActive | Unobserved) => true,
        (Down | Unknown | Fenced, Writable,        Replaced,     AtActive) => true,
        (Writable,                Writable,        Outdated,     AtActive) => true,
        (Writable,                WritableStandby, standing,     AtActive) => follows || standing == Replaced,
        _ => false,
    }
}

/// Returns what an operator must resolve about a region that gets no upkeep.
fn conflict(situation: &Situation, id: RegionId, action: Action) -> Option<Conflict> {
    let (active, region) = (situation[ACTIVE], situation[id]);
    match action {
        Action::Adopt(_) | Action::Accompany(_) | Action::EndRun(Ending::UnitMoves) => return None,
        // If this lasts, the run is not admitted or has failed.
        Action::LiftFence => return Some(Conflict::ActiveIsFenced),
        _ => {}
    }
    if let Some(current) = situation.current_move() {
        let is_stuck = current.to == id && choice(situation, id).obstacle == Some(Obstacle::Router);
        let needs_operator = action == Action::Wait && current.pace != Pace::Advancing;
        let is_cut_off =
            active.database == Database::Fenced || (current.has_stopped_workloads && active.database.can_serve());
        return (is_stuck && needs_operator && is_cut_off).then_some(Conflict::MoveIsStuck);
    }
    let is_refused = situation.outage.is_some_and(|outage| outage.answer == Answer::Refused);
    match (active.database, region.database) {
        _ if region.data == Data::Fuller => Some(Conflict::ActiveLostData),
        _ if action == Action::RestoreTraffic && region.traffic == Traffic::Here => Some(Conflict::TrafficAtStandby),
        // Who refused the failover did so while the active region had its clients.
        _ if is_refused
            && (active.traffic, region.traffic) == (Traffic::Elsewhere, Traffic::Here)
            && is_traffic_astray(situation) =>
        {
            Some(Conflict::TrafficAtStandby)
        }
        // The incident has paged.
        _ if situation.outage.is_some() => None,
        (Database::Standby | Database::WritableStandby, _) => Some(Conflict::ActiveIsStandby),
        (Database::Fenced, _) => Some(Conflict::ActiveIsFenced),
        (Database::Unknown, Database::Writable) if region.standing == Standing::Current => None,
        (_, Database::Writable) => Some(Conflict::TwoWritable),
        (_, Database::WritableStandby) => Some(Conflict::WritableStandby),
        _ if region.traffic == Traffic::Here => Some(Conflict::TrafficAtStandby),
        // A run waits for the same probes, and the page's command would be refused meanwhile.
        _ if situation.run.is_some() || region.replication == Replication::FromActive => None,
        _ => {
            let could_rejoin = region.awaits_rejoin && active.database.can_serve() && region.database.answers();
            could_rejoin.then_some(Conflict::TrafficUnknown)
        }
    }
}

/// Returns the part that explains the outage, if only an operator may set it right.
fn unrepaired(situation: &Situation) -> Option<(Conflict, RegionId)> {
    match situation.repair().filter(|repair| !repair.is_automatic)?.part {
        StrayPart::Process => situation.has_clients(ACTIVE).then_some((Conflict::ProcessStopped, ACTIVE)),
        StrayPart::DatabaseName => {
            Some((Conflict::TrafficAtStandby, situation.others().find(|id| situation[*id].traffic == Traffic::Here)?))
        }
    }
}

/// True for a conflict that pages even in a maintenance window: clients write to two primaries, or only this daemon
/// keeps them from writing.
pub(crate) fn breaks_silence(situation: &Situation, (conflict, region): (Conflict, RegionId)) -> bool {
    match conflict {
        Conflict::TwoWritable if situation[ACTIVE].database.takes_writes() => {
            situation[region].is_in_use && situation[region].data != Data::Tested
        }
        _ => {
            situation[ACTIVE].database == Database::Fenced
                && situation.fence != FenceOwner::Operator
                && situation.has_clients(ACTIVE)
        }
    }
}

/// Returns the region on which the servers agree, for a journal that is older than they are: every database answers,
/// exactly one region takes writes, and the traffic does not disagree.
fn agreed_region(situation: &Situation) -> Option<RegionId> {
    let is_idle = |id: &RegionId| {
        let region = situation[*id];
        region.database.answers() && !region.database.takes_writes() && region.traffic != Traffic::Here
    };
    let busy: Vec<RegionId> = situation.all().filter(|id| !is_idle(id)).collect();
    let (&[id], None) = (&busy[..], situation.current_move()) else { return None };
    let serves = match situation[id].database {
        Database::Absent => situation[id].traffic == Traffic::Here,
        database => database == Database::Writable && situation[id].traffic != Traffic::Elsewhere,
    };
    let has_lost_data = id == ACTIVE && situation.others().any(|other| situation[other].data == Data::Fuller);
    (serves && !has_lost_data).then_some(id)
}

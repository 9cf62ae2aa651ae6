//! When a move that has begun is given up. Without one of these reasons it goes on, however slow it is.

use crate::decide::placement::choices::{Choice, own_choice};
use crate::decide::placement::service_state::{
    ACTIVE, Application, Database, Fitness, Move, MoveKind, MoveProgress, MoveStage, OutageStage, RegionId, Router,
    ServiceState, Writes,
};

/// The reason for which a run is ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The active region is down, so finishing this run would only delay the failover.
    ActiveIsDown,
    /// The active database is fenced, and the run that lifts the fence cannot start beside this one.
    ActiveIsFenced,
    /// A name leads to a region that cannot serve, and the run that corrects it cannot start beside this one.
    TrafficIsAstray,
    /// The rest of the unit moves, and this run keeps the service from going along.
    UnitMoves,
    /// A switchover cannot finish without the database that it leaves.
    SourceIsLost,
    /// Only a failover can still meet the RTO.
    OutOfTime,
    /// The fence has failed, and the old database takes writes. A run never repeats a step that has ended, so a new
    /// failover tries the fence again.
    FenceFailed,
    /// The target has lost what the run had done there. A new failover does it again.
    TargetRestarted,
    /// The databases and their names have moved, and the application does not come up beside them. The target becomes the
    /// active region, from which a switchover can go on to a third one.
    OnlyDatabasesArrived,
    /// The old side has too many new writes to leave behind.
    Overtaken,
    /// The loss that a person has accepted can be avoided now.
    SourceIsBack,
    /// People have meanwhile moved the service to this third region.
    OtherServes(RegionId),
    /// Its target has an obstacle, and this region can serve.
    BetterChoice(RegionId),
}

/// Returns the reason to end a move. The first arm that applies counts.
///
/// `alternatives` are the regions to which the service could go instead, the best first. `writes_of_others` are those that
/// the rest of its unit has made in the target. Their runs end with this one, so those count like the service's own.
pub(super) fn ending(
    member: &ServiceState,
    current: Move,
    alternatives: &[Choice],
    writes_of_others: Writes,
) -> Option<Ending> {
    let serving = other_serving_region(member, current);
    match current.progress {
        _ if have_only_databases_arrived(member, current) => Some(Ending::OnlyDatabasesArrived),
        _ if have_clients_been_sent(current) => None,
        _ if serving.is_some() => serving.map(Ending::OtherServes),
        _ if is_loss_avoidable(member, current) && writes_of_others == Writes::None => Some(Ending::SourceIsBack),
        _ if has_outage_preceded_switchover(member, current) => Some(Ending::ActiveIsDown),
        _ if has_switchover_lost_source(member, current) => Some(Ending::SourceIsLost),
        _ if is_switchover_too_slow(member, current) => Some(Ending::OutOfTime),
        _ if has_old_side_overtaken(member, current) && writes_of_others <= Writes::WithinRpo => {
            Some(Ending::Overtaken)
        }
        _ if needs_new_failover(member, current) => Some(Ending::TargetRestarted),
        MoveProgress::FenceFailed => Some(Ending::FenceFailed),
        MoveProgress::Stuck | MoveProgress::Overdue | MoveProgress::TargetLost => {
            let better = alternatives.iter().find(|other| may_replace(member, current, **other))?;
            Some(Ending::BetterChoice(better.region))
        }
        MoveProgress::Advancing | MoveProgress::Halted | MoveProgress::SourceLost | MoveProgress::Overtaken => None,
    }
}

/// Returns the reason to end the run of a member that only goes along: the database that it leaves has failed. The lead's
/// run shows nothing of that if the two do not share it.
pub(super) fn ending_of_follower(member: &ServiceState, current: Move) -> Option<Ending> {
    if current.is_ending || have_clients_been_sent(current) {
        None
    } else if has_outage_preceded_switchover(member, current) {
        Some(Ending::ActiveIsDown)
    } else {
        has_switchover_lost_source(member, current).then_some(Ending::SourceIsLost)
    }
}

/// True once the traffic provider has accepted the change. The clients will then arrive at the target whatever the daemon
/// does, so the move always finishes.
fn have_clients_been_sent(current: Move) -> bool {
    current.stage == MoveStage::Routed
}

/// True if a failover has sent the name of a database, its application has used up its time in the target, and a third
/// region shows that it would do better.
///
/// A failover to that region would promote a second server while the name still leads to the first. So the move stands as
/// far as it has got. A member of a unit is left to `work::keeps_unit_from_leaving`.
fn have_only_databases_arrived(member: &ServiceState, current: Move) -> bool {
    let (target, is_alone) = (member[current.to], member.databases.is_empty());
    let does_better = |id: RegionId| {
        id != current.to && (member[id].database, member[id].application) == (Database::Standby, Application::Up)
    };
    is_alone
        && (current.kind, current.stage) == (MoveKind::Failover, MoveStage::Routed)
        && current.progress == MoveProgress::Overdue
        && (target.database, target.application) == (Database::Writable, Application::Down)
        && member[ACTIVE].database == Database::Down
        && member.others().any(does_better)
}

/// Returns a third region that has the clients and takes their writes. The move would take them away from it.
///
/// An operator may order just that. But once the order is in trouble, that region takes writes that they have not seen.
fn other_serving_region(member: &ServiceState, current: Move) -> Option<RegionId> {
    let is_fresh_order =
        current.kind == MoveKind::Ordered && matches!(current.progress, MoveProgress::Advancing | MoveProgress::Halted);
    member.other_serving_primaries().find(|id| *id != current.to && !is_fresh_order)
}

/// True if the database has failed before a planned switchover has changed anything. A failover takes its place.
fn has_outage_preceded_switchover(member: &ServiceState, current: Move) -> bool {
    (current.kind, current.stage) == (MoveKind::Planned, MoveStage::Preparing)
        && member.outage.is_some_and(|outage| outage.stage != OutageStage::Passing && !outage.spares_databases)
}

/// True if a switchover waits for the last writes of a database that has died.
fn has_switchover_lost_source(member: &ServiceState, current: Move) -> bool {
    let is_lost =
        current.progress == MoveProgress::SourceLost || (current.kind == MoveKind::Lossless && current.is_source_lost);
    is_lost && !may_be_promoted(member, current)
}

/// True if the switchover of an outage has used up its time, and a failover to the same target would be within the RPO.
fn is_switchover_too_slow(member: &ServiceState, current: Move) -> bool {
    let target = member[current.to];
    (current.kind, current.progress) == (MoveKind::Lossless, MoveProgress::Overdue)
        && !may_be_promoted(member, current)
        && target.fitness == Fitness::Ready
        && target.lacks <= Writes::WithinRpo
        && member.router == Router::Works
}

/// True if the old region serves again, and has taken more writes since the promotion than may be lost.
fn has_old_side_overtaken(member: &ServiceState, current: Move) -> bool {
    let has_more = match (current.kind, current.progress) {
        (_, MoveProgress::Overtaken) => true,
        (MoveKind::Failover, MoveProgress::Stuck | MoveProgress::Overdue) => {
            may_be_promoted(member, current) && member[current.to].lacks > Writes::WithinRpo
        }
        _ => false,
    };
    // A region that returns in the middle of a move may serve for a moment, until the move stops its application.
    let is_only_stopped =
        current.has_stopped_workloads && member[ACTIVE].database.can_serve() && member.has_clients(ACTIVE);
    has_more && (member.serves(ACTIVE) || is_only_stopped) && own_choice(member, ACTIVE).is_affordable()
}

/// True if a failover waits for a target that has restarted since its promotion, and the old region is still lost.
///
/// That is tried once in an outage. An application that crashes at each start looks the same, and is left to the deadline.
fn needs_new_failover(member: &ServiceState, current: Move) -> bool {
    let target = member[current.to];
    current.has_target_restarted
        && (current.kind, current.stage) == (MoveKind::Failover, MoveStage::Promoted)
        && matches!(current.progress, MoveProgress::Advancing | MoveProgress::Stuck | MoveProgress::Overdue)
        && member[ACTIVE].database == Database::Down
        && target.lacks <= Writes::WithinRpo
        && !target.was_tried
}

fn may_be_promoted(member: &ServiceState, current: Move) -> bool {
    current.stage >= MoveStage::Promoted || member[current.to].database == Database::Writable
}

/// True if the move gives up writes that were accepted as lost with their database, and the clients can have it again.
fn is_loss_avoidable(member: &ServiceState, current: Move) -> bool {
    let (stay, target) = (own_choice(member, ACTIVE), member[current.to]);
    // A fenced server has not shown that it takes writes. If going back to it has failed once in this outage, a second
    // try would only send the service back and forth.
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
pub(super) fn may_replace(member: &ServiceState, current: Move, other: Choice) -> bool {
    let is_lost = current.progress == MoveProgress::TargetLost;
    if other.region == current.to || other.obstacle.is_some() || member.serves(current.to) {
        return false;
    }
    // An operator's choice stands, unless it leaves the clients at a fence.
    let has_interrupted = current.stage > MoveStage::Preparing
        || current.has_stopped_workloads
        // A restart has left a hold, which cannot be lifted beside this run.
        || member.is_fenced_by_daemon();
    let has_cut_off_clients = other.region == ACTIVE
        && has_interrupted
        && (member.router == Router::Fails || current.progress == MoveProgress::Overdue);
    if current.kind == MoveKind::Ordered && !is_lost && !has_cut_off_clients {
        return false;
    }
    if other.region == ACTIVE {
        let needs_nobody = member[ACTIVE].database.can_serve() || member.is_fenced_by_daemon();
        return needs_nobody && other.is_affordable() && member.has_clients(ACTIVE);
    }
    // What has stopped a step is likely to stop it in a third region too, so that is tried last, and once. A promoted
    // target is given up only for one within the RPO, because it may yet finish the move.
    let is_untried = member.router == Router::Works && !member[other.region].was_tried;
    let is_worth_trying = is_lost || (current.progress == MoveProgress::Overdue && is_untried);
    is_worth_trying && (other.is_affordable() || (is_lost && current.stage < MoveStage::Promoted))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decide::placement::examples::{NORTH, WEST, confirmed_outage, healthy, moving};
    use crate::decide::placement::service_state::{Region, Run, Traffic};

    fn ending_of(service: ServiceState, current: Move) -> Option<Ending> {
        ending_beside(service, current, Writes::None)
    }

    fn ending_beside(mut service: ServiceState, current: Move, writes_of_others: Writes) -> Option<Ending> {
        service.run = Some(Run::Move(current));
        let alternatives = Vec::from_iter(service.all().map(|region| own_choice(&service, region)));
        ending(&service, current, &alternatives, writes_of_others)
    }

    fn with_lost_primary() -> ServiceState {
        let mut service = healthy();
        service.regions[ACTIVE.0].database = Database::Down;
        service.outage = Some(confirmed_outage());
        service
    }

    #[test]
    fn a_move_finishes_once_the_clients_were_sent() {
        let lost = |stage| moving(MoveKind::Failover, stage, MoveProgress::TargetLost);
        assert_eq!(ending_of(with_lost_primary(), lost(MoveStage::Promoted)), Some(Ending::BetterChoice(NORTH)));
        assert_eq!(ending_of(with_lost_primary(), lost(MoveStage::Routed)), None);
    }

    #[test]
    fn a_move_ends_with_its_databases_if_only_a_third_region_can_serve() {
        let (overdue, mut service) =
            (moving(MoveKind::Failover, MoveStage::Routed, MoveProgress::Overdue), with_lost_primary());
        service.regions[WEST.0] =
            Region { application: Application::Down, ..Region::new(Database::Writable, Traffic::Here) };
        assert_eq!(ending_of(service.clone(), overdue), None);
        service.regions[NORTH.0].application = Application::Up;
        assert_eq!(ending_of(service, overdue), Some(Ending::OnlyDatabasesArrived));
    }

    #[test]
    fn only_an_order_takes_the_clients_from_a_third_region() {
        let mut service = with_lost_primary();
        service.regions[NORTH.0] = Region::new(Database::Writable, Traffic::Here);
        let begun = |kind| moving(kind, MoveStage::Preparing, MoveProgress::Advancing);
        assert_eq!(ending_of(service.clone(), begun(MoveKind::Failover)), Some(Ending::OtherServes(NORTH)));
        assert_eq!(ending_of(service, begun(MoveKind::Ordered)), None);
    }

    #[test]
    fn an_accepted_loss_is_avoided_when_the_database_returns() {
        let current = moving(MoveKind::Ordered, MoveStage::Preparing, MoveProgress::Advancing);
        assert_eq!(ending_of(healthy(), current), None);
        assert_eq!(ending_of(healthy(), Move { is_acceptance_outdated: true, ..current }), Some(Ending::SourceIsBack));
    }

    #[test]
    fn an_outage_ends_a_switchover_that_has_changed_nothing() {
        let planned = |stage| moving(MoveKind::Planned, stage, MoveProgress::Advancing);
        assert_eq!(ending_of(with_lost_primary(), planned(MoveStage::Preparing)), Some(Ending::ActiveIsDown));
        assert_eq!(ending_of(with_lost_primary(), planned(MoveStage::Fenced)), None);
    }

    #[test]
    fn a_switchover_needs_its_source_until_the_promotion() {
        let planned = |stage| moving(MoveKind::Planned, stage, MoveProgress::SourceLost);
        assert_eq!(ending_of(with_lost_primary(), planned(MoveStage::Fenced)), Some(Ending::SourceIsLost));
        assert_eq!(ending_of(with_lost_primary(), planned(MoveStage::Promoted)), None);
    }

    #[test]
    fn a_slow_switchover_gives_way_to_a_failover_within_the_rpo() {
        let slow = moving(MoveKind::Lossless, MoveStage::Fenced, MoveProgress::Overdue);
        let mut service = healthy();
        assert_eq!(ending_of(service.clone(), slow), Some(Ending::OutOfTime));
        service.regions[WEST.0].lacks = Writes::BeyondRpo;
        assert_eq!(ending_of(service, slow), Some(Ending::BetterChoice(ACTIVE)));
    }

    #[test]
    fn an_old_side_that_has_overtaken_stays_if_it_serves() {
        let overtaken = moving(MoveKind::Failover, MoveStage::Promoted, MoveProgress::Overtaken);
        assert_eq!(ending_of(healthy(), overtaken), Some(Ending::Overtaken));
        assert_eq!(ending_of(with_lost_primary(), overtaken), None);
    }

    #[test]
    fn the_writes_of_other_members_keep_a_move_from_going_back() {
        let ordered = moving(MoveKind::Ordered, MoveStage::Promoted, MoveProgress::Advancing);
        let outdated = Move { is_acceptance_outdated: true, ..ordered };
        assert_eq!(ending_beside(healthy(), outdated, Writes::None), Some(Ending::SourceIsBack));
        assert_eq!(ending_beside(healthy(), outdated, Writes::WithinRpo), None);
        let overtaken = moving(MoveKind::Failover, MoveStage::Promoted, MoveProgress::Overtaken);
        assert_eq!(ending_beside(healthy(), overtaken, Writes::WithinRpo), Some(Ending::Overtaken));
        assert_eq!(ending_beside(healthy(), overtaken, Writes::BeyondRpo), None);
    }

    #[test]
    fn a_failover_begins_anew_once_if_its_target_restarts() {
        let promoted = moving(MoveKind::Failover, MoveStage::Promoted, MoveProgress::Advancing);
        let (restarted, mut service) = (Move { has_target_restarted: true, ..promoted }, with_lost_primary());
        assert_eq!(ending_of(service.clone(), promoted), None);
        assert_eq!(ending_of(service.clone(), restarted), Some(Ending::TargetRestarted));
        service.regions[WEST.0].was_tried = true;
        assert_eq!(ending_of(service, restarted), None);
    }

    #[test]
    fn a_failed_fence_ends_the_run() {
        let failed = moving(MoveKind::Failover, MoveStage::Fenced, MoveProgress::FenceFailed);
        assert_eq!(ending_of(healthy(), failed), Some(Ending::FenceFailed));
    }
}

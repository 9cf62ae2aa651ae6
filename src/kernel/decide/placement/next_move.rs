//! The table of moves. It reads nothing but the placement, and is asked again whenever a fact changes.

use crate::decide::placement::state::{
    Clients, Control, Database, FenceOwner, Lineage, Placement, Progress, ServiceHealth, Side, Task, Traffic,
};

/// What to do about one region other than the active one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Move {
    /// Everything is as the journal says.
    Stay,
    /// A run or a probe has yet to finish.
    Wait,
    /// The active region has failed. The incident's guards, mode and approvals decide on the target and the time.
    FailOver,
    /// Move there together with the shared database.
    Accompany,
    /// Stop its writes, then save and rejoin it.
    Fence,
    /// Save what only it has, and make it a standby.
    Rejoin,
    /// Finish the move there: stop the writes of the region that the service leaves.
    FenceOldSide,
    /// End the move there. The region is then fenced, saved and rejoined.
    GiveUp,
    /// End the move there, because it cannot finish and another region can serve. The next move follows from the rest.
    Supersede,
    /// Make the active region writable again.
    LiftFence,
    /// Record it as the active region.
    Adopt,
    /// Keep the active region, and accept the epochs of the targets.
    AdoptEpochs,
    /// Change nothing, and page.
    Page(Conflict),
}

/// A situation that only an operator can resolve. The most urgent comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Conflict {
    OtherDaemon,
    UnknownEpoch,
    ActiveLostData,
    ActiveIsStandby,
    ActiveIsFenced,
    TwoWritable,
    WritableStandby,
    TrafficAtStandby,
    TrafficUnknown,
}

/// Returns the next move for each of the placement's other regions.
pub(crate) fn next_moves(placement: &Placement) -> Vec<Move> {
    let next = |side: &Side| match (placement.control, side.task) {
        (Control::OtherDaemon, _) => Move::Page(Conflict::OtherDaemon),
        (Control::UnknownEpoch, _) => with_old_journal(placement, *side),
        (Control::Ours, Task::Accompany) => Move::Accompany,
        (Control::Ours, Task::MoveHere(Progress::Replaceable)) => Move::Supersede,
        (Control::Ours, Task::MoveHere(Progress::TargetLost | Progress::Stuck)) if is_intact(placement) => {
            Move::Supersede
        }
        (Control::Ours, Task::MoveHere(progress)) => during_move(placement, *side, progress),
        (Control::Ours, Task::None | Task::Rejoin) => at_rest(placement, *side),
    };
    placement.others.iter().map(next).collect()
}

/// The rows for a region that no run moves the service to. The first that matches applies.
#[rustfmt::skip]
fn at_rest(placement: &Placement, side: Side) -> Move {
    use Clients::{AtActive, AtBoth, AtOther, Unobserved};
    use Database::{Absent, Down, Fenced, Standby, Unknown, Writable, WritableStandby};
    use Lineage::{Behind, Follows, Fuller, Newer, Superseded};

    let active = placement.active;
    let is_outage = active.health != ServiceHealth::Serving;
    let is_unrivalled = has_one_successor(placement);
    let awaits_rejoin = side.task == Task::Rejoin && active.database.can_serve();

    // The active database        this database    its data             the clients
    match (active.database,       side.database,   side.lineage,        placement.clients(side)) {
        // Traffic and lineage agree that it must not take writes.
        (Writable,                Writable,        Superseded,          AtActive | Unobserved) => Move::Fence,
        (Down | Unknown | Fenced, Writable,        Superseded,          AtActive) => Move::Fence,
        (Writable,                Writable,        Behind,              AtActive) => Move::Fence,
        (Writable,                WritableStandby, Follows | Superseded, AtActive) => Move::Fence,
        _ if placement.is_moving() => Move::Wait,
        _ if may_lift_fence(placement) => Move::LiftFence,

        // Somebody has moved the service.
        (Unknown,                 Writable,        Newer,               _) if !is_outage => Move::Wait,
        (Writable | Down | Fenced, Writable,       Newer | Fuller,      AtOther) if is_unrivalled => Move::Adopt,
        (Standby,                 Writable,        Newer,               AtOther | Unobserved) if is_unrivalled => Move::Adopt,
        (Standby | Fenced,        Writable,        Newer,               _) if is_unrivalled && !is_outage => Move::Adopt,
        (WritableStandby,         Writable,        Newer,               AtOther) if is_unrivalled => Move::Adopt,
        (Absent,                  Absent,          _,                   AtOther) if is_unrivalled => Move::Adopt,

        (_,                       _,               Fuller,              _) => Move::Page(Conflict::ActiveLostData),
        // If only the application fails, a new standby may be the way out.
        (Writable,                Standby | Fenced, _,                  AtActive | Unobserved) if awaits_rejoin => Move::Rejoin,

        // The incident has paged, and a failover completes a partial move.
        _ if is_outage => Move::FailOver,

        // The evidence is missing, or it disagrees.
        (Standby | WritableStandby, _,             _,                   _) => Move::Page(Conflict::ActiveIsStandby),
        (Fenced,                  _,               _,                   _) => Move::Page(Conflict::ActiveIsFenced),
        (_,                       Writable,        _,                   _) => Move::Page(Conflict::TwoWritable),
        (_,                       WritableStandby, _,                   _) => Move::Page(Conflict::WritableStandby),
        (_,                       _,               _,                   AtOther | AtBoth) => Move::Page(Conflict::TrafficAtStandby),

        // It takes no writes.
        (_,                       _,               _,                   AtActive | Unobserved) if awaits_rejoin => Move::Rejoin,
        (Down | Unknown,          _,               _,                   _) => Move::Wait,
        (_,                       Unknown,         _,                   _) => Move::Wait,
        (_,                       Down,            _,                   _) => Move::Stay,
        (_,                       _,               Follows,             _) => Move::Stay,
        _ if awaits_rejoin => Move::Page(Conflict::TrafficUnknown),
        _ => Move::Stay,
    }
}

/// The rows for the target of this daemon's own move, once the old side takes writes again. While that side serves, it
/// is fenced only after the traffic has left it.
#[rustfmt::skip]
fn during_move(placement: &Placement, target: Side, progress: Progress) -> Move {
    use Clients::{AtActive, AtOther, Unobserved};
    use Progress::{Overtaken, Promoted, PromotedAsPlanned, Routed};
    use ServiceHealth::{Failed, Serving};

    if placement.active.database != Database::Writable || target.database != Database::Writable {
        return Move::Wait;
    }
    // The run                       the old side             the clients
    match (progress,                 placement.active.health, placement.clients(target)) {
        (Routed | PromotedAsPlanned, _,                       _) => Move::FenceOldSide,
        (Promoted | Overtaken,       _,                       AtOther) => Move::FenceOldSide,
        (Promoted,                   _,                       Unobserved) => Move::FenceOldSide,
        (Promoted,                   Failed,                  _) => Move::FenceOldSide,
        (Overtaken,                  Serving,                 AtActive) => Move::GiveUp,
        _ => Move::Wait,
    }
}

/// The row for a journal that is older than the targets. What the servers say is adopted only if every database
/// answers, exactly one region takes writes, and the traffic does not disagree.
fn with_old_journal(placement: &Placement, side: Side) -> Move {
    let serves = |database: Database, traffic: Traffic| match database {
        Database::Absent => traffic == Traffic::Here,
        _ => database == Database::Writable && traffic != Traffic::Elsewhere,
    };
    let is_idle = |database: Database, traffic: Traffic| {
        database.answers() && !database.takes_writes() && traffic != Traffic::Here
    };

    let Placement { active, others, .. } = placement;
    let busy: Vec<&Side> = others.iter().filter(|other| !is_idle(other.database, other.traffic)).collect();
    let has_lost_data = others.iter().any(|other| other.lineage == Lineage::Fuller);
    match busy[..] {
        _ if others.iter().any(|other| matches!(other.task, Task::MoveHere(_))) => Move::Page(Conflict::UnknownEpoch),
        [] if serves(active.database, active.traffic) && !has_lost_data => Move::AdoptEpochs,
        [only] if serves(only.database, only.traffic) && is_idle(active.database, active.traffic) => {
            if *only == side {
                Move::Adopt
            } else {
                Move::Wait
            }
        }
        _ => Move::Page(Conflict::UnknownEpoch),
    }
}

/// True if the active region has all the data and the clients, and serves or would serve without this daemon's fence.
fn is_intact(placement: &Placement) -> bool {
    let active = placement.active;
    let can_serve = match active.database {
        Database::Fenced => active.fence == FenceOwner::Daemon,
        database => database.can_serve() && active.health == ServiceHealth::Serving,
    };
    can_serve
        && placement.others.iter().all(|side| {
            side.lineage != Lineage::Fuller
                && matches!(placement.clients(*side), Clients::AtActive | Clients::Unobserved)
        })
}

/// True if nobody takes writes, and only this daemon keeps the active region from it.
fn may_lift_fence(placement: &Placement) -> bool {
    placement.active.database == Database::Fenced
        && is_intact(placement)
        && !placement.others.iter().any(|side| side.database.takes_writes())
}

/// True unless several regions look as if the service had been moved there.
fn has_one_successor(placement: &Placement) -> bool {
    let is_successor = |side: &&Side| {
        side.traffic == Traffic::Here || (side.database == Database::Writable && side.lineage == Lineage::Newer)
    };
    placement.others.iter().filter(is_successor).count() <= 1
}

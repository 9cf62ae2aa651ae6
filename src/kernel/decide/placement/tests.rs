//! Enumerates the inputs of the table of moves, and checks what each move needs as evidence.

use std::collections::BTreeSet;

use super::next_move::{Conflict, Move, next_moves};
use super::state::{
    ActiveSide, Control, Database, FenceOwner, Lineage, Placement, Progress, ServiceHealth, Side, Task, Traffic,
};

const DATABASES: [Database; 8] = [
    Database::Writable,
    Database::WritableStandby,
    Database::Down,
    Database::Unknown,
    Database::Fenced,
    Database::Standby,
    Database::Unspecified,
    Database::Absent,
];
const TRAFFIC: [Traffic; 4] = [Traffic::Here, Traffic::Elsewhere, Traffic::Unknown, Traffic::Unobserved];
const LINEAGES: [Lineage; 6] =
    [Lineage::Follows, Lineage::Superseded, Lineage::Behind, Lineage::Newer, Lineage::Fuller, Lineage::Unknown];
const TASKS: [Task; 11] = [
    Task::None,
    Task::Rejoin,
    Task::Accompany,
    Task::MoveHere(Progress::Undecided),
    Task::MoveHere(Progress::Promoted),
    Task::MoveHere(Progress::PromotedAsPlanned),
    Task::MoveHere(Progress::Overtaken),
    Task::MoveHere(Progress::Routed),
    Task::MoveHere(Progress::Stuck),
    Task::MoveHere(Progress::TargetLost),
    Task::MoveHere(Progress::Replaceable),
];

fn active_sides() -> Vec<ActiveSide> {
    let mut sides = Vec::new();
    for database in DATABASES {
        for traffic in TRAFFIC {
            let healths = [ServiceHealth::Serving, ServiceHealth::Recovering, ServiceHealth::Failed];
            sides.extend(healths.map(|health| ActiveSide { database, traffic, health, fence: FenceOwner::Operator }));
            if database == Database::Fenced {
                sides.push(ActiveSide { database, traffic, health: ServiceHealth::Failed, fence: FenceOwner::Daemon });
            }
        }
    }
    sides
}

/// Returns every side of a service with this active side. It has a database in all regions or in none.
fn other_sides(active: ActiveSide, tasks: &[Task]) -> Vec<Side> {
    let mut sides = Vec::new();
    for database in
        DATABASES.into_iter().filter(|db| (*db == Database::Absent) == (active.database == Database::Absent))
    {
        for traffic in TRAFFIC {
            for lineage in LINEAGES {
                sides.extend(tasks.iter().map(|task| Side { database, traffic, lineage, task: *task }));
            }
        }
    }
    sides
}

fn has_evidence(placement: &Placement, side: Side, next: Move) -> bool {
    let active = placement.active;
    let is_ours = placement.control == Control::Ours;
    let has_no_clients = matches!(side.traffic, Traffic::Elsewhere | Traffic::Unobserved)
        && matches!(active.traffic, Traffic::Here | Traffic::Unobserved);
    let is_traffic_observed = (active.traffic, side.traffic) != (Traffic::Unobserved, Traffic::Unobserved);
    match next {
        Move::Fence => {
            let is_older = matches!(side.lineage, Lineage::Follows | Lineage::Superseded | Lineage::Behind);
            let is_replaced = active.database == Database::Writable && side.lineage == Lineage::Superseded;
            is_ours && has_no_clients && is_older && (is_traffic_observed || is_replaced)
        }
        Move::Rejoin => {
            let is_dispensable = !side.database.takes_writes() && side.lineage != Lineage::Fuller;
            is_ours && has_no_clients && is_dispensable && active.database.can_serve() && !placement.is_moving()
        }
        Move::FenceOldSide => {
            let may_serve =
                active.health != ServiceHealth::Failed && matches!(active.traffic, Traffic::Here | Traffic::Unknown);
            let is_left = matches!(side.task, Task::MoveHere(Progress::Routed | Progress::PromotedAsPlanned));
            is_ours && side.database == Database::Writable && (is_left || !may_serve)
        }
        Move::GiveUp => is_ours && has_no_clients && is_traffic_observed && active.database == Database::Writable,
        Move::Supersede => {
            let can_return = has_no_clients
                && side.lineage != Lineage::Fuller
                && (active.database.can_serve() || active.fence == FenceOwner::Daemon);
            is_ours
                && match side.task {
                    Task::MoveHere(Progress::Stuck | Progress::TargetLost) => can_return,
                    task => task == Task::MoveHere(Progress::Replaceable),
                }
        }
        Move::LiftFence => {
            let is_rival = |other: &Side| {
                other.database.takes_writes() || other.lineage == Lineage::Fuller || other.traffic == Traffic::Here
            };
            is_ours
                && has_no_clients
                && active.fence == FenceOwner::Daemon
                && !placement.is_moving()
                && !placement.others.iter().any(is_rival)
        }
        Move::Adopt if is_ours => {
            let is_contested = active.database.takes_writes() || !active.database.answers();
            side.database.can_serve() && (side.traffic == Traffic::Here || !is_contested)
        }
        Move::Adopt | Move::AdoptEpochs => {
            let databases = || placement.others.iter().map(|other| other.database).chain([active.database]);
            let writers = databases().filter(|database| database.takes_writes()).count();
            placement.control == Control::UnknownEpoch
                && databases().all(Database::answers)
                && writers == usize::from(active.database != Database::Absent)
        }
        Move::FailOver => is_ours && active.health != ServiceHealth::Serving,
        Move::Accompany => is_ours && side.task == Task::Accompany,
        Move::Stay => is_ours && !side.database.takes_writes() && side.traffic != Traffic::Here,
        Move::Wait => {
            let is_split = active.database.takes_writes() && side.database.takes_writes();
            !is_split || placement.is_moving()
        }
        Move::Page(_) => true,
    }
}

fn check(placement: &Placement) -> Vec<Move> {
    let moves = next_moves(placement);
    for (side, next) in placement.others.iter().zip(&moves) {
        assert!(has_evidence(placement, *side, *next), "{next:?} for {side:?} in {placement:?}");
    }
    assert!(moves.iter().filter(|next| **next == Move::Adopt).count() <= 1, "{placement:?}");
    moves
}

#[test]
fn every_move_between_two_regions_has_its_evidence() {
    let mut reached = BTreeSet::new();
    for control in [Control::Ours, Control::UnknownEpoch, Control::OtherDaemon] {
        for active in active_sides() {
            for side in other_sides(active, &TASKS) {
                reached.insert(format!("{:?}", check(&Placement { control, active, others: vec![side] })));
            }
        }
    }
    // Twelve moves, and a page for each of the nine conflicts.
    assert_eq!(reached.len(), 21, "{reached:?}");
}

#[test]
fn every_move_between_three_regions_has_its_evidence() {
    for active in active_sides() {
        // The progress of a move concerns only its target. Traffic is observed in all regions or in none.
        let mut sides = other_sides(active, &[Task::None, Task::Rejoin, Task::MoveHere(Progress::Promoted)]);
        sides.retain(|side| (side.traffic == Traffic::Unobserved) == (active.traffic == Traffic::Unobserved));
        for control in [Control::Ours, Control::UnknownEpoch] {
            for (position, first) in sides.iter().enumerate() {
                for second in &sides[position..] {
                    check(&Placement { control, active, others: vec![*first, *second] });
                }
            }
        }
    }
}

#[test]
fn two_writable_sides_are_resolved_only_if_traffic_and_lineage_agree() {
    use Traffic::{Elsewhere, Here, Unknown, Unobserved};
    let page = Move::Page(Conflict::TwoWritable);
    for (at_active, traffic, lineage, expected) in [
        (Here, Elsewhere, Lineage::Superseded, Move::Fence),
        (Unobserved, Unobserved, Lineage::Superseded, Move::Fence),
        (Elsewhere, Here, Lineage::Newer, Move::Adopt),
        (Here, Elsewhere, Lineage::Newer, page),
        (Elsewhere, Here, Lineage::Superseded, page),
        (Unknown, Unknown, Lineage::Superseded, page),
        (Here, Here, Lineage::Superseded, page),
        (Unobserved, Unobserved, Lineage::Behind, page),
    ] {
        let active = ActiveSide {
            database: Database::Writable,
            traffic: at_active,
            health: ServiceHealth::Serving,
            fence: FenceOwner::Operator,
        };
        let side = Side { database: Database::Writable, traffic, lineage, task: Task::Rejoin };
        let placement = Placement { control: Control::Ours, active, others: vec![side] };
        assert_eq!(next_moves(&placement), [expected], "{placement:?}");
    }
}

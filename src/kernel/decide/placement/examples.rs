//! The states from which the tests beside each rule start.

use crate::decide::placement::service_state::{
    Answer, Control, Database, FenceOwner, Move, MoveKind, MoveProgress, MoveStage, Outage, OutageStage, Region,
    RegionId, Replication, Router, ServiceState, Traffic, UnitRegionId,
};

pub(super) const WEST: RegionId = RegionId(1);
pub(super) const NORTH: RegionId = RegionId(2);

/// Returns a service that serves from its active region, with standbys in west and north.
pub(super) fn healthy() -> ServiceState {
    let standby = Region { replication: Replication::FromActive, ..Region::new(Database::Standby, Traffic::Elsewhere) };
    ServiceState {
        control: Control::Ours,
        regions: vec![Region::new(Database::Writable, Traffic::Here), standby, standby],
        fence: FenceOwner::Daemon,
        router: Router::Works,
        outage: None,
        run: None,
        is_in_window: false,
        is_active_out_of_sight: false,
        unit_regions: (0..3).map(UnitRegionId).collect(),
        databases: Vec::new(),
    }
}

pub(super) fn confirmed_outage() -> Outage {
    Outage {
        stage: OutageStage::Confirmed,
        spares_databases: false,
        is_late: false,
        answer: Answer::None,
        has_worsened: false,
        repair: None,
    }
}

/// Returns a move to west.
pub(super) fn moving(kind: MoveKind, stage: MoveStage, progress: MoveProgress) -> Move {
    Move {
        to: WEST,
        kind,
        stage,
        progress,
        is_ending: false,
        is_source_lost: false,
        is_acceptance_outdated: false,
        awaits_router_check: false,
        has_unfinished_fence: false,
        has_target_restarted: false,
        has_stopped_workloads: false,
    }
}

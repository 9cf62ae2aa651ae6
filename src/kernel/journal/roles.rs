//! The stored roles of a service's regions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{RegionName, RunId, ServiceName, WallTime};

/// The actor that is recorded for what the daemon does by itself.
pub(crate) const DAEMON_ACTOR: &str = "failoverd";

/// The active region of a service, and the work that its other regions need.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ServiceRoles {
    pub(crate) active: RegionName,
    /// The time of the last move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) moved_at: Option<WallTime>,
    /// The run that made the last move; `None` if it was made by hand.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) moved_by: Option<RunId>,
    /// The regions that have yet to become standbys of the active region.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) pending: BTreeMap<RegionName, PendingRegion>,
    /// The way in which the databases or the traffic contradict `active`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) conflict: Option<String>,
    /// The switchover that waits for its turn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) request: Option<SwitchoverRequest>,
    /// The time up to which the switchover schedule has been handled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) scheduled_until: Option<WallTime>,
}

impl ServiceRoles {
    pub(crate) fn new(active: RegionName) -> Self {
        Self {
            active,
            moved_at: None,
            moved_by: None,
            pending: BTreeMap::new(),
            conflict: None,
            request: None,
            scheduled_until: None,
        }
    }
}

/// The reason that a region is not a standby of the active region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PendingReason {
    /// It was the active region.
    WasActive,
    /// It was a standby of a region that is no longer active.
    Orphaned,
    /// It was a standby, and went down or lost its data.
    #[default]
    Lost,
}

/// A region that has yet to become a standby of the active region.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PendingRegion {
    pub(crate) reason: PendingReason,
    /// The failover that left this region, and may have stranded writes there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failover: Option<RunId>,
    /// True if its databases have missed an unknown amount of the active region's writes.
    pub(crate) is_stale: bool,
    /// True if the reprotect plan must run even if the databases follow the active region by themselves.
    pub(crate) needs_run: bool,
    /// True if an operator's command covers the reprotect, so that it also starts in mode `approve`.
    pub(crate) is_authorized: bool,
    /// True if an operator aborted the reprotect, so that only a command starts it again.
    pub(crate) is_held: bool,
    /// True if it went down again after a fence or a reprotect. Its return resets the counts.
    pub(crate) is_away: bool,
    /// The number of fences since it returned.
    pub(crate) fences: u32,
    /// The number of reprotect runs since it returned.
    pub(crate) attempts: u32,
}

/// A switchover that has been accepted but not started.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SwitchoverRequest {
    pub(crate) to: RegionName,
    pub(crate) by: String,
    pub(crate) at: WallTime,
    /// The dependencies that were requested with it, each with the region that it must reach first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) after: Vec<(ServiceName, RegionName)>,
}

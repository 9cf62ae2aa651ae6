//! The regions of a service, and their roles.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::event::Command;
use crate::model::{
    Assignment, HumanDuration, PlanName, RegionName, RunId, ScenarioName, ServiceName, TargetRole, WallTime,
};

/// A region from which a service could serve, with the command that brings it there.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq)]
pub struct ChoiceView {
    pub service: ServiceName,
    pub region: RegionName,
    /// The cost and the command, as a page words them.
    pub sentence: String,
    pub command: Command,
}

impl ChoiceView {
    /// What precedes each choice among the `stakes` of a scenario.
    pub const LABEL: &str = "choice: ";
}

/// A role of a target that a run has given to another server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TargetRoleView {
    pub role: TargetRole,
    /// The server that has it.
    pub server: Assignment,
    /// The run that made the change.
    pub run: RunId,
}

/// The roles of the regions of a service that has several.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlacementView {
    pub service: ServiceName,
    /// The region in which it runs.
    pub active: RegionName,
    /// The first of its `regions`, to which `failoverd failback` returns it.
    pub home: Option<RegionName>,
    /// The time of its last move; `None` if it has never moved.
    pub since: Option<WallTime>,
    /// The run that made the last move; `None` if there was none, or if it was made by hand.
    pub moved_by: Option<RunId>,
    /// The region that a failover would choose now.
    pub target: RegionName,
    /// The scenario of that failover.
    pub scenario: ScenarioName,
    /// The scenarios that start from other regions. They are dormant, and not listed in the status.
    pub dormant: Vec<ScenarioName>,
    /// The other regions.
    pub standbys: Vec<StandbyView>,
    /// The way in which the databases or the traffic contradict `active`.
    pub conflict: Option<String>,
    /// The target of a switchover that is running or waits for its turn.
    pub switching_to: Option<RegionName>,
    /// The time of the next scheduled switchover.
    pub next_switchover: Option<WallTime>,
}

/// A region in which a service does not run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StandbyView {
    /// The region.
    pub region: RegionName,
    /// Its state as a standby.
    pub state: StandbyState,
    /// The plan that switches the service over to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub switchover: Option<PlanName>,
    /// The time for which that switchover is expected to pause writes; `None` without a database.
    pub write_pause: Option<HumanDuration>,
    /// The plan that makes it a standby again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reprotect: Option<PlanName>,
}

/// The state of a region as a standby of the active region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StandbyState {
    /// Its databases, if it has any, replicate from the active region.
    Ready,
    /// It is lost and has not returned.
    Down,
    /// Its databases have not been observed recently.
    Unknown,
    /// Its reprotect is running, or starts by itself.
    Reprotecting,
    /// It waits for `failoverd reprotect`.
    NeedsReprotect,
    /// Its databases are standbys, but do not replicate from the active region.
    NotReplicating,
}

impl StandbyState {
    /// Returns the name used in JSON and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Down => "down",
            Self::Unknown => "unknown",
            Self::Reprotecting => "reprotecting",
            Self::NeedsReprotect => "needs_reprotect",
            Self::NotReplicating => "not_replicating",
        }
    }
}

impl fmt::Display for StandbyState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.name().replace('_', " "))
    }
}

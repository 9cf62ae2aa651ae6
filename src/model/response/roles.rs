//! The settings of a service that can run in any of several regions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::detection::condition::Condition;
use crate::execution::schedule::{BlackoutWindow, Schedule};
use crate::ids::{PlanName, ProbeName, RegionName};
use crate::time::HumanDuration;

/// The regions of a service whose active region is stored state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The regions. The service starts in the first.
    pub regions: Vec<RegionName>,
    /// For each region, the probe that reports whether traffic goes there.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub traffic_probes: BTreeMap<RegionName, ProbeName>,
    /// The schedule of switchovers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub switchover: Option<SwitchoverSchedule>,
}

/// The times at which a service is switched over to its next region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchoverSchedule {
    /// The start times.
    pub schedule: Schedule,
    /// The periods in which no scheduled switchover starts.
    pub blocked: Vec<BlackoutWindow>,
    /// The time between the announcement and the start; zero for no announcement.
    pub announce: HumanDuration,
}

/// The direction of a scenario, and the plans that apply to `to` while `from` is the active region.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RegionPair {
    /// The scenario is dormant unless this region is active.
    pub from: RegionName,
    /// The region that the scenario's plans move the service to.
    pub to: RegionName,
    /// True if `from` is the region in which the service starts.
    pub is_initial: bool,
    /// The plan of a planned move.
    pub switchover: Option<PlanName>,
    /// The plan that stops writes in `to`.
    pub fence: Option<PlanName>,
    /// The plan that makes `to` a standby of `from`.
    pub reprotect: Option<PlanName>,
    /// The condition under which `to` has returned; `None` means that its databases respond.
    pub reprotect_when: Option<Condition>,
}

impl RegionPair {
    /// Returns the plans that are set.
    pub fn plans(&self) -> impl Iterator<Item = &PlanName> {
        [&self.switchover, &self.fence, &self.reprotect].into_iter().flatten()
    }
}

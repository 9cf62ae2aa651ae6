//! Marks the steps that bring a region in line with its role, such as by giving it its size, so that the daemon can
//! repeat them outside their plan.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{RegionName, ServiceName};

#[doc(hidden)]
pub use crate::compat::sizing::*;

/// The parameter of a drain or a restore that holds the load of each serving region, in percent of its normal load.
#[doc(hidden)]
pub const LOAD_PARAMETER: &str = "load_percent";

/// Returns the load of each of `serving` regions, in percent of its load while all `regions` serve.
#[doc(hidden)]
pub fn load_percent(regions: usize, serving: usize) -> usize {
    (100 * regions).div_ceil(serving.max(1))
}

/// The part that a step has in giving a region its size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Sizing")]
#[doc(hidden)]
pub struct Adjustment {
    /// What the step does.
    pub change: AdjustmentKind,
    /// The region that it changes.
    #[schemars(with = "String")]
    pub region: RegionName,
}

impl Adjustment {
    /// Returns the service name under which the change runs. A service has one run at a time, and a move must not wait.
    #[doc(hidden)]
    pub fn run_key(&self, service: &ServiceName) -> ServiceName {
        ServiceName::new(format!("{service}@{}-{}", self.change, self.region))
    }
}

/// A change that follows the role of a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, derive_more::Display)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SizeChange")]
#[doc(hidden)]
pub enum AdjustmentKind {
    /// Adds the capacity for the region's load.
    #[display("grow")]
    Grow,
    /// Starts a workload that runs in the active region only.
    #[display("start")]
    Start,
    /// Stops such a workload.
    #[display("stop")]
    Stop,
    /// Removes the capacity that the region no longer needs.
    #[display("shrink")]
    Shrink,
    /// Gives the autoscaler its owner's limits back.
    #[display("release")]
    Release,
    /// Sends away the clients that are left on a former primary.
    #[display("disconnect")]
    Disconnect,
    /// Promotes a database that the service can do without.
    #[display("promote")]
    Promote,
    /// Makes such a database a standby.
    #[display("rejoin")]
    Rejoin,
}

impl AdjustmentKind {
    /// True if the change must wait until clients have moved. The run of its plan leaves it to a resize.
    #[doc(hidden)]
    pub fn is_deferred(self) -> bool {
        self.only_saves_money() || matches!(self, Self::Disconnect | Self::Rejoin)
    }

    #[doc(hidden)]
    pub fn only_saves_money(self) -> bool {
        matches!(self, Self::Shrink | Self::Release)
    }

    /// True for a change of a database that the service can do without. Its steps are no part of the move: no guard
    /// watches them, and they may fail.
    pub fn is_of_optional_part(self) -> bool {
        matches!(self, Self::Promote | Self::Rejoin)
    }

    #[doc(hidden)]
    pub fn in_region(self, region: &RegionName) -> Adjustment {
        Adjustment { change: self, region: region.clone() }
    }
}

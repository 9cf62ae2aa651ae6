//! Values derived from the settings alone: step order, critical path and detection time.

pub mod analysis;
pub(crate) mod correlation;
mod failover_target;
pub(crate) mod moves;
pub(crate) mod recovery_schedule;
mod region;

pub use analysis::*;
pub use correlation::correlation_budget;
pub use failover_target::{home_region, shared_regions, target_region, with_target_scenarios};
pub use recovery_schedule::{DelayedRecovery, ScheduledRecovery, delayed_recoveries, schedule_recoveries};
pub use region::{RegionOutlook, TightestService, Wave, outlooks, recovery_budgets, region_outlooks};

#[doc(hidden)]
pub use crate::compat::plan::*;

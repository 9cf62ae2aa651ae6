//! Values derived from the settings alone: step order, critical path and detection time.

pub mod arithmetic;
pub(crate) mod moves;
mod new_home;
mod region;
pub(crate) mod related;
pub(crate) mod together;

pub use arithmetic::*;
pub use new_home::{home_region, shared_regions, target_region, with_target_scenarios};
pub use region::{RegionOutlook, TightestService, Wave, outlooks, recovery_budgets, region_outlooks};
pub use related::correlation_budget;
pub use together::{DelayedRecovery, ScheduledRecovery, delayed_recoveries, schedule_recoveries};

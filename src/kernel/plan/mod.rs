//! Values derived from the settings alone: step order, critical path and detection time.

pub(crate) mod application;
#[doc(hidden)]
pub mod backup;
pub(crate) mod correlation;
mod detection_time;
pub(crate) mod edit;
mod failover_target;
pub mod layout;
pub(crate) mod moves;
pub(crate) mod parts;
pub(crate) mod recovery_schedule;
mod recovery_time;
mod region;
pub(crate) mod router_check;
pub(crate) mod service_index;
mod step_graph;
pub(crate) mod units;

pub use application::is_pilot_light;
pub use correlation::{correlation_budget, correlation_budgets};
pub(crate) use detection_time::fall_budget;
pub use detection_time::{MAX_IN_FLIGHT, detection_budget};
pub use failover_target::{home_region, left_region, shared_regions, target_region, with_target_scenarios};
#[doc(hidden)]
pub use parts::{Parts, RECORD_SUFFIX};
pub use recovery_schedule::{DelayedRecovery, ScheduledRecovery, delayed_recoveries, schedule_recoveries};
pub(crate) use recovery_time::time_from_fence;
pub use recovery_time::{
    RecordTtl, RecoveryBudget, cache_time, cache_time_of, default_estimate, precheck_budget, recovery_budget,
    recovery_budgets,
};
pub(crate) use recovery_time::{indexed_recovery_budget, longest_ttl, ttl_of_step};
#[doc(hidden)]
pub use recovery_time::{pause_of_switchover, time_to_promotion};
pub use region::{RegionOutlook, TightestService, Wave, predict_regions};
#[doc(hidden)]
pub use router_check::{checked_route, router_check};
pub use step_graph::{CriticalPath, Cycle, ancestors, ancestors_by_distance, critical_path, topological_order};
pub(crate) use step_graph::{StepGraph, critical_path_total};
pub use units::Units;

#[doc(hidden)]
pub use crate::compat::plan::*;

#[cfg(test)]
mod tests;

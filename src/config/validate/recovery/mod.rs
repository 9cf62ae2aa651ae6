//! Validation of the sections that respond to an outage: scenarios, plans, steps, drills and recovery objectives.

mod drill_copies;
pub mod drills;
pub mod objectives;
pub mod plans;
pub(super) mod rds_standby;
pub(super) mod regions;
pub mod scenarios;
pub mod step_outputs;
pub mod steps;
pub(in crate::config) mod targets;
mod timing;

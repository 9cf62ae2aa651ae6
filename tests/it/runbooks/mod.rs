//! Runs each example runbook from its own configuration, with real local servers in place of the external systems.

mod atlantic;
mod corporate_intel;
mod firm_template;
mod outside;
mod platform;
pub mod stage;
mod waqiti;

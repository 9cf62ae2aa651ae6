//! Runs each example runbook from its own configuration, with real local servers in place of the external systems.

mod atlantic;
mod corporate_intel;
pub mod example_env;
mod external;
mod firm_template;
mod platform;
mod waqiti;

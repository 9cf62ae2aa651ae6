//! Keeps the readiness of plans, receivers and standbys current, and announces its changes.

mod ability;
pub(crate) mod announced;
pub(super) mod monitor;
pub(super) mod move_checks;
mod receivers;
mod renewals;
mod results;
mod situation;
pub(super) mod standby_reminder;

//! Keeps the readiness of plans, receivers and standbys current, and announces its changes.

pub(crate) mod announced;
mod claims;
mod evidence;
pub(super) mod monitor;
pub(super) mod move_checks;
mod receivers;
mod renewals;
mod results;
mod router_proofs;
mod situation;
pub(super) mod standby_reminder;
pub(super) mod unproved;

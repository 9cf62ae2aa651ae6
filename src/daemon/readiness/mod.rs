//! Keeps the readiness of plans, receivers and standbys current, and announces its changes.

pub(crate) mod announced;
mod claims;
mod deliveries;
mod evidence;
pub(super) mod monitor;
pub(super) mod move_checks;
mod plan_evidence;
mod receivers;
mod rehearsals;
mod renewals;
mod results;
mod router_proofs;
mod situation;
pub(super) mod standby_reminder;
mod store_health;
pub(super) mod unproved;

//! Turns verdicts into decisions: scenarios, predicted data loss, approvals and guards.

pub(crate) mod approval;
pub(crate) mod decider;
pub(crate) mod extent;
pub(crate) mod failback;
pub(crate) mod flapping;
pub(crate) mod guards;
pub(crate) mod location;
pub(crate) mod new_side;
pub(crate) mod outlook;
pub(crate) mod replication;
pub(crate) mod scenario;
pub(crate) mod state;

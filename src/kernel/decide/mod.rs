//! Turns verdicts into decisions: scenarios, predicted data loss, approvals and guards.

mod asking;
pub(crate) mod consent;
pub(crate) mod correlate;
pub(crate) mod decider;
pub(crate) mod flapping;
pub(crate) mod held;
pub(crate) mod home;
pub(crate) mod limits;
pub(crate) mod lineage;
pub(crate) mod loss;
pub(crate) mod new_side;
pub(crate) mod order;
pub(crate) mod outlook;
pub(crate) mod policy;
pub(crate) mod recall;
pub(crate) mod replicas;
pub(crate) mod roles;
pub(crate) mod scenario;
pub(crate) mod scope;
pub(crate) mod stakes;
pub(crate) mod state;
pub(crate) mod two_primaries;
pub(crate) mod way_back;

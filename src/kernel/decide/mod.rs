//! Turns verdicts into decisions: scenarios, predicted data loss, approvals and guards.

pub(crate) mod approval;
pub(crate) mod condition;
pub(crate) mod confirm;
pub(crate) mod context;
pub(crate) mod deadline;
pub(crate) mod decider;
pub(crate) mod decision;
pub(crate) mod downtime;
pub(crate) mod drills;
pub(crate) mod guards;
pub(crate) mod incident;
pub(crate) mod maintenance;
pub(crate) mod one_way;
pub(crate) mod outage;
pub(crate) mod outage_start;
pub(crate) mod outlook;
pub(crate) mod placement;
pub(crate) mod policy;
pub(crate) mod regions;
pub(crate) mod replication;
pub(crate) mod sizes;
pub(crate) mod state;

//! Running as a member of a cluster: leadership, command forwarding, standalone mode and configuration drift.

pub(super) mod config_drift;
pub(super) mod eligibility;
pub(super) mod membership;
pub(super) mod standalone;

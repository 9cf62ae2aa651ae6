//! Prometheus metrics: the registry and one file for each group of metrics.

pub(super) mod cluster;
pub(super) mod escalation;
pub(super) mod factory;
pub(super) mod plans;
pub(super) mod probe_attempts;
pub mod registry;
pub(super) mod services;

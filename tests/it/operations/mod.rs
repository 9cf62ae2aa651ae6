//! Operational tests that run real daemon processes against small environments.

mod added_kinds;
mod aws_accounts;
mod backups;
mod health_switch;
mod incidents;
mod lifecycle;
mod logs;
mod many_probes;
mod many_services;
mod metrics;
mod probe_budgets;
mod readiness;
mod roles;
mod security;
pub mod shop;
mod targets;
mod terminal;

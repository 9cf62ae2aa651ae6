//! The registry of all actions, probes and receivers: the released ones, from the lists in `lib.rs`, and the rows of
//! `added`. It depends on the providers; none of them depends on it.

pub mod actions;
mod added;
#[doc(hidden)]
pub mod api_calls;
mod builder;
mod dump_format;
#[doc(hidden)]
#[cfg(any(test, feature = "test-support"))]
pub mod examples;
mod expansion;
#[doc(hidden)]
pub mod identity;
mod joined_secrets;
pub mod parts;
mod probe_config;
pub mod probes;
mod receiver;
pub mod route_probe;
mod step_action;
mod stopped_workers;
mod time_limit;
mod workloads;

#[doc(hidden)]
pub use self::{
    added::additions,
    expansion::possible_step_actions,
    probe_config::{ProbeConfig, probe_kinds},
    receiver::{Receiver, receiver_kinds},
    step_action::StepAction,
    workloads::{check_workload, compare_workloads},
};
#[doc(hidden)]
pub use builder::record_ttl;
pub use builder::{BuildError, action_facts, build, validate_spec};
pub use dump_format::require_dump_formats;
pub use expansion::{possible_actions, touches};
pub use time_limit::{silence_limit, time_limit};

#[doc(hidden)]
pub use crate::sdk::readiness::workload::WorkloadRole;

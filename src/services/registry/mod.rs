//! The registry of all services, generated from the lists in `services/mod.rs`. It depends on the services; none of
//! them depends on it.

pub mod actions;
mod builder;
#[cfg(test)]
pub(crate) mod examples;
mod possible;
pub mod probes;

pub use builder::{BuildError, action_facts, build, validate_spec};
pub use possible::{possible_actions, touches};

//! All services together, made of the lists in `services/mod.rs`. It stands above them: no service uses it.

pub mod actions;
mod builder;
#[cfg(test)]
pub(crate) mod examples;
mod possible;
pub mod probes;

pub use builder::{BuildError, build, facts, wrong};
pub use possible::{possible, touches};

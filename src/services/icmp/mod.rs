//! Hosts that answer a ping.

pub(crate) mod probe;
mod settings;

pub use settings::IcmpProbe;

#[cfg(test)]
mod probe_tests;

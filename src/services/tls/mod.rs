//! Certificates of TLS servers.

pub(crate) mod probe;
mod settings;

pub use settings::TlsProbe;

#[cfg(test)]
mod probe_tests;

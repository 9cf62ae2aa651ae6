//! The probe for TLS server certificates.

pub(crate) mod probe;
mod settings;

pub use settings::TlsProbe;

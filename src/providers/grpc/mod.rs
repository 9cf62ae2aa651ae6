//! The gRPC health probe.

pub(crate) mod probe;
mod settings;

pub use settings::GrpcProbe;

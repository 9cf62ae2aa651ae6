//! AWS Health.

pub(crate) mod probe;
mod settings;

pub use settings::AwsHealthProbe;

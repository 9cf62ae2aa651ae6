//! Prometheus, and servers that implement its query API.

pub mod client;
pub(crate) mod probe;
mod settings;

pub use settings::{PromqlProbe, Series, TargetsUp};

//! Amazon S3.

pub mod client;
mod fetch;
pub(crate) mod probe;
mod probe_settings;
pub(crate) mod settings;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use probe_settings::S3AgeProbe;
pub use settings::{Holds, S3Fetch};

actions! {
    /// Amazon S3.
    S3Action {
        /// Downloads an object, or the newest one with a prefix.
        Fetch(S3Fetch) = "s3.fetch",
    }
}

/// Builds an `s3.*` action.
pub(crate) fn build(
    S3Action::Fetch(params): S3Action,
    clients: Arc<Clients>,
) -> Result<Box<dyn AnyAction>, ParameterError> {
    fetch::Fetch::new(params, clients).map(|action| Box::new(action) as _)
}

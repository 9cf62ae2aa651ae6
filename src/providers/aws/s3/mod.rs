//! Amazon S3.

#[cfg(feature = "s3")]
pub mod client;
#[cfg(not(feature = "s3"))]
pub mod client_unavailable;
#[cfg(feature = "s3")]
mod fetch;
#[cfg(feature = "s3")]
pub(crate) mod probe;
mod probe_settings;
#[cfg(feature = "s3")]
mod put;
pub(crate) mod settings;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

#[cfg(not(feature = "s3"))]
pub use client_unavailable as client;
pub use probe_settings::S3AgeProbe;
pub use settings::{Holds, S3Fetch, S3Put};

actions! {
    /// Amazon S3.
    S3Action {
        /// Downloads an object, or the newest one with a prefix.
        Fetch(S3Fetch) = "s3.fetch",
        /// Uploads a backup, and deletes those that have expired.
        Put(S3Put) = "s3.put",
    }
}

/// Builds an `s3.*` action.
#[cfg(feature = "s3")]
pub(crate) fn build(action: S3Action, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    Ok(match action {
        S3Action::Fetch(params) => Box::new(fetch::Fetch::new(params, clients)?),
        S3Action::Put(params) => Box::new(put::Put { params, clients }),
    })
}

crate::sdk::features::actions_without_feature!("s3", S3Action);
crate::sdk::features::probe_without_feature!("s3", S3AgeProbe);

//! Cloudflare.

pub(crate) mod dns;
mod part;
mod router;
mod settings;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use part::CloudflarePart;
pub use settings::CloudflareDns;

actions! {
    /// Cloudflare.
    CloudflareAction {
        /// Points a Cloudflare DNS record to another target.
        Dns(CloudflareDns) = "cloudflare.dns",
    }
}

/// Builds a `cloudflare.*` action.
pub(crate) fn build(action: CloudflareAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    match action {
        CloudflareAction::Dns(params) => dns::SetRecord::new(params, clients).map(|action| Box::new(action) as _),
    }
}

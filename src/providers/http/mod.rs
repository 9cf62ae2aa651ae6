//! Actions and probes for any HTTP endpoint.

pub(crate) mod cookies;
pub(crate) mod expect;
mod idle;
pub(crate) mod parser;
pub(crate) mod probe;
mod probe_settings;
pub mod request;
pub(crate) mod sequence;
mod sequence_settings;
mod settings;
pub(crate) mod transport;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::AnyAction;

pub use probe_settings::HttpProbe;
pub use sequence_settings::{BodyField, HttpSend, HttpSequenceProbe, HttpStep, StepText};
pub use settings::{HttpEffect, HttpExpect, HttpObserve, HttpRequest};

actions! {
    /// Any HTTP endpoint.
    HttpAction {
        /// Sends an HTTP request.
        Request(HttpRequest) = "http.request",
    }
}

/// Builds the action for these parameters.
///
/// # Errors
/// Fails if they contradict each other.
pub fn build(HttpAction::Request(params): HttpAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
    request::Request::new(params, clients).map(|action| Box::new(action) as _)
}

#[cfg(test)]
mod tests;

//! Generic calls to any AWS API, for changes that no dedicated action covers.

mod call;
mod pattern;
mod request;
mod settings;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use settings::AwsCall;

actions! {
    /// Any AWS API.
    AwsAction {
        /// Sends one signed request to any AWS API, and checks the result.
        Call(AwsCall) = "aws.call" => [CallsOtherHost],
    }
}

/// Builds an `aws.*` action.
pub(crate) fn build(
    AwsAction::Call(params): AwsAction,
    clients: Arc<Clients>,
) -> Result<Box<dyn AnyAction>, ParameterError> {
    match params.validation_errors().into_iter().next() {
        Some(error) => Err(ParameterError::provider(error)),
        None => Ok(Box::new(call::Call { params, clients })),
    }
}

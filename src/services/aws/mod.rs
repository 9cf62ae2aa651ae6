//! Any API of AWS, for what no other action does.

mod call;
mod pattern;
mod request;
mod settings;

use std::sync::Arc;

use crate::clients::Clients;
use crate::ports::AnyAction;
use crate::services::action::family::actions;

pub use settings::AwsCall;

actions! {
    /// Any AWS API.
    AwsAction {
        /// Sends one signed request to any AWS API, and checks the result.
        Call(AwsCall) = "aws.call",
    }
}

/// Builds the action of these parameters.
///
/// # Errors
/// Where they contradict each other.
pub fn build(AwsAction::Call(params): AwsAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
    match params.faults().into_iter().next() {
        Some((key, what, fix)) => Err(format!("`{key}`: {what}; {fix}")),
        None => Ok(Box::new(call::Call { params, clients })),
    }
}

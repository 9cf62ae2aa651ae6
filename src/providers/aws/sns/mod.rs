//! Amazon SNS.

pub mod client;
mod publish;
mod settings;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use settings::SnsPublish;

actions! {
    /// Amazon SNS.
    SnsAction {
        /// Publishes a message to a topic.
        Publish(SnsPublish) = "sns.publish",
    }
}

/// Builds an `sns.*` action.
pub(crate) fn build(
    SnsAction::Publish(params): SnsAction,
    clients: Arc<Clients>,
) -> Result<Box<dyn AnyAction>, ParameterError> {
    publish::Publish::new(params, clients).map(|action| Box::new(action) as _)
}

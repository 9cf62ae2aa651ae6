//! Amazon SNS.

pub mod client;
mod publish;
mod settings;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::AnyAction;

pub use settings::SnsPublish;

actions! {
    /// Amazon SNS.
    SnsAction {
        /// Publishes a message to a topic.
        Publish(SnsPublish) = "sns.publish",
    }
}

/// Builds an `sns.*` action.
///
/// # Errors
/// Fails if the parameters are inconsistent.
pub fn build(SnsAction::Publish(params): SnsAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
    publish::Publish::new(params, clients).map(|action| Box::new(action) as _)
}

//! AWS Identity and Access Management (IAM).

mod deactivate;
mod settings;
pub mod simulate;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::AnyAction;

pub use settings::IamDeactivateAccessKey;

actions! {
    /// AWS IAM.
    IamAction {
        /// Deactivates an access key.
        DeactivateAccessKey(IamDeactivateAccessKey) = "iam.deactivate_access_key",
    }
}

/// Builds an `iam.*` action.
pub fn build(
    IamAction::DeactivateAccessKey(params): IamAction,
    clients: Arc<Clients>,
) -> Result<Box<dyn AnyAction>, String> {
    Ok(Box::new(deactivate::DeactivateAccessKey::new(params, clients)))
}

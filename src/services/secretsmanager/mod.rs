//! AWS Secrets Manager.

mod put;
pub(crate) mod settings;
pub(crate) mod text;

use std::sync::Arc;

use crate::clients::Clients;
use crate::ports::AnyAction;
use crate::services::action::family::actions;

pub use settings::SecretsmanagerPut;

actions! {
    /// AWS Secrets Manager.
    SecretsmanagerAction {
        /// Changes values in a secret.
        Put(SecretsmanagerPut) = "secretsmanager.put",
    }
}

/// Builds a `secretsmanager.*` action.
pub fn build(
    SecretsmanagerAction::Put(params): SecretsmanagerAction,
    clients: Arc<Clients>,
) -> Result<Box<dyn AnyAction>, String> {
    put::Put::new(params, clients).map(|action| Box::new(action) as _)
}

//! Velero.

pub mod client;
pub(crate) mod probe;
mod probe_settings;
mod restore;
mod settings;

use std::sync::Arc;

use crate::kubernetes::api::throttle;
use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use probe_settings::VeleroAgeProbe;
pub use settings::{Existing, VeleroRestore};

actions! {
    /// Velero.
    VeleroAction {
        /// Restores the newest backup of a schedule, or a named backup.
        Restore(VeleroRestore) = "velero.restore",
    }
}

/// Builds a `velero.*` action.
pub(crate) fn build(
    VeleroAction::Restore(params): VeleroAction,
    clients: Arc<Clients>,
) -> Result<Box<dyn AnyAction>, ParameterError> {
    restore::Restore::new(params, clients).map(|action| throttle::retrying(Box::new(action)))
}

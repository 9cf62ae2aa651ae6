//! Velero.

pub(crate) mod age;
mod age_settings;
mod restore;
mod settings;

use std::sync::Arc;

use crate::clients::Clients;
use crate::ports::AnyAction;
use crate::services::action::family::actions;
use crate::services::kubernetes::throttle;

pub use age_settings::VeleroAgeProbe;
pub use settings::{Existing, VeleroRestore};

actions! {
    /// Velero.
    VeleroAction {
        /// Restores the newest backup of a schedule, or a named backup.
        Restore(VeleroRestore) = "velero.restore",
    }
}

/// Builds a `velero.*` action.
///
/// # Errors
/// Fails if the parameters are inconsistent.
pub fn build(VeleroAction::Restore(params): VeleroAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
    restore::Restore::new(params, clients).map(|action| throttle::retrying(Box::new(action)))
}

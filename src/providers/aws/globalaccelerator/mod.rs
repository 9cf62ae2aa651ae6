//! AWS Global Accelerator.

mod part;
mod router;
#[cfg(feature = "globalaccelerator")]
pub(crate) mod set_dial;
mod settings;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use part::GlobalacceleratorPart;
pub use settings::GlobalacceleratorSetDial;

actions! {
    /// AWS Global Accelerator.
    GlobalacceleratorAction {
        /// Sets the traffic dial of an endpoint group.
        SetDial(GlobalacceleratorSetDial) = "globalaccelerator.set_dial",
    }
}

/// Builds a `globalaccelerator.*` action.
#[cfg(feature = "globalaccelerator")]
pub(crate) fn build(
    action: GlobalacceleratorAction,
    clients: Arc<Clients>,
) -> Result<Box<dyn AnyAction>, ParameterError> {
    match action {
        GlobalacceleratorAction::SetDial(params) => Ok(Box::new(set_dial::SetDial::new(params, clients)?)),
    }
}

crate::sdk::features::actions_without_feature!("globalaccelerator", GlobalacceleratorAction);

#[cfg(all(test, feature = "globalaccelerator"))]
mod tests;

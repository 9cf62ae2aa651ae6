//! Health switches that failoverd serves to DNS health checkers.

pub mod client;
mod part;
pub(crate) mod probe;
mod router;
mod set;
mod settings;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use part::HealthSwitchPart;
pub use settings::HealthSwitchSet;

actions! {
    /// The health endpoint of failoverd itself.
    HealthSwitchAction {
        /// Turns a health switch on or off, so that the DNS provider moves traffic.
        Set(HealthSwitchSet) = "health_switch.set",
    }
}

/// Builds a `health_switch.*` action.
pub(crate) fn build(action: HealthSwitchAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    match action {
        HealthSwitchAction::Set(params) => set::SetSwitch::new(params, clients).map(|action| Box::new(action) as _),
    }
}

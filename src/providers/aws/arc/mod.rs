//! Amazon Application Recovery Controller (ARC).

mod part;
mod router;
#[cfg(feature = "arc")]
pub(crate) mod routing_control;
#[cfg(feature = "arc")]
mod safety_rules;
mod settings;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use part::ArcPart;
pub use settings::{ArcEndpoint, ArcRoutingControl, ArcState, control_name};

actions! {
    /// Amazon Application Recovery Controller.
    ArcAction {
        /// Sets the states of routing controls.
        RoutingControl(ArcRoutingControl) = "arc.routing_control",
    }
}

/// Builds an `arc.*` action.
#[cfg(feature = "arc")]
pub(crate) fn build(
    ArcAction::RoutingControl(params): ArcAction,
    clients: Arc<Clients>,
) -> Result<Box<dyn AnyAction>, ParameterError> {
    routing_control::SetRoutingControls::new(params, clients).map(|action| Box::new(action) as _)
}

crate::sdk::features::actions_without_feature!("arc", ArcAction);

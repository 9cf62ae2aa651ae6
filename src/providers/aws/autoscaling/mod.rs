//! Amazon EC2 Auto Scaling.

#[cfg(feature = "autoscaling")]
pub(crate) mod limits;
#[cfg(feature = "autoscaling")]
pub(crate) mod listing;
mod part;
#[cfg(feature = "autoscaling")]
mod set_desired;
mod settings;

use std::sync::Arc;

use crate::sdk::action::capacity_mirror::build_scaling_action;
use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use part::AutoscalingPart;
pub use settings::AutoscalingSetDesired;

actions! {
    /// Amazon EC2 Auto Scaling.
    AutoscalingAction {
        /// Sets the desired number of instances of a group.
        SetDesired(AutoscalingSetDesired) = "autoscaling.set_desired",
    }
}

/// Builds an `autoscaling.*` action.
#[cfg(feature = "autoscaling")]
pub(crate) fn build(
    AutoscalingAction::SetDesired(params): AutoscalingAction,
    clients: Arc<Clients>,
) -> Result<Box<dyn AnyAction>, ParameterError> {
    build_scaling_action(params.desired.clone(), params, clients)
}

crate::sdk::features::actions_without_feature!("autoscaling", AutoscalingAction);

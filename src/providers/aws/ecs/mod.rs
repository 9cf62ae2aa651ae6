//! Amazon ECS.

#[cfg(feature = "ecs")]
mod deployment;
#[cfg(feature = "ecs")]
pub(crate) mod description;
#[cfg(feature = "ecs")]
pub(crate) mod limits;
#[cfg(feature = "ecs")]
mod listing;
mod part;
mod settings;
#[cfg(feature = "ecs")]
mod update_service;

use std::sync::Arc;

use crate::sdk::action::capacity_mirror::build_scaling_action;
use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use part::EcsPart;
pub use settings::EcsUpdateService;

actions! {
    /// Amazon ECS.
    EcsAction {
        /// Sets the number of tasks of a service, or starts a new deployment.
        UpdateService(EcsUpdateService) = "ecs.update_service",
    }
}

/// Builds an `ecs.*` action.
#[cfg(feature = "ecs")]
pub(crate) fn build(
    EcsAction::UpdateService(params): EcsAction,
    clients: Arc<Clients>,
) -> Result<Box<dyn AnyAction>, ParameterError> {
    match params.desired_count.clone() {
        Some(count) => build_scaling_action(count, params, clients),
        None if params.force_new_deployment => {
            Ok(Box::new(update_service::UpdateService { params, desired: None, clients }))
        }
        None => Err(ParameterError::Constraint(
            "this changes nothing: write `desired_count` or `force_new_deployment = true`",
        )),
    }
}

crate::sdk::features::actions_without_feature!("ecs", EcsAction);

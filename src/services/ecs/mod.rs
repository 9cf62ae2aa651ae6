//! Amazon ECS.

mod deployment;
mod limits;
mod settings;
mod update_service;

use std::sync::Arc;

use crate::clients::Clients;
use crate::ports::AnyAction;
use crate::services::action::family::actions;
use crate::services::action::like::build_scaling_action;

pub use settings::EcsUpdateService;

actions! {
    /// Amazon ECS.
    EcsAction {
        /// Sets the number of tasks of a service, or starts a new deployment.
        UpdateService(EcsUpdateService) = "ecs.update_service",
    }
}

/// Builds an `ecs.*` action.
pub fn build(EcsAction::UpdateService(params): EcsAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
    match params.desired_count.clone() {
        Some(count) => build_scaling_action(count, params, clients),
        None if params.force_new_deployment => {
            Ok(Box::new(update_service::UpdateService { params, desired: None, clients }))
        }
        None => Err("this changes nothing: write `desired_count` or `force_new_deployment = true`".into()),
    }
}

//! Builds executable actions from step specifications.

use std::sync::Arc;
use std::time::Duration;

use super::expansion::possible_step_actions;
use super::joined_secrets::with_secrets;
use super::step_action::StepAction;
use super::stopped_workers::respecting_stops;
use crate::registry::touches;
use crate::sdk::action::router::ASSUMED_TTL;
use crate::sdk::action::router_check::RouterCheck;
use crate::sdk::clients::Clients;
use crate::sdk::sanitize::secrets;
use crate::sdk::traits::AnyAction;
use model::execution::action_facts::ActionFacts;
use model::execution::router_check::checked_route;
use model::{ActionKind, ActionSpec, InvalidValue, Parameter};

/// An error building an action. `check` reports it before any run.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// The parameters do not match the action's kind.
    #[error("{0}")]
    Params(String),
    /// The parameters contradict each other.
    #[error("{kind}: {reason}")]
    Invalid {
        /// The kind of the action.
        kind: ActionKind,
        /// A description of the contradiction.
        reason: String,
    },
}

/// Validates an action whose values are all resolved, as `check` would. Performs no I/O.
pub fn validate_spec(spec: &ActionSpec, clients: &Arc<Clients>) -> Vec<InvalidValue> {
    let root_error = |reason: String| vec![InvalidValue { pointer: String::new(), why: reason }];
    let errors = match StepAction::from_spec(spec) {
        Ok(action) => action.errors(),
        Err(reason) => return root_error(reason),
    };
    match build(spec, clients) {
        Err(reason) if errors.is_empty() => root_error(reason.to_string()),
        _ => errors,
    }
}

/// Returns the callbacks through which the engine validates actions and gets their touches.
pub fn action_facts(clients: &Arc<Clients>) -> ActionFacts {
    let clients = Arc::clone(clients);
    ActionFacts::new(move |spec| validate_spec(spec, &clients), touches).with_record_ttl(record_ttl)
}

/// Returns the longest time for which resolvers keep a record that the action changes, as the action declares it.
#[doc(hidden)]
pub fn record_ttl(spec: &ActionSpec, parameters: &[Parameter]) -> Option<Duration> {
    match possible_step_actions(spec, parameters) {
        Ok(actions) => actions.iter().filter_map(|action| action.parameters().router()?.record_ttl()).max(),
        // A TTL that is not known is not zero.
        Err(_) => Some(ASSUMED_TTL),
    }
}

/// Builds the action of a step. Performs no I/O, except that it reads the secrets in a `join`.
pub fn build(spec: &ActionSpec, clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, BuildError> {
    let invalid = |reason| BuildError::Invalid { kind: spec.kind.clone(), reason };
    let spec = &*with_secrets(spec).map_err(|error| invalid(error.to_string()))?;
    // The reason may quote a value.
    build_resolved(spec, clients).map_err(|mut error| {
        let (BuildError::Params(reason) | BuildError::Invalid { reason, .. }) = &mut error;
        secrets::scrub(reason);
        error
    })
}

fn build_resolved(spec: &ActionSpec, clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, BuildError> {
    let invalid = |reason| BuildError::Invalid { kind: spec.kind.clone(), reason };
    let checked = checked_route(spec);
    let config = StepAction::from_spec(checked.as_ref().unwrap_or(spec)).map_err(BuildError::Params)?;
    let clients = match &spec.role {
        Some(role) => Arc::new(clients.acting_as(Some(role))),
        None => clients.clone(),
    };
    if checked.is_none() {
        let action = config.build(Arc::clone(&clients)).map_err(invalid)?;
        return Ok(respecting_stops(action, spec, &clients));
    }
    let rewrite = config.parameters().router().map(|router| router.build_rewrite(&clients)).transpose();
    let rewrite = rewrite.map_err(|error| invalid(error.to_string()))?.flatten();
    Ok(Box::new(RouterCheck { route: config.build(clients).map_err(invalid)?, rewrite }))
}

#[cfg(test)]
mod tests;

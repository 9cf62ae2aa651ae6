//! From the specification of a step to what carries it out.

use std::sync::Arc;

use crate::clients::Clients;
use crate::ports::AnyAction;
use crate::services::ActionConfig;
use crate::services::registry::touches;
use kernel::ActionFacts;
use kernel::model::{ActionKind, ActionSpec, WrongValue};

/// Why an action cannot be built. `check` finds it before a run does.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// The parameters are not those of the kind.
    #[error("{0}")]
    Params(String),
    /// The parameters contradict each other.
    #[error("{kind}: {reason}")]
    Invalid {
        /// The kind.
        kind: ActionKind,
        /// Why.
        reason: String,
    },
}

/// What is wrong with an action whose values are all known, as `check` says it. Reads nothing and calls
/// nothing.
pub fn wrong(spec: &ActionSpec, clients: &Arc<Clients>) -> Vec<WrongValue> {
    let whole = |why: String| vec![WrongValue { pointer: String::new(), why }];
    let errors = match ActionConfig::from_spec(spec) {
        Ok(action) => action.errors(),
        Err(why) => return whole(why),
    };
    match build(spec, clients) {
        Err(why) if errors.is_empty() => whole(why.to_string()),
        _ => errors,
    }
}

/// What the brain has to know of actions.
pub fn facts(clients: &Arc<Clients>) -> ActionFacts {
    let clients = Arc::clone(clients);
    ActionFacts::new(move |spec| wrong(spec, &clients), touches)
}

/// Builds the action that a step names. Reads nothing and calls nothing.
///
/// # Errors
/// [`BuildError`].
pub fn build(spec: &ActionSpec, clients: &Arc<Clients>) -> Result<Box<dyn AnyAction>, BuildError> {
    let config = ActionConfig::from_spec(spec).map_err(BuildError::Params)?;
    let clients = match &spec.role {
        Some(role) => Arc::new(clients.acting_as(Some(role))),
        None => clients.clone(),
    };
    config.build(clients).map_err(|reason| BuildError::Invalid { kind: spec.kind.clone(), reason })
}

#[cfg(test)]
mod tests;

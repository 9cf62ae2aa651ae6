//! Expands an action with unresolved values into all the actions that it can become. Operator inputs and outputs of
//! earlier steps are known only during a run, but permissions and touches are needed before.

use std::collections::BTreeSet;

use serde_json::Value;

use super::joined_secrets::with_placeholders;
use super::step_action::StepAction;
use crate::ActionConfig;
use model::execution::action_facts::touches_from_target;
use model::execution::reference::resolve;
use model::{ActionSpec, Arguments, Parameter, ParameterKind, Reference, Touch, UNRESOLVED};

/// Maximum number of combinations. Beyond it, a parameter is treated as having any value.
const MAX_COMBINATIONS: usize = 400;

/// Returns every action that `spec` can resolve to. [`UNRESOLVED`] stands for a string that is not known in advance.
///
/// # Errors
/// Returns a one-line reason if the parameters come from another version of failoverd.
pub fn possible_actions(spec: &ActionSpec, parameters: &[Parameter]) -> Result<Vec<ActionConfig>, String> {
    possible_step_actions(spec, parameters)?.into_iter().map(StepAction::into_released).collect()
}

/// Like [`possible_actions`], with the added kinds and keys.
#[doc(hidden)]
pub fn possible_step_actions(spec: &ActionSpec, parameters: &[Parameter]) -> Result<Vec<StepAction>, String> {
    let mut names = BTreeSet::new();
    Reference::find_all(&spec.params).iter().for_each(|(_, reference)| reference.collect_parameter_names(&mut names));
    let mut combinations = vec![Arguments::new()];
    for name in names {
        let parameter = parameters.iter().find(|parameter| parameter.name == name);
        let mut values = parameter.map_or_else(|| vec![wildcard()], choices);
        if combinations.len() * values.len() > MAX_COMBINATIONS {
            values = parameter.map_or_else(|| vec![wildcard()], |parameter| values_of_kind(parameter.kind));
        }
        let extend = |arguments: &Arguments, value: &Value| {
            let mut arguments = arguments.clone();
            arguments.insert(name.clone(), value.clone());
            arguments
        };
        combinations = combinations
            .iter()
            .flat_map(|arguments| values.iter().map(|value| extend(arguments, value)).collect::<Vec<_>>())
            .collect();
    }
    let resolve_action = |arguments: &Arguments| {
        let mut lookup = |reference: &Reference| {
            let resolved = match reference {
                Reference::Parameter(name) => arguments.get(name).cloned(),
                Reference::Output { .. } | Reference::Join(_) | Reference::Item(_) => None,
            };
            Ok(Some(resolved.unwrap_or_else(wildcard)))
        };
        let params = with_placeholders(resolve(&spec.params, &mut lookup)?);
        StepAction::from_spec(&ActionSpec { params, ..spec.clone() })
    };
    combinations.iter().map(resolve_action).collect()
}

/// Returns everything that an action can change, for all values of its unresolved references.
pub fn touches(spec: &ActionSpec, parameters: &[Parameter]) -> BTreeSet<Touch> {
    match possible_step_actions(spec, parameters) {
        Ok(actions) => actions.iter().flat_map(|action| action.parameters().touches()).collect(),
        Err(_) => touches_from_target(spec),
    }
}

fn wildcard() -> Value {
    UNRESOLVED.into()
}

/// Returns the values that the plan allows for a parameter.
fn choices(parameter: &Parameter) -> Vec<Value> {
    match &parameter.value {
        _ if !parameter.one_of.is_empty() => parameter.one_of.clone(),
        Some(default_value) => vec![default_value.clone()],
        None => values_of_kind(parameter.kind),
    }
}

fn values_of_kind(kind: ParameterKind) -> Vec<Value> {
    match kind {
        ParameterKind::Text => vec![wildcard()],
        ParameterKind::Boolean => vec![true.into(), false.into()],
        ParameterKind::Integer | ParameterKind::Duration | ParameterKind::Time => vec![kind.sample()],
    }
}

//! An action that is partly open, as all the actions that it may come to be: values that a person gives or
//! an earlier step hands on are known only in a run, and what the action needs and touches is asked before.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::services::ActionConfig;
use kernel::model::reference::resolve;
use kernel::model::{ActionSpec, Given, OPEN, Parameter, ParameterKind, Reference, Touch};
use kernel::run::given::named_by_target;

/// So many of them are told apart; beyond that a value is any.
const MOST: usize = 400;

/// All that an action may come to be. [`OPEN`] stands for a text that nobody knows beforehand.
///
/// # Errors
/// One line, where the parameters are those of another version of this program.
pub fn possible(spec: &ActionSpec, parameters: &[Parameter]) -> Result<Vec<ActionConfig>, String> {
    let mut names = BTreeSet::new();
    Reference::all_in(&spec.params).iter().for_each(|(_, reference)| named(reference, &mut names));
    let mut all = vec![Given::new()];
    for name in names {
        let parameter = parameters.iter().find(|parameter| parameter.name == name);
        let mut values = parameter.map_or_else(|| vec![any()], choices);
        if all.len() * values.len() > MOST {
            values = parameter.map_or_else(|| vec![any()], |parameter| of_kind(parameter.kind));
        }
        let with = |given: &Given, value: &Value| {
            let mut given = given.clone();
            given.insert(name.clone(), value.clone());
            given
        };
        all = all.iter().flat_map(|given| values.iter().map(|value| with(given, value)).collect::<Vec<_>>()).collect();
    }
    let filled = |given: &Given| {
        let mut look_up = |reference: &Reference| {
            let known = match reference {
                Reference::Parameter(name) => given.get(name).cloned(),
                Reference::Output { .. } | Reference::Join(_) | Reference::Item(_) => None,
            };
            Ok(Some(known.unwrap_or_else(any)))
        };
        ActionConfig::from_spec(&ActionSpec { params: resolve(&spec.params, &mut look_up)?, ..spec.clone() })
    };
    all.iter().map(filled).collect()
}

/// All that an action changes, whatever its open values come to be.
pub fn touches(spec: &ActionSpec, parameters: &[Parameter]) -> BTreeSet<Touch> {
    match possible(spec, parameters) {
        Ok(all) => all.iter().flat_map(|action| action.parameters().touches()).collect(),
        Err(_) => named_by_target(spec),
    }
}

fn any() -> Value {
    OPEN.into()
}

/// The values that a parameter may have, as far as the plan says.
fn choices(parameter: &Parameter) -> Vec<Value> {
    match &parameter.value {
        _ if !parameter.one_of.is_empty() => parameter.one_of.clone(),
        Some(usual) => vec![usual.clone()],
        None => of_kind(parameter.kind),
    }
}

fn of_kind(kind: ParameterKind) -> Vec<Value> {
    match kind {
        ParameterKind::Text => vec![any()],
        ParameterKind::Boolean => vec![true.into(), false.into()],
        ParameterKind::Integer | ParameterKind::Duration | ParameterKind::Time => vec![kind.sample()],
    }
}

/// The parameters of the plan that a reference names.
pub fn named(reference: &Reference, names: &mut BTreeSet<String>) {
    match reference {
        Reference::Parameter(name) => {
            names.insert(name.clone());
        }
        Reference::Join(parts) => parts.iter().filter_map(Reference::of).for_each(|part| named(&part, names)),
        Reference::Output { .. } | Reference::Item(_) => {}
    }
}

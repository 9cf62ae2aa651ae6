//! `address.read` with `begins`: what is known of a name before a run, it is written into the places that use it. So a
//! drill's stand-in can be told from production.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::services::address::AddressRead;
use crate::services::registry::actions::FAMILIES;

/// Writes each `{ step = S, output = "name" }` as what it begins with, and the rest that only the run knows.
pub fn write_out(tree: &mut Value) {
    let plans = tree.get_mut("plans").and_then(Value::as_object_mut);
    for steps in plans.into_iter().flat_map(|plans| plans.values_mut()).filter_map(|plan| plan.get_mut("steps")) {
        let Some(steps) = steps.as_object_mut() else { continue };
        let begins = |step: &Value| step.pointer("/address/read/begins")?.as_str().map(str::to_owned);
        let known: BTreeMap<String, String> =
            steps.iter().filter_map(|(name, step)| Some((name.clone(), begins(step)?))).collect();
        if known.is_empty() {
            continue;
        }
        for step in steps.values_mut() {
            for family in FAMILIES {
                if let Some(action) = step.get_mut(*family) {
                    within(action, &known);
                }
            }
        }
    }
}

fn within(value: &mut Value, known: &BTreeMap<String, String>) {
    let of_a_name = value.as_object().filter(|table| table.len() == 2 && table.get("output") == Some(&"name".into()));
    let step = of_a_name.and_then(|table| table.get("step")?.as_str().map(str::to_owned));
    if let Some((begins, step)) = step.and_then(|step| Some((known.get(&step)?, step))) {
        *value = json!({ "join": [begins, { "step": step, "output": AddressRead::REST }] });
        return;
    }
    match value {
        Value::Object(table) => table.values_mut().for_each(|value| within(value, known)),
        Value::Array(of) => of.iter_mut().for_each(|value| within(value, known)),
        _ => {}
    }
}

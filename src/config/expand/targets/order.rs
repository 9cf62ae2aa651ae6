//! Decides from the order and the conditions of a plan's steps whether one is done when another starts.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use kernel::model::Reference;
use kernel::model::execution::drill::is_or_comes_from;

/// Returns the steps that end before a step starts.
pub(super) fn ancestors(steps: &Map<String, Value>, name: &str) -> BTreeSet<String> {
    let is_late = |step: &Value| step["post_recovery"] == true;
    let mut found = BTreeSet::new();
    if steps.get(name).is_some_and(is_late) {
        found.extend(steps.iter().filter(|(_, step)| !is_late(step)).map(|(name, _)| name.clone()));
    }
    let mut pending = vec![name];
    while let Some(step) = pending.pop() {
        let after = steps.get(step).and_then(|step| step["after"].as_array()).into_iter().flatten();
        pending.extend(after.filter_map(Value::as_str).filter(|before| found.insert((*before).to_owned())));
    }
    found
}

/// True if a drill lists a step under this key.
pub(super) fn is_listed(drill: &Value, key: &str, step: &str) -> bool {
    let mut listed = drill[key].as_array().into_iter().flatten().filter_map(Value::as_str);
    listed.any(|listed| is_or_comes_from(&step.into(), listed))
}

fn as_list(value: &Value) -> Vec<&Value> {
    match value {
        Value::Array(items) => items.iter().flat_map(as_list).collect(),
        Value::Null => Vec::new(),
        single => vec![single],
    }
}

/// True if the step has a condition.
pub(super) fn is_conditional(step: &Value) -> bool {
    !step["when"].is_null() || !step["only_in"].is_null()
}

/// Returns the result of a condition on a parameter whose value `run_plan` has fixed.
fn fixed_result(guard: &Value) -> Option<bool> {
    let given = guard.get("given").filter(|given| Reference::from_value(given).is_none())?;
    Some(as_list(&guard["is"]).contains(&given))
}

fn contradicts(one: &Value, other: &Value) -> bool {
    let is_same = |key: &str| !one[key].is_null() && one[key] == other[key];
    let is_disjoint = as_list(&one["is"]).iter().all(|value| !as_list(&other["is"]).contains(value));
    (is_same("step") && one["ended"] != other["ended"])
        || (is_same("param") && one["given"] == other["given"] && is_disjoint)
}

/// Returns whether the earlier step is done if the later one runs, or `None` if only the run can tell.
pub(super) fn is_done_before(name: &str, earlier: &Value, later: &Value) -> Option<bool> {
    let (own, others) = (as_list(&earlier["when"]), as_list(&later["when"]));
    if let Some(guard) = others.iter().find(|guard| guard["step"] == name) {
        return Some(guard["ended"] == "done");
    }
    let (kind, later_kind) = (&earlier["only_in"], &later["only_in"]);
    let is_excluded = (!kind.is_null() && !later_kind.is_null() && kind != later_kind)
        || own.iter().any(|guard| fixed_result(guard) == Some(false))
        || own.iter().any(|guard| others.iter().any(|other| contradicts(guard, other)));
    if is_excluded {
        return Some(false);
    }
    // A condition on probes may change between the two steps.
    let is_stable = |guard: &Value| guard.get("param").is_some() || guard.get("step").is_some();
    let is_implied = |guard: &&Value| fixed_result(guard).is_some() || (is_stable(guard) && others.contains(guard));
    let is_certain = own.iter().all(is_implied) && (kind.is_null() || kind == later_kind);
    (is_certain && earlier["on_error"] != "continue").then_some(true)
}

//! The patch formats.

use serde_json::{Map, Value, json};

/// The strategy for lists in a patch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ListStrategy {
    /// A list replaces the old one (RFC 7386).
    Replace,
    /// Elements are merged by name, like containers and their environment variables in a strategic merge patch.
    MergeByName,
}

/// Applies a merge patch.
pub(super) fn merge(target: &mut Value, patch: &Value, strategy: ListStrategy) {
    match (target, patch) {
        (Value::Array(old), Value::Array(new)) if strategy == ListStrategy::MergeByName && all_have_names(new) => {
            for element in new {
                match old.iter_mut().find(|candidate| candidate["name"] == element["name"]) {
                    Some(existing) => merge(existing, element, strategy),
                    None => old.push(element.clone()),
                }
            }
        }
        (target, Value::Object(changes)) => {
            if !target.is_object() {
                *target = json!({});
            }
            if let Value::Object(fields) = target {
                merge_fields(fields, changes, strategy);
            }
        }
        (target, patch) => *target = patch.clone(),
    }
}

fn merge_fields(fields: &mut Map<String, Value>, changes: &Map<String, Value>, strategy: ListStrategy) {
    for (name, change) in changes {
        if change.is_null() {
            fields.remove(name);
        } else {
            merge(fields.entry(name.clone()).or_insert(Value::Null), change, strategy);
        }
    }
}

fn all_have_names(list: &[Value]) -> bool {
    !list.is_empty() && list.iter().all(|element| element["name"].is_string())
}

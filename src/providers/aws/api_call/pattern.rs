//! Matches responses against patterns, and extracts the values that an undo needs.

use serde_json::{Map, Value, json};

/// Converts a scalar to a string. XML has only strings, so `true` and `"true"` are equal.
pub(super) fn scalar_string(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Returns the keys of the pattern that the response does not match.
pub(super) fn unmatched_keys<'p>(response: &Value, pattern: &'p Map<String, Value>) -> Vec<&'p str> {
    pattern.iter().filter(|(key, expected)| !matches(&response[key], expected)).map(|(key, _)| key.as_str()).collect()
}

fn matches(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        _ if *expected == json!({ "absent": true }) || *expected == json!([]) => {
            [json!(null), json!(""), json!([]), json!({})].contains(actual)
        }
        (_, Value::Array(items)) => items.iter().all(|expected| matches(actual, expected)),
        (Value::Array(items), _) => items.iter().any(|actual| matches(actual, expected)),
        (_, Value::Object(pattern)) => actual.is_object() && unmatched_keys(actual, pattern).is_empty(),
        (Value::Number(actual), Value::Number(expected)) => actual.as_f64() == expected.as_f64(),
        _ => !actual.is_null() && scalar_string(actual) == scalar_string(expected),
    }
}

/// Calls `visit` with every `{ before = POINTER }` placeholder and its pointer.
pub(super) fn visit_placeholders(value: &mut Value, visit: &mut impl FnMut(&mut Value, &str)) {
    let single_entry = value.as_object().filter(|table| table.len() == 1);
    if let Some(pointer) = single_entry.and_then(|table| table.get("before")?.as_str()).map(str::to_owned) {
        return visit(value, &pointer);
    }
    match value {
        Value::Object(table) => table.values_mut().for_each(|value| visit_placeholders(value, visit)),
        Value::Array(items) => items.iter_mut().for_each(|value| visit_placeholders(value, visit)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_list_item_must_match_whole_pattern() {
        let actual = json!([{ "name": "a", "writer": "true" }, { "name": "b", "writer": "false" }]);
        assert!(matches(&actual, &json!({ "name": "a", "writer": true, "other": { "absent": true } })));
        assert!(!matches(&actual, &json!({ "name": "b", "writer": true })));
        assert!(!matches(&actual, &json!([{ "name": "a" }, { "name": "c" }])));
        assert!(!matches(&actual, &json!([])));
        assert!(!matches(&actual, &json!({ "mistyped": { "x": { "absent": true } } })));
    }
}

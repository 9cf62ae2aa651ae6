//! Answers held against patterns, and the values that an undo takes from them.

use serde_json::{Map, Value, json};

/// XML has only texts: `true` and `"true"` are the same.
pub(super) fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// The keys of the pattern that the answer does not match.
pub(super) fn unmatched<'p>(answer: &Value, pattern: &'p Map<String, Value>) -> Vec<&'p str> {
    pattern.iter().filter(|(key, wanted)| !matches(&answer[key], wanted)).map(|(key, _)| key.as_str()).collect()
}

fn matches(found: &Value, wanted: &Value) -> bool {
    match (found, wanted) {
        _ if *wanted == json!({ "absent": true }) || *wanted == json!([]) => {
            [json!(null), json!(""), json!([]), json!({})].contains(found)
        }
        (_, Value::Array(all)) => all.iter().all(|wanted| matches(found, wanted)),
        (Value::Array(all), _) => all.iter().any(|found| matches(found, wanted)),
        (_, Value::Object(pattern)) => found.is_object() && unmatched(found, pattern).is_empty(),
        (Value::Number(found), Value::Number(wanted)) => found.as_f64() == wanted.as_f64(),
        _ => !found.is_null() && text(found) == text(wanted),
    }
}

/// Calls `each` with every `{ before = POINTER }` and its pointer.
pub(super) fn each_before(value: &mut Value, each: &mut impl FnMut(&mut Value, &str)) {
    let only = value.as_object().filter(|table| table.len() == 1);
    if let Some(pointer) = only.and_then(|table| table.get("before")?.as_str()).map(str::to_owned) {
        return each(value, &pointer);
    }
    match value {
        Value::Object(table) => table.values_mut().for_each(|value| each_before(value, each)),
        Value::Array(all) => all.iter_mut().for_each(|value| each_before(value, each)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_item_of_a_list_has_to_match_all_of_a_pattern() {
        let found = json!([{ "name": "a", "writer": "true" }, { "name": "b", "writer": "false" }]);
        assert!(matches(&found, &json!({ "name": "a", "writer": true, "other": { "absent": true } })));
        assert!(!matches(&found, &json!({ "name": "b", "writer": true })));
        assert!(!matches(&found, &json!([{ "name": "a" }, { "name": "c" }])));
        assert!(!matches(&found, &json!([])));
        assert!(!matches(&found, &json!({ "mistyped": { "x": { "absent": true } } })));
    }
}

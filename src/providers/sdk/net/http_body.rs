//! Assertions on HTTP response bodies, shared by probes and actions.

use std::collections::BTreeMap;

use serde_json::Value;

/// Returns true if `body` contains `text`. Linear in the body size for the short strings found in a configuration.
pub fn contains(body: &[u8], text: &[u8]) -> bool {
    text.is_empty() || body.windows(text.len()).any(|window| window == text)
}

/// Checks that the JSON body has the expected value at each JSON pointer (RFC 6901).
///
/// # Errors
/// Returns a one-line description of the first mismatch.
pub fn check_json(body: &[u8], expectations: &BTreeMap<String, Value>) -> Result<(), String> {
    if expectations.is_empty() {
        return Ok(());
    }
    let value: Value = serde_json::from_slice(body).map_err(|error| format!("the body is not JSON: {error}"))?;
    for (pointer, expected) in expectations {
        match value.pointer(pointer) {
            Some(actual) if json_equal(actual, expected) => {}
            Some(actual) => return Err(format!("{pointer} is {}, not {expected}", abbreviate(actual))),
            None => return Err(format!("there is no {pointer} in the body")),
        }
    }
    Ok(())
}

/// Compares two values, treating `1` and `1.0` as equal.
fn json_equal(actual: &Value, expected: &Value) -> bool {
    actual == expected || matches!((actual, expected), (Value::Number(a), Value::Number(b)) if a.as_f64() == b.as_f64())
}

/// Abbreviates an untrusted value to fit on one line.
fn abbreviate(value: &Value) -> String {
    match value {
        Value::Array(_) => "a list".into(),
        Value::Object(_) => "a table".into(),
        scalar => {
            let text = scalar.to_string();
            match text.char_indices().nth(60) {
                Some((end, _)) => format!("{}…", &text[..end]),
                None => text,
            }
        }
    }
}

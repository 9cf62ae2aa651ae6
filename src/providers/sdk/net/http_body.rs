//! Assertions on HTTP response bodies, shared by probes and actions.

use std::collections::BTreeMap;

use serde_json::Value;

/// A way in which a body differs from what is expected.
#[derive(Debug, thiserror::Error)]
pub enum BodyMismatch {
    /// The body lacks this text.
    #[error("the body does not contain `{0}`")]
    MissingText(String),
    /// The body is not JSON.
    #[error("the body is not JSON: {0}")]
    NotJson(#[from] serde_json::Error),
    /// There is no value at this pointer.
    #[error("there is no {0} in the body")]
    MissingValue(String),
    /// The value at a pointer is not the expected one.
    #[error("{pointer} is {actual}, not {expected}")]
    WrongValue {
        /// The JSON pointer.
        pointer: String,
        /// The value found, abbreviated.
        actual: String,
        /// The expected value.
        expected: Value,
    },
}

/// Returns true if `body` contains `text`. Linear in the body size for the short strings found in a configuration.
pub fn contains(body: &[u8], text: &[u8]) -> bool {
    text.is_empty() || body.windows(text.len()).any(|window| window == text)
}

/// Checks that the JSON body has the expected value at each JSON pointer (RFC 6901).
///
/// # Errors
/// Returns the first mismatch.
pub fn check_json(body: &[u8], expectations: &BTreeMap<String, Value>) -> Result<(), BodyMismatch> {
    if expectations.is_empty() {
        return Ok(());
    }
    let value: Value = serde_json::from_slice(body)?;
    for (pointer, expected) in expectations {
        match value.pointer(pointer) {
            Some(actual) if json_equal(actual, expected) => {}
            Some(actual) => {
                return Err(BodyMismatch::WrongValue {
                    pointer: pointer.clone(),
                    actual: abbreviate(actual),
                    expected: expected.clone(),
                });
            }
            None => return Err(BodyMismatch::MissingValue(pointer.clone())),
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

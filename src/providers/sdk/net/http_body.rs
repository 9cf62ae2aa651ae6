//! Assertions on HTTP response bodies, shared by probes and actions.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde_json::Value;
use serde_json::value::RawValue;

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

/// Returns true if `body` contains `text`.
pub fn contains(body: &[u8], text: &[u8]) -> bool {
    memchr::memmem::find(body, text).is_some()
}

/// Removes a byte order mark, and converts a body that it marks as UTF-16 to UTF-8.
pub(crate) fn strip_byte_order_mark(body: Cow<'_, [u8]>) -> Cow<'_, [u8]> {
    let from_utf16 = |bytes: &[u8], to_unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().map(|pair| to_unit(*pair)).collect();
        Cow::Owned(String::from_utf16_lossy(&units).into_bytes())
    };
    match &*body {
        [0xef, 0xbb, 0xbf, rest @ ..] => Cow::Owned(rest.to_vec()),
        [0xff, 0xfe, rest @ ..] => from_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => from_utf16(rest, u16::from_be_bytes),
        _ => body,
    }
}

/// Returns the value at a JSON pointer (RFC 6901). The rest of the body only has to be well-formed: it may be nested
/// deeply, and hold huge numbers or text that is not UTF-8.
pub(crate) fn json_at(body: &[u8], pointer: &str) -> Result<Value, BodyMismatch> {
    let text = String::from_utf8_lossy(body);
    let mut rest = text.trim_start_matches('\u{feff}').trim_start();
    for token in pointer.split('/').skip(1) {
        let child = if rest.starts_with('{') {
            let mut members: BTreeMap<String, &RawValue> = serde_json::from_str(rest)?;
            members.remove(&token.replace("~1", "/").replace("~0", "~"))
        } else if rest.starts_with('[') {
            let items: Vec<&RawValue> = serde_json::from_str(rest)?;
            token.parse::<usize>().ok().and_then(|index| items.get(index).copied())
        } else {
            serde_json::from_str::<&RawValue>(rest).map(|_| None)?
        };
        rest = child.ok_or_else(|| BodyMismatch::MissingValue(pointer.to_owned()))?.get();
    }
    Ok(serde_json::from_str(rest)?)
}

/// Checks that the JSON body has the expected value at each JSON pointer (RFC 6901).
pub fn check_json(body: &[u8], expectations: &BTreeMap<String, Value>) -> Result<(), BodyMismatch> {
    for (pointer, expected) in expectations {
        let actual = json_at(body, pointer)?;
        if !json_equal(&actual, expected) {
            let (pointer, expected) = (pointer.clone(), expected.clone());
            return Err(BodyMismatch::WrongValue { pointer, actual: abbreviate(&actual), expected });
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

//! Edits parts of a secret's value. Errors name keys, never values.

use serde_json::Value;

use crate::sdk::net::url_host::{ReplaceHostError, with_host};

/// The reason why a secret cannot be edited. The message contains no value, and continues the secret's name.
#[derive(Debug, thiserror::Error)]
pub(super) enum EditError {
    #[error("is not a JSON object: give `whole`, or `host` where it is one URL")]
    NotAnObject,
    #[error("has no key `{0}` whose host could be replaced")]
    MissingKey(String),
    #[error("has no text under `{0}`")]
    NotAString(String),
    #[error("has a value under `{0}` that {1}")]
    Host(String, ReplaceHostError),
}

/// Returns the JSON object with new values for some keys, and new hosts in the URLs of others.
pub(super) fn edit_json<'k>(
    current: &str,
    values: Vec<(&'k str, String)>,
    hosts: impl Iterator<Item = (&'k str, &'k str)>,
) -> Result<String, EditError> {
    // Omit the parser's error, because it may quote the input.
    let Ok(Value::Object(mut object)) = serde_json::from_str::<Value>(current) else {
        return Err(EditError::NotAnObject);
    };
    for (key, value) in values {
        object.insert(key.to_owned(), Value::String(value));
    }
    for (key, host) in hosts {
        let old = object.get(key).ok_or_else(|| EditError::MissingKey(key.to_owned()))?;
        let old = old.as_str().ok_or_else(|| EditError::NotAString(key.to_owned()))?;
        let new = with_host(old, host).map_err(|error| EditError::Host(key.to_owned(), error))?;
        object.insert(key.to_owned(), Value::String(new));
    }
    Ok(Value::Object(object).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_keys_are_preserved() {
        let current = r#"{"password":"canary","DATABASE_URL":"postgres://u:p@old/shop","n":1,"deep":{"a":[1,null]}}"#;
        let new =
            edit_json(current, vec![("user", "me".into()), ("n", "2".into())], [("DATABASE_URL", "new")].into_iter());
        let new: Value = serde_json::from_str(&new.expect("changed")).expect("JSON");
        let expected = serde_json::json!({
            "password": "canary", "DATABASE_URL": "postgres://u:p@new/shop", "n": "2", "deep": { "a": [1, null] },
            "user": "me",
        });
        assert_eq!(new, expected);
        for text in ["canary", "[\"canary\"]", "\"canary\"", "{\"canary\":", ""] {
            let reason = edit_json(text, vec![("a", "b".into())], std::iter::empty()).expect_err(text).to_string();
            assert!(reason.contains("not a JSON object") && !reason.contains("canary"), "{reason}");
        }
        for (key, why) in [("none", "no key `none`"), ("n", "no text under `n`"), ("password", "not a URL")] {
            let reason = edit_json(current, Vec::new(), [(key, "new")].into_iter()).expect_err(key).to_string();
            assert!(reason.contains(why) && !reason.contains("canary"), "{reason}");
        }
    }
}

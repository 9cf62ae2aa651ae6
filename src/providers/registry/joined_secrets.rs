//! Reads the secrets in the `join`s of an action. A plan and the journal hold only their locations.

use std::borrow::Cow;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;

use crate::sdk::config::values::secret::{Secret, SecretError};
use crate::sdk::sanitize::secrets;
use model::execution::reference::{format_value, is_table_part};
use model::{ActionSpec, Reference, Syntax, UNRESOLVED};

/// The reason that a secret cannot be joined. It never contains the secret.
#[derive(Debug, thiserror::Error)]
pub(super) enum JoinError {
    #[error(transparent)]
    Read(#[from] SecretError),
    #[error("a `join` has a table that is no secret")]
    NoSecret,
    /// `PASSWORD ''` would remove a password.
    #[error("the secret in {0} is empty")]
    Empty(Secret),
    #[error("the secret in {0} cannot be escaped at its place in the `join`; in SQL, put it between single quotes")]
    Unquotable(Secret),
}

/// Returns the action with each secret read, registered for redaction, and escaped for its place.
pub(super) fn with_secrets(spec: &ActionSpec) -> Result<Cow<'_, ActionSpec>, JoinError> {
    let mut filled = Cow::Borrowed(spec);
    for (pointer, parts) in joins_with_secrets(&spec.params) {
        let mut text = String::new();
        for (index, part) in parts.iter().enumerate() {
            let next = if is_table_part(part) {
                let secret = Secret::deserialize(part).map_err(|_| JoinError::NoSecret)?;
                read_escaped(secret, spec.syntax_at(&pointer), &text, &parts[index + 1..])?
            } else {
                format_value(part)
            };
            text.push_str(&next);
        }
        if let Some(value) = filled.to_mut().params.pointer_mut(&pointer) {
            *value = text.into();
        }
    }
    Ok(filled)
}

/// Returns the parameters with [`UNRESOLVED`] for each joined secret. It reads none.
pub(super) fn with_placeholders(mut params: Value) -> Value {
    for (pointer, parts) in joins_with_secrets(&params) {
        let texts = parts.iter().map(|part| if is_table_part(part) { UNRESOLVED.into() } else { format_value(part) });
        if let Some(value) = params.pointer_mut(&pointer) {
            *value = texts.collect::<String>().into();
        }
    }
    params
}

/// Returns the `join`s that lack nothing but secrets, with their JSON pointers.
fn joins_with_secrets(params: &Value) -> impl Iterator<Item = (String, Vec<Value>)> + use<> {
    Reference::find_all(params).into_iter().filter_map(|(pointer, reference)| {
        let Reference::Join(parts) = reference else { return None };
        let is_resolved = parts.iter().all(|part| Reference::from_value(part).is_none());
        (is_resolved && parts.iter().any(is_table_part)).then_some((pointer, parts))
    })
}

fn read_escaped(secret: Secret, syntax: Option<Syntax>, before: &str, after: &[Value]) -> Result<String, JoinError> {
    let plain = secret.read()?;
    if plain.is_empty() {
        return Err(JoinError::Empty(secret));
    }
    let escaped = match syntax {
        // A message has been rendered by now.
        None | Some(Syntax::Template) => return Ok(plain),
        Some(Syntax::Url) if is_in_login(before, after) => utf8_percent_encode(&plain, NON_ALPHANUMERIC).to_string(),
        // The error of `escape` quotes the value.
        Some(syntax) => syntax.escape(before, &plain).map_err(|_| JoinError::Unquotable(secret.clone()))?.text,
    };
    // A server may quote the statement in an error, and `it''s` does not match `it's`.
    if escaped != plain {
        secrets::register(&format!("{secret}, escaped as {syntax:?}"), &escaped);
    }
    Ok(escaped)
}

/// True between the `://` and the `@` of a URL.
fn is_in_login(before: &str, after: &[Value]) -> bool {
    const ENDS: [char; 4] = ['@', '/', '?', '#'];
    let has_begun = before.split_once("://").is_some_and(|(_, rest)| !rest.contains(ENDS));
    let mut following = after.iter().filter_map(Value::as_str).flat_map(str::chars);
    has_begun && following.find(|next| ENDS.contains(next)) == Some('@')
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::ActionConfig;

    /// Joins the secret `content` between two texts, as the `key` of a `postgres.sql`.
    fn joined(key: &str, [before, content, after]: [&str; 3]) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        let action = json!({ "postgres": { "sql": { "url": "postgresql://db/shop", "statement": "SELECT 1" } } });
        let action: ActionConfig = serde_json::from_value(action).unwrap();
        let (mut spec, pointer) = (action.to_spec().unwrap(), format!("/postgres/sql/{key}"));
        spec.syntax.insert(pointer.clone(), action.syntax_at(&pointer).unwrap());
        spec.params["postgres"]["sql"][key] = json!({ "join": [before, { "file": file.path() }, after] });
        assert_eq!(crate::registry::possible_actions(&spec, &[]).unwrap().len(), 1);
        let filled = with_secrets(&spec).map_err(|error| error.to_string())?;
        Ok(format_value(&filled.params["postgres"]["sql"][key]))
    }

    #[test]
    fn secret_is_escaped_for_its_place_and_redacted_in_that_form() {
        let statement = joined("statement", ["ALTER ROLE app PASSWORD '", "j0in'canary/@\n", "'"]).unwrap();
        assert_eq!(statement, "ALTER ROLE app PASSWORD 'j0in''canary/@'");
        assert_eq!(secrets::clean(&statement), "ALTER ROLE app PASSWORD '[redacted]'");
        let url = joined("url", ["postgresql://app:", "j0in'canary/@", "@db/shop"]).unwrap();
        assert_eq!(url, "postgresql://app:j0in%27canary%2F%40@db/shop");
    }

    #[test]
    fn empty_or_unquotable_secret_is_refused_without_being_shown() {
        assert!(joined("statement", ["ALTER ROLE app PASSWORD '", "\n", "'"]).unwrap_err().ends_with("is empty"));
        let error = joined("statement", ["ALTER ROLE app PASSWORD ", "j0in canary", ""]).unwrap_err();
        assert!(error.contains("cannot be escaped") && !error.contains("canary"), "{error}");
    }
}

//! Escaping of external values that are inserted into a URL, path, template, shell command or SQL statement. A value
//! either stays a single value or is rejected.

mod error;
pub(super) mod sql;

use serde::{Deserialize, Serialize};

pub use error::EscapeError;

#[doc(hidden)]
pub use crate::compat::paths::syntax::*;

/// The syntax of a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Syntax {
    /// A message template, rendered when its step starts.
    Template,
    /// A URL.
    Url,
    /// A PostgreSQL statement.
    Sql,
    /// A shell command.
    Shell,
    /// A file path.
    Path,
}

impl Syntax {
    /// Returns true if a value after `text` could be a bound parameter instead of being inlined.
    pub fn can_bind(self, text: &str) -> bool {
        self == Self::Sql && sql::expects_value(text)
    }

    /// Returns true if `text` ends within a string literal of SQL.
    #[doc(hidden)]
    pub fn is_in_sql_literal(text: &str) -> bool {
        sql::is_in_literal(text)
    }

    /// Escapes `value` for insertion after `text`, which is the preceding string as far as it is known.
    ///
    /// # Errors
    /// Fails if the value cannot be escaped at that position.
    pub fn escape(self, text: &str, value: &str) -> Result<Escaped, EscapeError> {
        if value.contains('\0') {
            return Err(EscapeError::Nul);
        }
        match self {
            Self::Template => escape_template(text, value),
            Self::Url => escape_url(text, value).map(Escaped::from),
            Self::Sql => sql::escape(text, value).map(Escaped::from),
            Self::Shell => escape_shell(text, value).map(Escaped::from),
            Self::Path => validate_path(text, value).map(Escaped::from),
        }
    }
}

/// A value escaped for its position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Escaped {
    /// The escaped value.
    pub text: String,
    /// True if `text` includes, and replaces, the preceding character.
    pub takes_last: bool,
}

impl From<String> for Escaped {
    fn from(text: String) -> Self {
        Self { text, takes_last: false }
    }
}

/// Escapes a value as a quoted template string if it could be interpreted as template syntax.
fn escape_template(text: &str, value: &str) -> Result<Escaped, EscapeError> {
    let plain = |c: char| c.is_alphanumeric() || " -._~:/,@".contains(c);
    let is_plain = value.chars().all(plain) && value.trim() == value;
    let opened = ["{{", "{%", "{#"].iter().filter_map(|open| text.rfind(open)).max();
    let closed = ["}}", "%}", "#}"].iter().filter_map(|close| text.rfind(close)).max();
    if opened > closed {
        return if is_plain { Ok(value.to_owned().into()) } else { Err(EscapeError::InTemplateTag(value.to_owned())) };
    }
    // A preceding brace would open a tag together with the inserted text.
    let takes_last = text.ends_with('{');
    if is_plain && !takes_last {
        return Ok(value.to_owned().into());
    }
    let mut quoted = String::from("{{ \"");
    for c in takes_last.then_some('{').into_iter().chain(value.chars()) {
        match c {
            '"' | '\\' | '{' | '}' | '%' | '#' => quoted.push_str(&format!("\\u{:04x}", u32::from(c))),
            c if c.is_control() => quoted.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => quoted.push(c),
        }
    }
    quoted.push_str("\" }}");
    Ok(Escaped { text: quoted, takes_last })
}

/// Percent-encodes the characters that would end the current URL component.
fn escape_url(text: &str, value: &str) -> Result<String, EscapeError> {
    // The value is the whole URL or its prefix.
    if text.is_empty() {
        return Ok(value.to_owned());
    }
    let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
    let in_host = text.contains("://") && !rest.contains(['/', '?', '#']);
    if in_host {
        let is_valid = value.chars().all(|c| c.is_alphanumeric() || "-._:,[]".contains(c));
        return if is_valid { Ok(value.to_owned()) } else { Err(EscapeError::InvalidHost(value.to_owned())) };
    }
    let in_path = !rest.contains(['?', '#']);
    let is_dot_or_empty = |part: &str| matches!(part, "." | ".." | "");
    if in_path && text.ends_with('/') && matches!(value, "." | "..") {
        return Err(EscapeError::DotSegment(value.to_owned()));
    }
    let keep_slashes = !in_path || !value.split('/').any(is_dot_or_empty);
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "-._~:@,".contains(c) || (c == '/' && keep_slashes);
    let mut encoded = String::new();
    for c in value.chars() {
        if is_safe(c) {
            encoded.push(c);
        } else {
            c.encode_utf8(&mut [0; 4]).bytes().for_each(|byte| encoded.push_str(&format!("%{byte:02X}")));
        }
    }
    Ok(encoded)
}

/// Quotes a value as a single shell word.
fn escape_shell(text: &str, value: &str) -> Result<String, EscapeError> {
    let is_plain = !value.is_empty() && value.chars().all(|c| c.is_alphanumeric() || "_@%+=:,./-".contains(c));
    if is_plain {
        return Ok(value.to_owned());
    }
    // A second shell would read the value after the first has removed its quotes.
    let is_read_twice =
        text.contains("sh -c") || text.split_whitespace().any(|word| word.rsplit('/').next() == Some("ssh"));
    if is_read_twice || text.contains("$(") || text.contains('`') || text.contains("<<") || text.contains('#') {
        return Err(EscapeError::UnquotableInShell(value.to_owned()));
    }
    let (mut quote, mut escaped) = (None, false);
    for c in text.chars() {
        match (quote, c) {
            _ if escaped => escaped = false,
            (None | Some('"'), '\\') => escaped = true,
            (None, '\'' | '"') => quote = Some(c),
            (Some(open), c) if c == open => quote = None,
            _ => {}
        }
    }
    let single = value.replace('\'', "'\\''");
    Ok(match quote {
        None => format!("'{single}'"),
        Some('\'') => single,
        // Close the double quotes around the value, then reopen them.
        Some(_) => format!("\"'{single}'\""),
    })
}

/// Rejects a value that would escape the directory that precedes it.
fn validate_path(text: &str, value: &str) -> Result<String, EscapeError> {
    if !text.is_empty() && value.split('/').any(|part| part == "..") {
        return Err(EscapeError::PathTraversal { value: value.to_owned(), directory: text.to_owned() });
    }
    Ok(value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn escaped(syntax: Syntax, text: &str, value: &str) -> String {
        syntax.escape(text, value).map_or_else(|reason| format!("refused: {reason}"), |result| result.text)
    }

    #[test]
    fn value_stays_within_url_component() {
        for (text, value, expected) in [
            ("", "https://api.example/a?b=c", "https://api.example/a?b=c"),
            ("https://", "db-1.example:8080", "db-1.example:8080"),
            ("https://api/items/", "eu/one", "eu/one"),
            ("https://api/items/", "x/../../admin", "x%2F..%2F..%2Fadmin"),
            ("https://api/items/", "a?b#c d", "a%3Fb%23c%20d"),
            ("https://api/items?name=", "Müller & Söhne", "M%C3%BCller%20%26%20S%C3%B6hne"),
            ("https://api/items?name=", "50%", "50%25"),
        ] {
            assert_eq!(escaped(Syntax::Url, text, value), expected);
        }
        assert!(escaped(Syntax::Url, "https://", "good.example/@evil").starts_with("refused"));
        assert!(escaped(Syntax::Url, "https://api/items/", "..").starts_with("refused"));
    }

    #[test]
    fn value_is_one_shell_word() {
        assert_eq!(escaped(Syntax::Shell, "echo ", "eu-west-1"), "eu-west-1");
        assert_eq!(escaped(Syntax::Shell, "echo ", "a; rm 'b'"), r"'a; rm '\''b'\'''");
        assert_eq!(escaped(Syntax::Shell, "echo 'x ", "it's"), r"it'\''s");
        assert_eq!(escaped(Syntax::Shell, "echo \"x ", "$HOME"), "\"'$HOME'\"");
        assert!(escaped(Syntax::Shell, "echo $(date ", "a b").starts_with("refused"));
    }

    #[test]
    fn rejects_path_traversal() {
        assert_eq!(escaped(Syntax::Path, "/var/dumps/", "2026/shop.dump"), "2026/shop.dump");
        assert!(escaped(Syntax::Path, "/var/dumps/", "../../etc/passwd").starts_with("refused"));
    }
}

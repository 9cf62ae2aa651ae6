//! Sanitizes external text (a server's response, an operator's note) for display.

use std::borrow::Cow;
use std::fmt::Write as _;

#[doc(hidden)]
pub use crate::compat::paths::text::*;

/// Escapes line breaks, control characters, bidirectional overrides and invisible characters, leaving one line.
pub fn escape_line(text: &str) -> Cow<'_, str> {
    escape_hidden(text, false)
}

/// Escapes control and invisible characters, but keeps newlines.
pub fn escape_lines(text: &str) -> Cow<'_, str> {
    escape_hidden(text, true)
}

/// Escapes and quotes external text for use within a message.
pub fn quoted(text: &str) -> String {
    format!("\"{}\"", escape_line(text).replace('"', "\\\""))
}

/// Separates the evidence of a step from the output of its program.
const OUTPUT_SEPARATOR: &str = "\noutput:\n";

/// Appends the last lines of a program's output to the evidence of a step. They are stored in the same string, so that
/// members of an earlier release can read the journal.
pub fn with_output(evidence: &str, lines: &[String]) -> String {
    if lines.is_empty() { evidence.to_owned() } else { format!("{evidence}{OUTPUT_SEPARATOR}{}", lines.join("\n")) }
}

/// Returns the evidence of a step without the lines that [`with_output`] has appended.
#[doc(hidden)]
pub fn without_output(evidence: &str) -> &str {
    evidence.split_once(OUTPUT_SEPARATOR).map_or(evidence, |(summary, _)| summary)
}

/// Returns the lines that [`with_output`] has appended.
#[doc(hidden)]
pub fn output_lines(evidence: &str) -> Vec<String> {
    evidence.split_once(OUTPUT_SEPARATOR).map_or("", |(_, output)| output).lines().map(str::to_owned).collect()
}

/// Maximum length of a note, in characters.
const MAX_NOTE_CHARS: usize = 1000;

/// An operator's note is too long to store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the note has {length} characters, and at most {MAX_NOTE_CHARS} are kept: shorten it, and link to the rest")]
pub struct NoteTooLong {
    /// The note's length, in characters.
    pub length: usize,
}

impl From<NoteTooLong> for String {
    fn from(error: NoteTooLong) -> Self {
        error.to_string()
    }
}

/// Checks that an operator's note is short enough to store. Notes are never truncated.
///
/// # Errors
/// Fails if the note is too long.
pub fn validate_note(note: Option<&str>) -> Result<(), NoteTooLong> {
    let length = note.map_or(0, |note| note.chars().count());
    if length > MAX_NOTE_CHARS { Err(NoteTooLong { length }) } else { Ok(()) }
}

/// Returns true for control and invisible formatting characters.
pub fn is_hidden(c: char) -> bool {
    c.is_control()
        || matches!(c,
            '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}')
}

fn escape_hidden(text: &str, keep_newlines: bool) -> Cow<'_, str> {
    let is_safe = |c: char| !is_hidden(c) || (keep_newlines && c == '\n');
    if text.chars().all(is_safe) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        match c {
            c if is_safe(c) => escaped.push(c),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            c => {
                let _written = write!(escaped, "\\u{{{:x}}}", u32::from(c));
            }
        }
    }
    Cow::Owned(escaped)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn escapes_hidden_characters() {
        assert_eq!(
            escape_line("a\r\nb\u{1b}[2J\u{202e}c\u{200b}d\u{2028}"),
            "a\\r\\nb\\u{1b}[2J\\u{202e}c\\u{200b}d\\u{2028}"
        );
        assert_eq!(escape_lines("a\nb\t"), "a\nb\\t");
        assert_eq!(quoted("x\" y\n"), "\"x\\\" y\\n\"");
        assert!(
            validate_note(Some(&"ü".repeat(MAX_NOTE_CHARS))).is_ok()
                && validate_note(Some(&"x".repeat(MAX_NOTE_CHARS + 1))).is_err()
        );
        assert_matches!(escape_line("übung 日本 🔴"), Cow::Borrowed(_));
    }
}

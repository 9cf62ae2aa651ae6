//! Escapes untrusted strings, with one function per output format.

use minijinja::value::Value;
use minijinja::{AutoEscape, Error, Output, State, escape_formatter};
use model::text;

/// Escapes `text` for HTML content and attribute values.
pub fn html(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text::escape_lines(text).chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&#39;"),
            c => escaped.push(c),
        }
    }
    escaped
}

/// Escapes `text` as a single line of Markdown, which is also safe in a table cell.
pub fn markdown(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text::escape_line(text).chars() {
        match c {
            '|' | '`' | '*' | '_' | '[' | ']' | '\\' | '#' | '~' => escaped.extend(['\\', c]),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '&' => escaped.push_str("&amp;"),
            c => escaped.push(c),
        }
    }
    escaped
}

/// Escapes `text` for a Slack message, so that an alert cannot mention the whole channel.
/// <https://docs.slack.dev/messaging/formatting-message-text/#escaping>
pub fn slack(text: &str) -> String {
    text::escape_lines(text).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Template formatter that spells out invisible characters and then applies the format's own escaping.
pub fn format_value(out: &mut Output<'_>, state: &mut State<'_, '_>, value: &Value) -> Result<(), Error> {
    let sanitize = match state.auto_escape() {
        // HTML renders a line break as a space, or as a new line if the style says so.
        AutoEscape::Html => text::escape_line,
        _ => text::escape_lines,
    };
    let unescaped = if value.is_safe() { None } else { value.as_str() };
    match unescaped {
        Some(text) => escape_formatter(out, state, &Value::from(sanitize(text).into_owned())),
        None => escape_formatter(out, state, value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_text_is_escaped() {
        let text = "<script>|`x`\n# head \u{202e}&'\"*_";
        assert_eq!(html(text), "&lt;script&gt;|`x`\n# head \\u{202e}&amp;&#39;&quot;*_");
        assert_eq!(markdown(text), "&lt;script&gt;\\|\\`x\\`\\\\n\\# head \\\\u{202e}&amp;'\"\\*\\_");
        assert_eq!(slack("<!channel>\u{200b} & all"), "&lt;!channel&gt;\\u{200b} &amp; all");
    }
}

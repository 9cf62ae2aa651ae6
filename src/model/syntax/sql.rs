//! Quotes a value according to its position in a PostgreSQL statement.
//! <https://www.postgresql.org/docs/current/sql-syntax-lexical.html>

use super::error::EscapeError;

/// The lexical state at the end of a statement prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
enum LexState {
    /// Outside quotes and comments, with the expected token and whether a word is in progress.
    Bare { next: ExpectedToken, within_word: bool },
    /// Within `'…'` or `"…"`; `escapes` is true if backslash escapes apply.
    Quoted { quote: char, escapes: bool },
    /// Within `$tag$…$tag$`.
    DollarQuoted,
    /// Within a comment.
    Comment,
}

/// The kind of token that is expected next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ExpectedToken {
    Name,
    Value,
    Anything,
}

/// Keywords that are followed by an identifier.
const IDENTIFIER_KEYWORDS: [&str; 24] = [
    "FROM",
    "INTO",
    "UPDATE",
    "TABLE",
    "JOIN",
    "ONLY",
    "EXISTS",
    "SCHEMA",
    "DATABASE",
    "INDEX",
    "VIEW",
    "SEQUENCE",
    "ROLE",
    "USER",
    "COLUMN",
    "TRIGGER",
    "TRUNCATE",
    "VACUUM",
    "ANALYZE",
    "REINDEX",
    "OWNER",
    "TO",
    "ON",
    "EXTENSION",
];
/// Keywords that are followed by a value.
const VALUE_KEYWORDS: [&str; 11] =
    ["VALUES", "IN", "LIKE", "ILIKE", "LIMIT", "OFFSET", "BETWEEN", "ANY", "ALL", "THEN", "ELSE"];

fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == '$'
}

/// Scans a statement prefix and returns the lexical state at its end.
fn lex_state(text: &str) -> LexState {
    let chars: Vec<char> = text.chars().collect();
    let matches_at =
        |pos: usize, pattern: &str| pattern.chars().enumerate().all(|(n, c)| chars.get(pos + n) == Some(&c));
    // Track the expected token and, for each level of parentheses, the token expected after a comma.
    let (mut next, mut lists, mut pos) = (ExpectedToken::Anything, vec![ExpectedToken::Anything], 0);
    while let Some(&c) = chars.get(pos) {
        let word_before = pos.checked_sub(1).is_some_and(|before| is_word_char(chars[before]));
        if matches_at(pos, "--") {
            match chars[pos..].iter().position(|c| matches!(c, '\n' | '\r')) {
                Some(end) => pos += end + 1,
                None => return LexState::Comment,
            }
        } else if matches_at(pos, "/*") {
            let mut depth = 0;
            loop {
                match (matches_at(pos, "/*"), matches_at(pos, "*/")) {
                    (true, _) => (depth, pos) = (depth + 1, pos + 2),
                    (_, true) => (depth, pos) = (depth - 1, pos + 2),
                    _ => pos += 1,
                }
                if depth == 0 {
                    break;
                }
                if pos >= chars.len() {
                    return LexState::Comment;
                }
            }
        } else if matches!(c, '\'' | '"') {
            // Backslash escapes apply in E'…', U&'…' and U&"…".
            let unicode = pos >= 2 && chars[pos - 1] == '&' && matches!(chars[pos - 2], 'u' | 'U');
            let prefixed = c == '\'' && pos >= 1 && matches!(chars[pos - 1], 'e' | 'E');
            let escapes = unicode || (prefixed && !(pos >= 2 && is_word_char(chars[pos - 2])));
            pos += 1;
            loop {
                match chars.get(pos) {
                    None => return LexState::Quoted { quote: c, escapes },
                    Some('\\') if escapes => pos += 2,
                    Some(other) if *other == c && chars.get(pos + 1) == Some(&c) => pos += 2,
                    Some(other) if *other == c => break,
                    Some(_) => pos += 1,
                }
            }
            (pos, next) = (pos + 1, ExpectedToken::Anything);
        } else if let Some(tag) = (c == '$' && !word_before).then(|| dollar_tag(&chars[pos..])).flatten() {
            let from = pos + tag.chars().count();
            match (from..chars.len()).find(|pos| matches_at(*pos, &tag)) {
                Some(end) => (pos, next) = (end + tag.chars().count(), ExpectedToken::Anything),
                None => return LexState::DollarQuoted,
            }
        } else if is_word_char(c) {
            let word: String = chars[pos..].iter().take_while(|c| is_word_char(**c)).collect();
            pos += word.chars().count();
            let upper = word.to_uppercase();
            next = match upper.as_str() {
                word if IDENTIFIER_KEYWORDS.contains(&word) => ExpectedToken::Name,
                word if VALUE_KEYWORDS.contains(&word) => ExpectedToken::Value,
                _ => ExpectedToken::Anything,
            };
            let clause = ["SELECT", "WHERE", "SET", "BY", "HAVING", "RETURNING", "USING"].contains(&upper.as_str());
            if let Some(list) = lists.last_mut()
                && (clause || next != ExpectedToken::Anything)
            {
                *list = next;
            }
        } else {
            match c {
                '(' => lists.push(next),
                ')' => {
                    lists.pop();
                    next = ExpectedToken::Anything;
                }
                ',' => next = lists.last().copied().unwrap_or(ExpectedToken::Anything),
                '.' => next = ExpectedToken::Name,
                '=' | '<' | '>' | '~' | '+' | '-' | '*' | '/' | '%' | '|' | '!' => next = ExpectedToken::Value,
                c if c.is_whitespace() => {}
                _ => next = ExpectedToken::Anything,
            }
            pos += 1;
        }
    }
    LexState::Bare {
        next,
        within_word: chars.last().is_some_and(|c| is_word_char(*c) || matches!(c, '\'' | '"' | '&')),
    }
}

/// Returns the `$tag$` at the start of `chars`, if any.
fn dollar_tag(chars: &[char]) -> Option<String> {
    let end = chars.iter().skip(1).position(|c| *c == '$')? + 1;
    let name = &chars[1..end];
    let is_name =
        name.iter().all(|c| c.is_alphanumeric() || *c == '_') && !name.first().is_some_and(char::is_ascii_digit);
    is_name.then(|| chars[..=end].iter().collect())
}

/// Returns true if `text` ends between single quotes.
pub(crate) fn is_in_literal(text: &str) -> bool {
    matches!(lex_state(text), LexState::Quoted { quote: '\'', escapes: false })
}

/// Returns true if a value follows `text`, so that `$1` could be used there.
pub(crate) fn expects_value(text: &str) -> bool {
    match lex_state(text) {
        LexState::Quoted { quote, .. } => quote == '\'',
        LexState::Bare { next, within_word } => next == ExpectedToken::Value && !within_word,
        LexState::DollarQuoted | LexState::Comment => false,
    }
}

/// Escapes `value` for insertion after `text`.
///
/// # Errors
/// Fails if the value cannot be escaped at that position.
pub(crate) fn escape(text: &str, value: &str) -> Result<String, EscapeError> {
    let reject = |position| Err(EscapeError::UnquotableInSql { value: value.to_owned(), position });
    let is_number = value.parse::<f64>().is_ok() && value.chars().all(|c| c.is_ascii_digit() || "+-.eE".contains(c));
    let is_name = |name: &str| {
        name.chars().all(|c| is_word_char(c) && c != '$') && name.chars().next().is_some_and(|c| !c.is_ascii_digit())
    };
    let is_path = value.split('.').all(is_name);
    match lex_state(text) {
        LexState::Quoted { quote, escapes } => {
            let doubled = value.replace(quote, &format!("{quote}{quote}"));
            Ok(if escapes { doubled.replace('\\', "\\\\") } else { doubled })
        }
        LexState::DollarQuoted if is_code(text) => {
            let plain = value.chars().all(|c| c.is_alphanumeric() || "_.:".contains(c));
            if plain { Ok(value.to_owned()) } else { reject("in the code") }
        }
        LexState::DollarQuoted if value.contains('$') => reject("between the dollars"),
        LexState::DollarQuoted => Ok(value.to_owned()),
        LexState::Comment if value.contains(['*', '/', '\n', '\r']) => reject("in a comment"),
        LexState::Comment => Ok(value.to_owned()),
        LexState::Bare { within_word: true, .. } => {
            if value.chars().all(|c| is_word_char(c) && c != '$') {
                Ok(value.to_owned())
            } else {
                reject("within a word")
            }
        }
        LexState::Bare { .. } if is_number => Ok(format!("{}{value}", if text.ends_with('-') { " " } else { "" })),
        LexState::Bare { next: ExpectedToken::Name, .. } if is_path => Ok(value.to_owned()),
        LexState::Bare { next: ExpectedToken::Name, .. } => Ok(format!("\"{}\"", value.replace('"', "\"\""))),
        LexState::Bare { next: ExpectedToken::Value, .. } => Ok(literal(value)),
        LexState::Bare { next: ExpectedToken::Anything, .. } if is_path => Ok(value.to_owned()),
        LexState::Bare { next: ExpectedToken::Anything, .. } => reject("at this place"),
    }
}

/// Returns true if the statement's dollar-quoted string contains code.
fn is_code(text: &str) -> bool {
    let first = text.split_whitespace().next().unwrap_or_default().to_uppercase();
    matches!(first.as_str(), "DO" | "CREATE")
}

/// Quotes a value as a literal that is valid whether or not the server treats backslashes in plain literals as escapes.
pub fn literal(value: &str) -> String {
    let doubled = value.replace('\'', "''");
    if doubled.contains('\\') { format!(" E'{}'", doubled.replace('\\', "\\\\")) } else { format!("'{doubled}'") }
}

#[cfg(test)]
mod tests {
    use super::escape;

    #[test]
    fn quotes_value_by_position() {
        for (text, value, expected) in [
            ("INSERT INTO notes VALUES ('", "Conan O'Brien", "Conan O''Brien"),
            ("INSERT INTO notes VALUES ('", "x'), ('y", "x''), (''y"),
            ("INSERT INTO notes VALUES ('", r"a\", r"a\"),
            ("INSERT INTO notes VALUES (E'", r"a\'", r"a\\''"),
            ("INSERT INTO notes VALUES (U&'", r"\0041", r"\\0041"),
            ("INSERT INTO notes VALUES ('a''b', '", "c'", "c''"),
            ("INSERT INTO notes VALUES (1, ", "current_user", "'current_user'"),
            ("INSERT INTO notes VALUES (1), (", "it's", "'it''s'"),
            ("INSERT INTO notes VALUES (", r"a\'b", r" E'a\\''b'"),
            ("DELETE FROM notes WHERE who = ", "who", "'who'"),
            ("DELETE FROM notes WHERE id = ", "17", "17"),
            ("SELECT 1 -", "-1", " -1"),
            ("SELECT * FROM ", "shop.orders", "shop.orders"),
            ("SELECT * FROM ", "orders; DROP TABLE x", "\"orders; DROP TABLE x\""),
            ("SELECT * FROM \"", "a\"b", "a\"\"b"),
            ("REVOKE INSERT ON notes FROM ", "app-user", "\"app-user\""),
            ("SELECT count(*) FROM notes_", "2026", "2026"),
            ("SELECT ", "amount", "amount"),
            ("SELECT $$", "it's", "it's"),
            ("SELECT $1, $a$", "b", "b"),
            ("SELECT 1 /* by ", "Anna", "Anna"),
            ("SELECT 'a -- b' /* 'c */ FROM x WHERE y = '", "'", "''"),
        ] {
            assert_eq!(escape(text, value).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn detects_bindable_positions() {
        for (text, expected) in [
            ("INSERT INTO notes VALUES ('", true),
            ("DELETE FROM notes WHERE who = ", true),
            ("SELECT * FROM ", false),
            ("SELECT * FROM \"", false),
            ("SELECT count(*) FROM notes_", false),
            ("DO $$ BEGIN DELETE FROM x WHERE y = '", false),
        ] {
            assert_eq!(super::expects_value(text), expected, "{text}");
        }
    }

    #[test]
    fn rejects_unquotable_values_with_hint() {
        for (text, value) in [
            ("SELECT ", "1; DROP TABLE x"),
            ("SELECT * FROM notes_", "x, y"),
            ("SELECT $$", "a$$; DROP TABLE x; --"),
            ("DO $$ BEGIN DELETE FROM x WHERE y = '", "' OR true --"),
            ("SELECT 1 -- ", "a\nDROP TABLE x"),
            ("SELECT 1 /* /* a */ ", "*/ , 2"),
        ] {
            assert!(escape(text, value).is_err_and(|reason| reason.to_string().contains("`parameters`")), "{text}");
        }
    }
}

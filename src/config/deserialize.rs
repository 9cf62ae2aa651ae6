//! Deserializes the merged tree into a [`File`] and reports all structural errors at once.
//!
//! serde stops at its first error. Each invalid value is therefore reported and removed or replaced, and
//! deserialization is retried until it succeeds. The value's path is marked ([`Report::set_broken`]) to suppress
//! follow-on diagnostics.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::raw::File;
use super::{additions, lists};
use providers::sdk::config::additions::Addition;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::{Path, Segment};
use providers::sdk::part::ParseError;
use providers::sdk::sanitize::redact::is_secret_key;

/// Maximum number of structural errors to report. A file with more is probably not a configuration file.
const MAX_ERRORS: usize = 200;

/// Deserializes `tree`. Returns `None`, and reports an error, if that fails even after invalid values were discarded.
pub fn read(tree: &mut Value, report: &mut Report<'_>) -> Option<File> {
    read_with(tree, &additions::all(), report)
}

/// Deserializes `tree`, and leaves the values of the `added` keys in the report.
fn read_with<T: DeserializeOwned>(tree: &mut Value, added: &[&Addition], report: &mut Report<'_>) -> Option<T> {
    let mut attempts: BTreeMap<Path, usize> = BTreeMap::new();
    for path in lists::find_misplaced(tree) {
        report.error("wrong_value", &path, "a list where a table is expected", "write a table: { … }");
        if let Some(secret) = sensitive_prefix(&path) {
            report.hide(&secret);
        }
        discard_invalid(tree, &path, &mut attempts, report);
    }
    let taken = additions::take(tree, added);
    let file = repair_until_parsed(tree, &Path::default(), from_table, &mut attempts, report);
    for taken in taken {
        let Some(value) = taken.complete(tree) else { continue };
        let mut own_tree = tree_with(value, &taken.at);
        let parse = |value: &Value| (taken.addition.parse)(value).map(|()| value.clone());
        if let Some(value) = repair_until_parsed(&mut own_tree, &taken.at, parse, &mut attempts, report) {
            report.additions_mut().insert(&taken.at, value);
        }
    }
    file
}

/// Parses any part of the configuration. Each other deserializer would add a copy of the code of all its types.
pub(crate) fn from_table<T: DeserializeOwned>(table: &Value) -> Result<T, ParseError> {
    serde_path_to_error::deserialize(table)
}

/// Parses one table, which stands at `at`. Returns `None`, and reports all its errors, if it is invalid.
pub(crate) fn read_table<T>(
    table: &Value,
    at: &Path,
    parse: impl Fn(&Value) -> Result<T, ParseError>,
    report: &mut Report<'_>,
) -> Option<T> {
    if let Ok(parsed) = parse(table) {
        return Some(parsed);
    }
    repair_until_parsed(&mut tree_with(table.clone(), at), at, parse, &mut BTreeMap::new(), report);
    None
}

/// Returns a tree that has `value` at this path.
fn tree_with(value: Value, at: &Path) -> Value {
    at.0.iter().rev().fold(value, |inner, segment| match segment {
        Segment::Key(key) => json!({ key: inner }),
        Segment::Index(index) => Value::Array(vec![inner; index + 1]),
    })
}

fn repair_until_parsed<T>(
    tree: &mut Value,
    at: &Path,
    parse: impl Fn(&Value) -> Result<T, ParseError>,
    attempts: &mut BTreeMap<Path, usize>,
    report: &mut Report<'_>,
) -> Option<T> {
    // Each error may require trying every placeholder.
    for _ in 0..MAX_ERRORS * max_attempts_per_error() {
        let error = match parse(at.find(tree)?) {
            Ok(parsed) => return Some(parsed),
            Err(error) => error,
        };
        let path = Path(at.0.iter().cloned().chain(Path::from(error.path()).0).collect());
        let problem = SerdeError::parse(&error.inner().to_string());
        let path = existing_prefix(&path, tree);
        report_and_repair(tree, &path, problem, attempts, report);
    }
    report.error("too_many_faults", at, "there are too many errors to list them all", "fix those above first");
    None
}

/// A classified serde error.
#[derive(Debug, PartialEq)]
enum SerdeError {
    /// An unknown key, and the allowed keys.
    UnknownKey(String, Vec<String>),
    /// A required key is missing.
    MissingKey(String),
    /// An unknown value, and the allowed values.
    UnknownVariant(String, Vec<String>),
    /// Any other error, with its message.
    Other(String),
}

impl SerdeError {
    /// Classifies a serde error message. serde exposes errors only as strings; these wordings have been stable for
    /// years, and a test pins them.
    fn parse(message: &str) -> Self {
        let quoted = |text: &str| -> Vec<String> {
            text.split('`').skip(1).step_by(2).map(str::to_owned).filter(|name| !name.is_empty()).collect()
        };
        let first = |rest: &str| quoted(rest).into_iter().next().unwrap_or_default();
        // The unknown name may contain a backtick, so split at the comma that follows it.
        let split_name = |rest: &str| {
            let (name, expected) = rest.split_once("`, ").unwrap_or((rest, ""));
            (name.trim_end_matches('`').to_owned(), quoted(expected))
        };
        if let Some(rest) = message.strip_prefix("unknown field `") {
            let (name, expected) = split_name(rest);
            return Self::UnknownKey(name, expected);
        }
        if let Some(rest) = message.strip_prefix("missing field ") {
            return Self::MissingKey(first(rest));
        }
        if let Some(rest) = message.strip_prefix("unknown variant `") {
            let (name, expected) = split_name(rest);
            return Self::UnknownVariant(name, expected);
        }
        Self::Other(message.to_owned())
    }
}

/// Returns the longest prefix of `path` that exists in `tree`. serde's path may contain a key twice, as the table key
/// and as the variant name.
fn existing_prefix(path: &Path, tree: &Value) -> Path {
    let mut prefix = Path::default();
    for segment in &path.0 {
        let mut candidate = prefix.clone();
        candidate.0.push(segment.clone());
        if candidate.find(tree).is_none() {
            break;
        }
        prefix = candidate;
    }
    prefix
}

fn report_and_repair(
    tree: &mut Value,
    path: &Path,
    problem: SerdeError,
    attempts: &mut BTreeMap<Path, usize>,
    report: &mut Report<'_>,
) {
    if let Some(secret) = sensitive_prefix(path) {
        report.hide(&secret);
    }
    match problem {
        SerdeError::UnknownKey(name, allowed) => handle_unknown_key(tree, path, &name, &allowed, report),
        SerdeError::MissingKey(name) => handle_missing_key(tree, path, &name, attempts, report),
        SerdeError::UnknownVariant(name, allowed) => {
            // In the file, the variant is either a string (`mode = "atuo"`) or a table key (`rds.promot = …`).
            let at = if path.find(tree).is_some_and(Value::is_object) { path.key(&name) } else { path.clone() };
            let allowed: Vec<&str> = allowed.iter().map(String::as_str).collect();
            let fix = suggest::fix(&name, "value", allowed.iter().copied());
            let message = match allowed.as_slice() {
                [only] => format!("`{name}` is not `{only}`"),
                several => format!("`{name}` is not one of {}", suggest::format_alternatives(several)),
            };
            if at == *path {
                report.error("unknown_value", &at, message, fix);
            } else {
                report.error_at_key("unknown_value", &at, message, fix);
            }
            discard_invalid(tree, path, attempts, report);
        }
        SerdeError::Other(message) => {
            if !coerce_to_string(tree, path, &message, report) {
                let (description, fix) = translate_error(&message);
                // The message quotes the value.
                let hidden = sensitive_prefix(path).is_some() || expects_secret(path, &message);
                if hidden {
                    report.error_in_secret("wrong_value", path, "this is not what is expected here", fix);
                } else {
                    report.error("wrong_value", path, description, fix);
                }
                discard_invalid(tree, path, attempts, report);
            }
        }
    }
}

/// Returns true if a secret reference is expected at `path`, in which case the invalid value may be the secret itself.
fn expects_secret(path: &Path, message: &str) -> bool {
    let is_key = matches!(path.0.last(), Some(Segment::Key(key)) if key == "key");
    message.contains("expected where the secret is") || (is_key && message.contains("{ credential = "))
}

/// Returns the prefix of `path` under which a secret may have been written by mistake: a URL, a header, or a key named
/// like a secret. Its value is never displayed.
fn sensitive_prefix(path: &Path) -> Option<Path> {
    let index = path.0.iter().position(|segment| match segment {
        Segment::Key(key) => matches!(key.as_str(), "url" | "headers") || is_secret_key(key),
        Segment::Index(_) => false,
    })?;
    Some(Path(path.0[..=index].to_vec()))
}

fn handle_unknown_key(tree: &mut Value, path: &Path, name: &str, allowed: &[String], report: &mut Report<'_>) {
    // serde's path ends at either the table or the key.
    let at = match path.find(tree) {
        Some(Value::Object(table)) if table.contains_key(name) => path.key(name),
        _ => path.clone(),
    };
    let added = at.split_last().map(|(table, _)| additions::keys_of(&table)).unwrap_or_default();
    let mut allowed = allowed.to_vec();
    for key in added.into_iter().map(str::to_owned) {
        if key != name && !allowed.contains(&key) {
            allowed.push(key);
        }
    }
    let is_allowed = |key: &str| allowed.iter().any(|allowed| allowed == key);
    let fix = match name {
        "job" if is_allowed("exec") => "write it inside `exec.run`".to_owned(),
        "timeout" if is_allowed("job") && is_allowed("argv") => "write it beside `exec.run`, on the step".to_owned(),
        _ => suggest::fix(name, "key", allowed.iter().map(String::as_str)),
    };
    report.error_at_key("unknown_key", &at, format!("unknown key `{name}`"), fix);
    if let (Some(meant), Some((table, _))) =
        (suggest::nearest(name, allowed.iter().map(String::as_str)), at.split_last())
    {
        if meant == "key" || is_secret_key(meant) {
            report.hide(&at);
        }
        // The key that was meant is not reported as missing, too.
        if table.key(meant).find(tree).is_none() {
            report.set_broken(&table.key(meant));
        }
    }
    remove(tree, &at);
}

fn handle_missing_key(
    tree: &mut Value,
    path: &Path,
    name: &str,
    attempts: &mut BTreeMap<Path, usize>,
    report: &mut Report<'_>,
) {
    let at = path.key(name);
    if !report.is_broken(&at) {
        let fix = format!(
            "add `{name} = …`{}",
            example_value(path, name).map(|text| format!(", for example `{name} = {text}`")).unwrap_or_default()
        );
        // Report at the table, because a missing key has no source location.
        report.error("missing_key", path, format!("`{name}` is missing"), fix);
        report.set_broken(&at);
    }
    insert_placeholder(tree, &at, attempts);
}

/// Returns an example value for a required key.
fn example_value(table: &Path, name: &str) -> Option<&'static str> {
    let is_under = |kind: &str| table.0.iter().any(|segment| *segment == Segment::Key(kind.to_owned()));
    Some(match name {
        "url" if is_under("postgres") => "{ file = \"/etc/failoverd/database.url\" }",
        "url" if is_under("redis") => "\"redis://cache.example:6379\"",
        "severity" => "\"P1\"",
        "confirm_for" => "\"30s\"",
        "rto" => "\"15m\"",
        "when" => "\"api is down\"",
        "url" => "\"https://api.example/health\"",
        "address" => "\"db.example:5432\"",
        "topic" => "\"arn:aws:sns:us-west-2:123456789012:critical\"",
        "deployment" => "\"namespace/name\"",
        "replicas" => "3",
        "role" => "\"primary\"",
        "region" => "\"us-west-2\"",
        _ => return None,
    })
}

/// Retries an environment variable's value as a string, and returns true if it did. Variables have no quotes, so
/// `FAILOVERD__DAEMON__NAME=1` may mean the string `1`.
fn coerce_to_string(tree: &mut Value, path: &Path, message: &str, report: &Report<'_>) -> bool {
    let expects_string = ["expected a string", "expected a duration", "expected path string"]
        .iter()
        .any(|expected| message.contains(expected));
    let Some(variable) = report.layers().variable(path).filter(|variable| variable.path == *path) else { return false };
    match path.find_mut(tree) {
        Some(value) if expects_string && !value.is_string() => {
            *value = Value::String(variable.text.clone());
            true
        }
        _ => false,
    }
}

/// Removes an invalid value, or replaces it with a placeholder if it is required.
fn discard_invalid(tree: &mut Value, path: &Path, attempts: &mut BTreeMap<Path, usize>, report: &mut Report<'_>) {
    if path.0.is_empty() {
        *tree = json!({});
        return;
    }
    let already_broken = report.is_broken(path);
    report.set_broken(path);
    // Removing an array element would shift later elements away from their source locations.
    if already_broken || matches!(path.0.last(), Some(Segment::Index(_))) {
        insert_placeholder(tree, path, attempts);
    } else {
        remove(tree, path);
    }
}

fn remove(tree: &mut Value, path: &Path) {
    if let Some((parent, Segment::Key(key))) = path.split_last()
        && let Some(Value::Object(table)) = parent.find_mut(tree)
    {
        table.remove(key);
    }
}

fn placeholder_values() -> [Value; 9] {
    // Before the words: one that is tried in place of a secret would be redacted from then on.
    let secret = json!({ "env": "PLACEHOLDER" });
    // A string that is also a duration, a number, an empty list, an empty table, and values of the required enums.
    [json!("1s"), json!(1), json!([]), json!({}), json!(true), secret, json!("auto"), json!("primary"), json!(200)]
}

fn max_attempts_per_error() -> usize {
    placeholder_values().len() + 2
}

/// Replaces an invalid or missing value with the next placeholder. When all have been tried, discards the parent.
fn insert_placeholder(tree: &mut Value, path: &Path, attempts: &mut BTreeMap<Path, usize>) {
    let count = attempts.entry(path.clone()).or_insert(0);
    let value = placeholder_values().into_iter().nth(*count);
    *count += 1;
    let Some((parent, last)) = path.split_last() else { return };
    match (value, parent.find_mut(tree), last) {
        (Some(value), Some(Value::Object(table)), Segment::Key(key)) => {
            table.insert(key.clone(), value);
        }
        (Some(value), Some(Value::Array(array)), Segment::Index(index)) if *index < array.len() => {
            array[*index] = value;
        }
        (None, Some(Value::Array(array)), _) => array.clear(),
        (None, ..) if parent.0.is_empty() => *tree = Value::Object(Map::new()),
        _ => remove(tree, &parent),
    }
}

/// Translates a serde type error into the file's terms. Returns the message and the suggested fix.
fn translate_error(message: &str) -> (String, String) {
    let split = message.strip_prefix("invalid ").and_then(|rest| rest.split_once(", expected "));
    let Some((actual, expected)) = split else {
        let (description, fix) = message.split_once("; ").unwrap_or((message, ""));
        return (description.to_owned(), fix.to_owned());
    };
    let actual = actual.trim_start_matches("type: ").trim_start_matches("value: ");
    let translations = [
        ("string ", "the text "),
        ("boolean ", ""),
        ("integer ", "the number "),
        ("floating point ", "the number "),
        ("sequence", "a list"),
        ("map", "a table"),
        ("null", "nothing"),
    ];
    let actual = translations
        .iter()
        .find_map(|(serde_term, toml_term)| actual.strip_prefix(serde_term).map(|rest| format!("{toml_term}{rest}")))
        .unwrap_or_else(|| actual.to_owned());
    let expected_type = match expected {
        "a string" | "path string" => "a text in quotes",
        "a boolean" => "true or false",
        "u16" | "u32" | "u64" | "usize" => "a whole number, 0 or more",
        "f64" => "a number",
        "a sequence" => "a list: [ … ]",
        "a map" => "a table",
        "map with a single key" => "exactly one of them",
        other if other.starts_with("struct ") => "a table: { … }",
        other if other.starts_with("enum ") || other == "string or map" => "a table with the name of the action",
        other => other,
    };
    (format!("{actual} where {expected_type} is expected"), format!("write {expected_type}"))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[derive(serde::Deserialize, Debug)]
    #[serde(deny_unknown_fields)]
    #[allow(dead_code, reason = "only its errors are looked at")]
    struct Sample {
        number: u32,
        kind: Option<Kind>,
    }

    #[derive(serde::Deserialize, Debug)]
    #[serde(rename_all = "lowercase")]
    enum Kind {
        One,
        Two,
    }

    fn classify(value: Value) -> SerdeError {
        SerdeError::parse(&serde_json::from_value::<Sample>(value).unwrap_err().to_string())
    }

    #[test]
    fn serde_error_wording_is_unchanged() {
        assert_eq!(
            classify(json!({ "numbr": 1 })),
            SerdeError::UnknownKey("numbr".into(), vec!["number".into(), "kind".into()])
        );
        assert_eq!(classify(json!({})), SerdeError::MissingKey("number".into()));
        assert_eq!(
            classify(json!({ "number": 1, "kind": "three" })),
            SerdeError::UnknownVariant("three".into(), vec!["one".into(), "two".into()])
        );
        assert_matches!(classify(json!({ "number": "x" })), SerdeError::Other(_));
    }

    #[test]
    fn added_key_passes_a_closed_type_and_is_checked() {
        use providers::sdk::config::additions::Added;
        let key = Addition::of::<u32>(&["*"], "extra", Added::Value("A number."));
        let mut tree = json!({ "a": { "number": 1, "extra": 7 }, "b": { "number": 2, "extra": "many" } });
        let layers = Default::default();
        let mut report = Report::new(&layers, false);
        let tables: BTreeMap<String, Sample> = read_with(&mut tree, &[&key], &mut report).unwrap();
        assert_eq!(tables.len(), 2);
        assert_eq!(*report.additions().tree(), json!({ "a": { "extra": 7 } }));
        assert_eq!(Vec::from_iter(report.errors().map(|(path, ..)| path.to_string())), ["b.extra"]);
    }

    #[test]
    fn missing_secret_makes_no_word_a_secret() {
        let mut tree = json!({ "key": 7 });
        #[derive(serde::Deserialize)]
        struct Table {
            #[serde(rename = "key")]
            _key: providers::sdk::config::Secret,
        }
        let layers = Default::default();
        let mut report = Report::new(&layers, false);
        assert!(read_with::<Table>(&mut tree, &[], &mut report).is_some());
        assert_eq!(report.errors().count(), 1);
        assert_eq!(providers::sdk::sanitize::secrets::clean("auto primary"), "auto primary");
    }

    #[test]
    fn type_errors_use_toml_terms() {
        let (description, fix) = translate_error("invalid type: string \"x\", expected u32");
        assert_eq!(description, "the text \"x\" where a whole number, 0 or more is expected");
        assert_eq!(fix, "write a whole number, 0 or more");
    }
}

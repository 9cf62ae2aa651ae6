//! References in a plan to values that are supplied later: plan parameters and outputs of earlier steps.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::{Value, json};

use crate::ids::StepName;
use crate::syntax::{EscapeError, Syntax};

/// A placeholder that is resolved later. It can replace any value of an action in the configuration file.
#[derive(Clone, Debug, PartialEq)]
pub enum Reference {
    /// `{ param = "restore_time" }`: a parameter of the plan.
    Parameter(String),
    /// `{ step = "restore", output = "endpoint" }`: an output of a step. With several steps
    /// (`step = ["snapshot", "point-in-time"]`), the first that completed is used.
    Output {
        steps: Vec<StepName>,
        /// The output's name.
        output: String,
    },
    /// `{ join = ["https://", { step = "restore", output = "endpoint" }, "/"] }`: the concatenation of several parts.
    Join(Vec<Value>),
    /// `{ item = "name" }`: a field of the current `for_each` item. `{ item = "value" }` is the whole item if it is not
    /// a table.
    Item(String),
}

impl Reference {
    /// Parses `value` as a reference. It must be a table with exactly the keys of one kind of reference.
    pub fn from_value(value: &Value) -> Option<Self> {
        let table = value.as_object()?;
        let text = |key: &str| table.get(key).and_then(Value::as_str).map(str::to_owned);
        match (table.len(), table.get("step")) {
            (1, None) => text("param").map(Self::Parameter).or_else(|| text("item").map(Self::Item)).or_else(|| {
                let parts = table.get("join")?.as_array()?;
                Some(Self::Join(parts.clone()))
            }),
            (2, Some(step)) => {
                let names = match step {
                    Value::String(single) => vec![single.as_str()],
                    Value::Array(items) => items.iter().map(Value::as_str).collect::<Option<Vec<_>>>()?,
                    _ => return None,
                };
                let steps = names.into_iter().map(StepName::new).collect();
                Some(Self::Output { steps, output: text("output")? })
            }
            _ => None,
        }
    }

    /// Adds the names of the plan parameters that the reference uses.
    #[doc(hidden)]
    pub fn collect_parameter_names(&self, names: &mut BTreeSet<String>) {
        match self {
            Self::Parameter(name) => {
                names.insert(name.clone());
            }
            Self::Join(parts) => {
                parts.iter().filter_map(Self::from_value).for_each(|part| part.collect_parameter_names(names))
            }
            Self::Output { .. } | Self::Item(_) => {}
        }
    }

    /// Converts the reference back to its JSON form.
    pub fn to_value(&self) -> Value {
        match self {
            Self::Parameter(name) => json!({ "param": name }),
            Self::Output { steps, output } => match steps.as_slice() {
                [single] => json!({ "step": single, "output": output }),
                several => json!({ "step": several, "output": output }),
            },
            Self::Join(parts) => json!({ "join": parts }),
            Self::Item(field) => json!({ "item": field }),
        }
    }

    /// Returns the references in `value` with their JSON pointers. References nested in a `join` are not listed
    /// separately.
    pub fn find_all(value: &Value) -> Vec<(String, Self)> {
        let mut references = Vec::new();
        collect(value, String::new(), &mut references);
        references
    }
}

/// Returns true for `{ target = "…", field = "…" }`. The loader replaces it after it has expanded the plans.
pub fn is_target_field(value: &Value) -> bool {
    value
        .as_object()
        .is_some_and(|table| table.len() == 2 && table.contains_key("target") && table.contains_key("field"))
}

/// Returns true if a part of a `join` is or holds a table that is no reference, such as the location of a secret.
///
/// Such a part never becomes text here. A secret is read for each call, so that the journal does not get it.
#[doc(hidden)]
pub fn is_table_part(part: &Value) -> bool {
    fn has_table(value: &Value) -> bool {
        value.is_object() || value.as_array().is_some_and(|items| items.iter().any(has_table))
    }
    has_table(part) && Reference::from_value(part).is_none()
}

fn collect(value: &Value, pointer: String, references: &mut Vec<(String, Reference)>) {
    if let Some(reference) = Reference::from_value(value) {
        references.push((pointer, reference));
        return;
    }
    // Most values are plain, and to build their pointers would be most of the work.
    let is_nested = |value: &Value| value.is_object() || value.is_array();
    match value {
        Value::Object(table) => {
            for (key, value) in table.iter().filter(|(_, value)| is_nested(value)) {
                collect(value, child_pointer(&pointer, key), references);
            }
        }
        Value::Array(items) => {
            for (index, value) in items.iter().enumerate().filter(|(_, value)| is_nested(value)) {
                collect(value, format!("{pointer}/{index}"), references);
            }
        }
        _ => {}
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Parameter(name) => write!(f, "‹{name}›"),
            Self::Output { steps, output } => {
                let names: Vec<&str> = steps.iter().map(StepName::as_str).collect();
                write!(f, "‹{}.{output}›", names.join("|"))
            }
            Self::Join(parts) => parts.iter().try_for_each(|part| match (Self::from_value(part), part) {
                (Some(reference), _) => write!(f, "{reference}"),
                (None, Value::String(text)) => f.write_str(text),
                (None, Value::Object(table)) if table.len() == 1 => {
                    table.iter().try_for_each(|(kind, place)| write!(f, "‹{kind} {}›", format_value(place)))
                }
                (None, other) => write!(f, "{other}"),
            }),
            Self::Item(field) => write!(f, "‹item.{field}›"),
        }
    }
}

/// Replaces references with the values from `lookup`; `Ok(None)` leaves a reference unresolved.
///
/// # Errors
/// Returns the first error from `lookup`.
pub fn resolve(
    value: &Value,
    lookup: &mut impl FnMut(&Reference) -> Result<Option<Value>, String>,
) -> Result<Value, String> {
    resolve_at("", value, &|_| None, lookup)
}

/// Resolves references in the parameters of an action. `syntax` returns the syntax of the string at a JSON pointer, so
/// that inserted values are escaped.
///
/// # Errors
/// Fails if `lookup` fails, or a value cannot be escaped at its position.
pub fn resolve_at(
    pointer: &str,
    value: &Value,
    syntax: &impl Fn(&str) -> Option<Syntax>,
    lookup: &mut impl FnMut(&Reference) -> Result<Option<Value>, String>,
) -> Result<Value, String> {
    substitute(pointer, value, syntax, lookup)
}

/// Like [`resolve_at`], with the error type of `lookup`.
pub(crate) fn substitute<E: From<EscapeError>>(
    pointer: &str,
    value: &Value,
    syntax: &impl Fn(&str) -> Option<Syntax>,
    lookup: &mut impl FnMut(&Reference) -> Result<Option<Value>, E>,
) -> Result<Value, E> {
    match Reference::from_value(value) {
        Some(Reference::Join(parts)) => {
            let mut joined = JoinBuilder::default();
            joined.add(&parts, syntax(pointer), lookup)?;
            Ok(joined.finish())
        }
        Some(reference) => Ok(match (lookup(&reference)?, syntax(pointer)) {
            (Some(Value::String(text)), Some(Syntax::Template)) => Syntax::Template.escape("", &text)?.text.into(),
            (resolved, _) => resolved.unwrap_or_else(|| value.clone()),
        }),
        None => Ok(match value {
            Value::Object(table) => Value::Object(
                table
                    .iter()
                    .map(|(key, value)| {
                        Ok((key.clone(), substitute(&child_pointer(pointer, key), value, syntax, lookup)?))
                    })
                    .collect::<Result<_, E>>()?,
            ),
            Value::Array(items) => {
                let entries = items.iter().enumerate();
                entries
                    .map(|(index, value)| substitute(&format!("{pointer}/{index}"), value, syntax, lookup))
                    .collect::<Result<_, E>>()?
            }
            other => other.clone(),
        }),
    }
}

/// Returns the JSON pointer of `key` in the table at `pointer`.
fn child_pointer(pointer: &str, key: &str) -> String {
    [pointer, "/", &key.replace('~', "~0").replace('/', "~1")].concat()
}

/// Accumulates the parts of a `join` and the string built so far.
#[derive(Default)]
struct JoinBuilder {
    text: String,
    parts: Vec<Value>,
    has_unresolved: bool,
}

impl JoinBuilder {
    fn add<E: From<EscapeError>>(
        &mut self,
        parts: &[Value],
        syntax: Option<Syntax>,
        lookup: &mut impl FnMut(&Reference) -> Result<Option<Value>, E>,
    ) -> Result<(), E> {
        for part in parts {
            match Reference::from_value(part) {
                None if is_table_part(part) => self.push_unresolved(part.clone()),
                None => self.push(format_value(part), part.clone()),
                Some(Reference::Join(inner)) => self.add(&inner, syntax, lookup)?,
                Some(reference) => match (lookup(&reference)?, syntax) {
                    (None, _) => self.push_unresolved(part.clone()),
                    // A parent plan passes on its own parameter, whose value is supplied later.
                    (Some(value), _) if Reference::from_value(&value).is_some() || is_table_part(&value) => {
                        match Reference::from_value(&value) {
                            Some(Reference::Join(inner)) => self.add(&inner, syntax, lookup)?,
                            _ => self.push_unresolved(value),
                        }
                    }
                    (Some(value), None) => self.push(format_value(&value), value),
                    (Some(value), Some(syntax)) => {
                        let plain = format_value(&value);
                        let escaped = syntax.escape(&self.text, &plain)?;
                        if escaped.takes_last {
                            self.pop_char();
                        }
                        let value = if escaped.text == plain { value } else { escaped.text.clone().into() };
                        self.push(escaped.text, value);
                    }
                },
            }
        }
        Ok(())
    }

    /// Appends an unresolved part. A placeholder word is added so that later parts are not treated as the start of the
    /// string.
    fn push_unresolved(&mut self, part: Value) {
        self.has_unresolved = true;
        self.push("x".to_owned(), part);
    }

    fn push(&mut self, text: String, part: Value) {
        self.text.push_str(&text);
        self.parts.push(part);
    }

    fn pop_char(&mut self) {
        self.text.pop();
        let texts = self.parts.iter_mut().rev().filter_map(|part| match part {
            Value::String(text) if !text.is_empty() => Some(text),
            _ => None,
        });
        if let Some(text) = texts.into_iter().next() {
            text.pop();
        }
    }

    fn finish(self) -> Value {
        if self.has_unresolved { json!({ "join": self.parts }) } else { self.text.into() }
    }
}

/// Formats a value for inclusion in a string; strings are not quoted.
pub fn format_value(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Formats a value for an action's target line, replacing `‹` and `›`, which mark unresolved references there.
#[doc(hidden)]
pub fn format_for_target(value: &Value) -> String {
    // A `join` with a secret stays one.
    let text = Reference::from_value(value).map_or_else(|| format_value(value), |reference| reference.to_string());
    text.replace('‹', "<").replace('›', ">")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_requires_exact_keys() {
        let output = |steps: &[&str]| Reference::Output {
            steps: steps.iter().map(|step| StepName::new(*step)).collect(),
            output: "endpoint".into(),
        };
        for (value, expected) in [
            (json!({ "param": "at" }), Some(Reference::Parameter("at".into()))),
            (json!({ "step": "a", "output": "endpoint" }), Some(output(&["a"]))),
            (json!({ "step": ["a", "b"], "output": "endpoint" }), Some(output(&["a", "b"]))),
            (json!({ "param": "at", "more": 1 }), None),
            (json!({ "param": 1 }), None),
            (json!({ "step": "a" }), None),
            (json!({ "step": [1], "output": "x" }), None),
            (json!("param"), None),
        ] {
            assert_eq!(Reference::from_value(&value), expected, "{value}");
        }
    }

    /// `with = { who = { param = "user" } }`: the outer plan's parameter is used in a string of the inner plan.
    #[test]
    fn forwarded_parameter_stays_unresolved_in_join() {
        let inner = json!({ "join": ["REVOKE ALL FROM ", { "param": "who" }, ";"] });
        for argument in [json!({ "param": "user" }), json!({ "join": ["web-", { "param": "user" }] })] {
            let mut outer = |reference: &Reference| {
                Ok(matches!(reference, Reference::Parameter(name) if name == "who").then(|| argument.clone()))
            };
            let partial = resolve(&inner, &mut outer).unwrap();
            let mut user = |_: &Reference| Ok(Some(json!("app")));
            let text = resolve(&partial, &mut user).unwrap();
            assert!(text.as_str().is_some_and(|text| text.ends_with("app;") && !text.contains('{')), "{text}");
        }
    }

    #[test]
    fn resolve_leaves_unknown_references() {
        let value = json!({ "a": { "param": "x" }, "b": [{ "join": ["p-", { "param": "x" }, "-", { "step": "s", "output": "o" }] }] });
        let mut resolve_x = |reference: &Reference| {
            Ok(matches!(reference, Reference::Parameter(name) if name == "x").then(|| json!(7)))
        };
        let partial = resolve(&value, &mut resolve_x).unwrap();
        assert_eq!(partial["a"], 7);
        assert_eq!(Reference::find_all(&partial).len(), 1);
        let mut resolve_rest = |_: &Reference| Ok(Some(json!("end")));
        assert_eq!(resolve(&partial, &mut resolve_rest).unwrap(), json!({ "a": 7, "b": ["p-7-end"] }));
        let mut failing_lookup = |_: &Reference| Err("no".to_owned());
        assert_eq!(resolve(&value, &mut failing_lookup), Err("no".into()));
    }

    #[test]
    fn secret_in_join_never_becomes_text() {
        let secret = json!({ "file": "/etc/password" });
        let value = json!({ "join": [{ "param": "role" }, ":", { "item": "value" }, secret] });
        let mut lookup = |reference: &Reference| {
            Ok(Some(if matches!(reference, Reference::Item(_)) { json!({ "env": "SALT" }) } else { json!("app") }))
        };
        let resolved = resolve(&value, &mut lookup).unwrap();
        assert_eq!(resolved, json!({ "join": ["app", ":", { "env": "SALT" }, secret] }));
        assert_eq!(format_for_target(&resolved), "app:<env SALT><file /etc/password>");
    }

    #[test]
    fn pointers_locate_references() {
        let value = json!({ "a/b": [0, { "param": "x" }] });
        let references = Reference::find_all(&value);
        assert_eq!(references, [("/a~1b/1".to_owned(), Reference::Parameter("x".into()))]);
        assert!(value.pointer(&references[0].0).is_some());
    }
}

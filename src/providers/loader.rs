//! Parses and merges the layers of a configuration.
//!
//! Later layers override earlier ones: embedded default → main file → `conf.d/*.toml` next to it → environment. The
//! `config` crate merges them but does not track lines, so each layer also keeps a tree of spans.

use std::collections::BTreeMap;
use std::path::Path as FilePath;
use std::sync::Arc;

use config::{Value, ValueKind};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::sdk::config::path::{Path, Segment};
use crate::sdk::config::sources::{Layer, Layers, Node, SyntaxError, Variable};

/// The prefix of environment variables that set configuration values.
pub const PREFIX: &str = "FAILOVERD__";

/// Parses one TOML document.
///
/// # Errors
/// Returns every [`SyntaxError`] in the document, not only the first.
pub fn parse(file: Option<&FilePath>, text: &str) -> Result<Layer, Vec<SyntaxError>> {
    let (document, errors) = DeTable::parse_recoverable(text);
    let mut syntax_errors: Vec<SyntaxError> = errors
        .iter()
        .map(|error| SyntaxError { span: error.span().unwrap_or(0..0), message: error.message().to_owned() })
        .collect();
    let name = file.map(|file| file.display().to_string());
    let (values, root) = read_table(name.as_ref(), document.get_ref(), &mut syntax_errors);
    if syntax_errors.is_empty() {
        let values = Arc::new(values.into_iter().collect());
        let root = Node { container: true, ..root };
        Ok(Layer { file: file.map(FilePath::to_owned), text: text.to_owned(), root, values })
    } else {
        Err(syntax_errors)
    }
}

fn read_table(
    origin: Option<&String>,
    table: &DeTable<'_>,
    syntax_errors: &mut Vec<SyntaxError>,
) -> (config::Map<String, Value>, Node) {
    let mut values = config::Map::new();
    let mut node = Node { container: true, ..Node::default() };
    for (key, value) in table {
        let (parsed, mut child) = read_value(origin, value, syntax_errors);
        child.key = Some(key.span());
        values.insert(key.get_ref().to_string(), parsed);
        node.table.insert(key.get_ref().to_string(), child);
    }
    (values, node)
}

fn read_value(
    origin: Option<&String>,
    value: &Spanned<DeValue<'_>>,
    syntax_errors: &mut Vec<SyntaxError>,
) -> (Value, Node) {
    let mut node = Node { span: value.span(), ..Node::default() };
    let mut reject = |message: &str| {
        syntax_errors.push(SyntaxError { span: value.span(), message: message.to_owned() });
        ValueKind::Nil
    };
    let kind = match value.get_ref() {
        DeValue::String(text) => ValueKind::String(text.to_string()),
        DeValue::Boolean(flag) => ValueKind::Boolean(*flag),
        DeValue::Datetime(time) => ValueKind::String(time.to_string()),
        DeValue::Integer(number) => match i64::from_str_radix(number.as_str(), number.radix()) {
            Ok(number) => ValueKind::I64(number),
            Err(_) => reject("this whole number is out of range"),
        },
        // Layers are merged as JSON, which has only finite numbers. No setting needs any other.
        DeValue::Float(number) => match number.as_str().parse::<f64>() {
            Ok(number) if number.is_finite() => ValueKind::Float(number),
            _ => reject("this number is not finite"),
        },
        DeValue::Array(array) => {
            let mut values = Vec::new();
            for value in array.iter() {
                let (parsed, child) = read_value(origin, value, syntax_errors);
                values.push(parsed);
                node.array.push(child);
            }
            node.container = true;
            ValueKind::Array(values)
        }
        DeValue::Table(table) => {
            let (values, inner) = read_table(origin, table, syntax_errors);
            node.table = inner.table;
            node.container = true;
            ValueKind::Table(values)
        }
    };
    (Value::new(origin, kind), node)
}

/// Adapts a layer to the `config` crate.
#[derive(Clone, Debug)]
struct Source(Arc<BTreeMap<String, Value>>);

impl config::Source for Source {
    fn clone_into_box(&self) -> Box<dyn config::Source + Send + Sync> {
        Box::new(self.clone())
    }

    fn collect(&self) -> Result<config::Map<String, Value>, config::ConfigError> {
        let entries = self.0.iter().filter(|(key, _)| is_root_key(key));
        Ok(entries.map(|(key, value)| (key.clone(), value.clone())).collect())
    }
}

/// Adds overrides from the environment. The `config` crate's own reader lowercases names, and shells allow neither
/// `-` nor `.` in them. Each name segment is therefore matched against the keys of the documents
/// (`FAILOVERD__SCENARIOS__REGIONAL_OUTAGE__RTO` sets `scenarios.regional-outage.rto`), and lowercased only if none
/// matches.
pub fn add_environment(layers: &mut Layers, environment: &BTreeMap<String, String>) {
    for (name, text) in environment {
        let Some(rest) = name.strip_prefix(PREFIX).filter(|rest| !rest.is_empty()) else { continue };
        let mut nodes: Vec<&Node> = layers.texts.iter().map(|layer| &layer.root).collect();
        let mut path = Path::default();
        for part in rest.split("__") {
            let normalized = normalize_key(part);
            let key = nodes
                .iter()
                .rev()
                .flat_map(|node| node.table.keys())
                .find(|key| normalize_key(key) == normalized)
                .cloned()
                .unwrap_or_else(|| part.to_lowercase());
            nodes = nodes.into_iter().filter_map(|node| node.table.get(&key)).collect();
            path = path.key(&key);
        }
        layers.variables.push(Variable { name: name.clone(), text: text.clone(), path });
    }
}

/// Merges the layers.
///
/// # Errors
/// Returns the error of the `config` crate. None is expected, since the documents are already parsed.
pub fn merge(layers: &Layers) -> Result<serde_json::Value, config::ConfigError> {
    let mut builder = config::Config::builder();
    for layer in &layers.texts {
        builder = builder.add_source(Source(Arc::clone(&layer.values)));
    }
    for variable in &layers.variables {
        builder = builder.add_source(Source(Arc::new(to_nested_table(variable))));
    }
    Ok(to_json(builder.build()?.cache))
}

/// Parses the value as TOML (`5`, `true`, `["a", "b"]`, `{ env = "X" }`) and falls back to a string, so that
/// `FAILOVERD__DAEMON__MODE=auto` needs no quotes.
fn parse_value(variable: &Variable) -> Value {
    let origin = variable.name.clone();
    let mut syntax_errors = Vec::new();
    let parsed = DeValue::parse(&variable.text).ok().and_then(|value| match value.get_ref() {
        DeValue::Datetime(_) => None,
        _ => Some(read_value(Some(&origin), &value, &mut syntax_errors).0),
    });
    match parsed {
        Some(value) if syntax_errors.is_empty() => value,
        _ => Value::new(Some(&origin), ValueKind::String(variable.text.clone())),
    }
}

/// Returns the value wrapped in the tables of its path.
fn to_nested_table(variable: &Variable) -> BTreeMap<String, Value> {
    let mut value = parse_value(variable);
    let mut keys = variable.path.0.iter().rev().filter_map(|segment| match segment {
        Segment::Key(key) => Some(key.clone()),
        Segment::Index(_) => None,
    });
    let mut last = keys.next();
    for outer in keys {
        let inner = config::Map::from_iter(last.take().map(|key| (key, value)));
        value = Value::new(Some(&variable.name), ValueKind::Table(inner));
        last = Some(outer);
    }
    last.map(|key| (key, value)).into_iter().collect()
}

/// Returns true if `key` is valid at the root. The `config` crate parses root keys as paths (`a.b`, `a[0]`) and would
/// split a quoted one; nested keys are used verbatim.
pub fn is_root_key(key: &str) -> bool {
    !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-')
}

fn normalize_key(key: &str) -> String {
    key.to_lowercase().replace(['-', '.'], "_")
}

fn to_json(value: Value) -> serde_json::Value {
    match value.kind {
        ValueKind::Nil => serde_json::Value::Null,
        ValueKind::Boolean(flag) => flag.into(),
        ValueKind::I64(number) => number.into(),
        ValueKind::U64(number) => number.into(),
        // The parser never produces these and JSON cannot hold them. As strings they are rejected where a number is
        // expected.
        ValueKind::I128(number) => number.to_string().into(),
        ValueKind::U128(number) => number.to_string().into(),
        ValueKind::Float(number) => number.into(),
        ValueKind::String(text) => text.into(),
        ValueKind::Array(items) => items.into_iter().map(to_json).collect(),
        ValueKind::Table(items) => {
            // Sorted, because plans are hashed over parameters that keep this order.
            let sorted: BTreeMap<String, Value> = items.into_iter().collect();
            serde_json::Value::Object(sorted.into_iter().map(|(key, value)| (key, to_json(value))).collect())
        }
    }
}

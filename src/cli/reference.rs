//! Helpers for the reference pages of `failoverd actions` and `failoverd probes`, which describe parameters from their
//! JSON Schema.

use comfy_table::{Table, presets};
use serde::Serialize;
use serde_json::Value;

use super::render::style::render_table;

/// The description of one parameter.
#[derive(Debug, Serialize)]
pub(crate) struct Field {
    pub(crate) name: String,
    /// The type, in readable form.
    pub(crate) kind: String,
    pub(crate) required: bool,
    /// The description.
    pub(crate) about: String,
}

/// Returns the parameters of a schema, required ones first.
pub(crate) fn fields(schema: &Value, parameters: &Value) -> Vec<Field> {
    let required: Vec<&str> = parameters.get("else").unwrap_or(parameters)["required"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect();
    let field = |(name, value): (&String, &Value)| Field {
        name: name.clone(),
        kind: type_name(schema, value),
        required: required.contains(&name.as_str()),
        about: unwrap_paragraphs(value["description"].as_str().unwrap_or_default()),
    };
    let mut fields: Vec<Field> = parameters["properties"].as_object().into_iter().flatten().map(field).collect();
    fields.sort_by_key(|field| !field.required);
    fields
}

/// Returns the name and fields of each parameter that is a table or a list of tables.
pub(crate) fn nested_fields(schema: &Value, parameters: &Value) -> Vec<(String, Vec<Field>)> {
    let properties = parameters["properties"].as_object().into_iter().flatten();
    let part = |(name, value): (&String, &Value)| {
        let alternatives = [value, &value["items"], &value["anyOf"][0]];
        let table = alternatives
            .into_iter()
            .map(|alternative| resolve_ref(schema, alternative))
            .find(|alternative| alternative["properties"].is_object())?;
        Some((name.clone(), fields(schema, table)))
    };
    properties.filter_map(part).collect()
}

/// A section of a page: text followed by tables.
#[derive(Default)]
pub(crate) struct Section {
    /// The title, in backticks if it is an identifier.
    pub(crate) title: String,
    pub(crate) text: String,
    pub(crate) tables: Vec<Rows>,
}

/// A reference table, keyed by its first column.
pub(crate) struct Rows {
    pub(crate) columns: Vec<&'static str>,
    pub(crate) rows: Vec<Vec<String>>,
}

/// Builds the parameter table of an action, a probe or a configuration section.
pub(crate) fn parameter_rows(fields: &[Field]) -> Rows {
    let requirement = |field: &Field| if field.required { "required".to_owned() } else { String::new() };
    let row =
        |field: &Field| vec![format!("`{}`", field.name), field.kind.clone(), requirement(field), field.about.clone()];
    Rows { columns: vec!["parameter", "type", "", "meaning"], rows: fields.iter().map(row).collect() }
}

impl Section {
    /// Creates a section, dropping empty tables.
    pub(crate) fn new(title: String, text: String, tables: Vec<Rows>) -> Self {
        Self { title, text, tables: tables.into_iter().filter(|table| !table.rows.is_empty()).collect() }
    }
}

/// Creates an empty table with these columns.
pub(crate) fn new_table(columns: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::UTF8_FULL_CONDENSED);
    table.set_header(columns);
    table
}

/// Renders a table without its last line break.
pub(crate) fn table_text(table: &Table) -> String {
    render_table(table).trim_end().to_owned()
}

/// Creates a borderless list of names and one-line summaries.
pub(crate) fn summary_list<'a>(rows: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    for (name, about) in rows {
        table.add_row([name, about.trim()]);
    }
    table_text(&table)
}

/// Renders a table of parameters.
pub(crate) fn parameter_table(fields: &[Field]) -> String {
    let mut table = new_table(&["parameter", "type", "", "meaning"]);
    for field in fields {
        let requirement = if field.required { "required" } else { "" };
        table.add_row([field.name.as_str(), &field.kind, requirement, &field.about]);
    }
    table_text(&table)
}

/// Resolves a `$ref`, or returns `value` if it is not one.
pub(crate) fn resolve_ref<'a>(schema: &'a Value, value: &'a Value) -> &'a Value {
    let pointer = value["$ref"].as_str().map(|pointer| pointer.trim_start_matches('#'));
    pointer.and_then(|pointer| schema.pointer(pointer)).unwrap_or(value)
}

/// Returns the schema of the value under an optional key of a table, such as `rds` of `Step`.
pub(crate) fn optional_key_schema<'a>(schema: &'a Value, table: &str, key: &str) -> Option<&'a Value> {
    let property = schema["$defs"][table]["properties"].get(key)?;
    // An optional property is `anyOf` its type and null.
    Some(resolve_ref(schema, property["anyOf"].get(0).unwrap_or(property)))
}

/// Returns a short, readable name for a type.
fn type_name(schema: &Value, value: &Value) -> String {
    nested_type_name(schema, value, &[])
}

/// Returns the name of a possibly recursive type. `ancestors` are the types that contain it.
fn nested_type_name(schema: &Value, value: &Value, ancestors: &[&str]) -> String {
    let name = value["$ref"].as_str().and_then(|pointer| pointer.rsplit('/').next());
    match name {
        Some("SecretText") => return "text or secret".into(),
        Some("Secret") => return "secret".into(),
        Some("HumanDuration" | "Duration") => return "duration".into(),
        Some(name) if ancestors.contains(&name) => return "these".into(),
        _ => {}
    }
    let ancestors: Vec<&str> = ancestors.iter().copied().chain(name).collect();
    if let Some(alternatives) = value["anyOf"].as_array().or(value["oneOf"].as_array()) {
        let mut kinds: Vec<String> = Vec::new();
        for kind in alternatives.iter().map(|alternative| nested_type_name(schema, alternative, &ancestors)) {
            if kind != "null" && !kind.is_empty() && !kinds.contains(&kind) {
                kinds.push(kind);
            }
        }
        // Only the values of a declared service can be written once or in a table of the same values.
        return match kinds.as_slice() {
            [first, .., last] if *last == format!("table of {first}") => {
                format!("{} (or by region)", kinds[..kinds.len() - 1].join(" or "))
            }
            _ => kinds.join(" or "),
        };
    }
    if name.is_some() {
        let target = resolve_ref(schema, value);
        if let Some(alternatives) = target["enum"].as_array() {
            return alternatives.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" | ");
        }
        if let Some(alternatives) = target["oneOf"].as_array() {
            let names: Vec<&str> =
                alternatives.iter().filter_map(|alternative| alternative["const"].as_str()).collect();
            if !names.is_empty() {
                return names.join(" | ");
            }
        }
        return nested_type_name(schema, target, &ancestors);
    }
    match &value["type"] {
        Value::String(kind) => json_type_name(schema, kind, value, &ancestors),
        Value::Array(kinds) => {
            let kinds = kinds.iter().filter_map(Value::as_str).filter(|kind| *kind != "null");
            kinds.map(|kind| json_type_name(schema, kind, value, &ancestors)).collect::<Vec<_>>().join(" or ")
        }
        _ => "any".into(),
    }
}

fn json_type_name(schema: &Value, kind: &str, value: &Value, ancestors: &[&str]) -> String {
    match kind {
        "string" => "text".into(),
        "integer" => "integer".into(),
        "number" => "number".into(),
        "boolean" => "true | false".into(),
        "array" => format!("list of {}", nested_type_name(schema, &value["items"], ancestors)),
        "object" if value["additionalProperties"].is_object() => {
            format!("table of {}", nested_type_name(schema, &value["additionalProperties"], ancestors))
        }
        "object" => "table".into(),
        other => other.into(),
    }
}

/// Unwraps documentation to one line per paragraph.
pub(crate) fn unwrap_paragraphs(text: &str) -> String {
    text.split("\n\n")
        .map(|part| part.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect::<Vec<_>>()
        .join("\n\n")
}

//! The reference page of the configuration file, generated from its schema.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::page::Page;
use crate::cli::reference::{Rows, Section, fields, resolve_ref};
use crate::config::load::EMBEDDED;
use providers::ProbeKind;
use providers::registry::actions::FAMILIES;

struct SchemaWalker {
    schema: Value,
    /// The embedded defaults.
    defaults: Value,
    /// Probe kinds and action families, which have their own pages.
    documented_elsewhere: BTreeSet<String>,
    /// The path at which each table type was first described.
    first_seen_at: BTreeMap<String, String>,
    sections: Vec<Section>,
}

/// Returns the table schema behind a reference, list or map, with its `$ref` and the suffix for its path.
fn nested_table<'a>(schema: &'a Value, value: &'a Value) -> Option<(&'a Value, Option<String>, &'static str)> {
    let optional = value["anyOf"].as_array().and_then(|alternatives| alternatives.first());
    for (candidate, suffix) in [(Some(value), ""), (optional, ""), (Some(&value["additionalProperties"]), ".NAME")] {
        let Some(candidate) = candidate else { continue };
        let table = resolve_ref(schema, candidate);
        if table["properties"].is_object() {
            return Some((table, candidate["$ref"].as_str().map(str::to_owned), suffix));
        }
    }
    let items = resolve_ref(schema, &value["items"]);
    items["properties"].is_object().then(|| (items, value["items"]["$ref"].as_str().map(str::to_owned), "[]"))
}

impl SchemaWalker {
    fn describe_table(&mut self, path: &str, table: &Value) {
        let described = fields(&self.schema, table);
        let properties = table["properties"].as_object().cloned().unwrap_or_default();
        let has_pages = path == "probes.NAME" || path.ends_with(".steps.NAME");
        let is_documented_here = |name: &String| !has_pages || !self.documented_elsewhere.contains(name);
        let default_at = |path: &str, key: &str| {
            let value = path.split('.').chain([key]).try_fold(&self.defaults, |default_at, part| default_at.get(part));
            value.filter(|value| !value.is_object() && !value.is_null())
        };
        let mut children = Vec::new();
        let mut rows = Vec::new();
        for field in described.iter().filter(|field| is_documented_here(&field.name)) {
            let value = &properties[&field.name];
            if value["deprecated"] == true {
                continue;
            }
            let mut about = field.about.clone();
            if let Some((table, reference, suffix)) = nested_table(&self.schema, value) {
                let child_path = format!("{path}.{}{suffix}", field.name);
                match reference.as_ref().and_then(|type_ref| self.first_seen_at.get(type_ref)) {
                    Some(first) => about.push_str(&format!(" Its keys are those of `{first}`.")),
                    None => {
                        if let Some(type_ref) = reference {
                            self.first_seen_at.insert(type_ref, child_path.clone());
                        }
                        children.push((child_path, table.clone()));
                    }
                }
            }
            let default = match default_at(path, &field.name).or(Some(&value["default"])) {
                Some(Value::Null | Value::Object(_)) | None => String::new(),
                Some(Value::Array(type_ref)) if type_ref.is_empty() => String::new(),
                Some(default) => format!("`{default}`"),
            };
            let default = if field.required && default.is_empty() { "required".to_owned() } else { default };
            rows.push(vec![format!("`{}`", field.name), field.kind.clone(), default, about]);
        }
        let mut text = crate::cli::reference::unwrap_paragraphs(table["description"].as_str().unwrap_or_default());
        if path == "probes.NAME" {
            text.push_str("\n\nThe kinds are on the page on probes.");
        } else if path.ends_with(".steps.NAME") {
            text.push_str("\n\nThe actions are on the page on actions.");
        }
        self.sections.push(Section {
            title: format!("`{path}`"),
            text,
            tables: vec![Rows { columns: vec!["key", "type", "default", "meaning"], rows }],
        });
        for (child_path, table) in children {
            self.describe_table(&child_path, &table);
        }
    }
}

pub(super) fn page() -> Page {
    let schema = crate::config::schema();
    let kinds = schemars::schema_for!(ProbeKind).to_value();
    let kinds =
        kinds["oneOf"].as_array().into_iter().flatten().filter_map(|candidate| candidate["properties"].as_object());
    let families = FAMILIES.iter().copied();
    let documented_elsewhere =
        kinds.flat_map(|candidate| candidate.keys().cloned()).chain(families.map(str::to_owned)).collect();
    let defaults = toml::from_str::<toml::Table>(EMBEDDED).ok().and_then(|table| serde_json::to_value(table).ok());
    let mut walker = SchemaWalker {
        defaults: defaults.unwrap_or_default(),
        documented_elsewhere,
        first_seen_at: BTreeMap::new(),
        sections: Vec::new(),
        schema: schema.clone(),
    };
    for (name, value) in schema["properties"].as_object().into_iter().flatten() {
        if let Some((table, reference, suffix)) = nested_table(&schema, value) {
            let path = format!("{name}{suffix}");
            match reference.as_ref().and_then(|type_ref| walker.first_seen_at.get(type_ref)).cloned() {
                Some(first) => walker.sections.push(Section {
                    title: format!("`{path}`"),
                    text: format!(
                        "{} Its keys are those of `{first}`.",
                        value["description"].as_str().unwrap_or_default()
                    ),
                    tables: Vec::new(),
                }),
                None => {
                    if let Some(type_ref) = reference {
                        walker.first_seen_at.insert(type_ref, path.clone());
                    }
                    walker.describe_table(&path, table);
                }
            }
        }
    }
    Page {
        file: "configuration",
        man: ("failoverd.toml", "5"),
        title: "Configuration",
        about: "The file is TOML: `/etc/failoverd/failoverd.toml`, or `--config FILE`. Your file needs only what differs from \
                the defaults. Later layers win: the defaults, your file, `conf.d/*.toml` beside it by name, and environment \
                variables (`FAILOVERD__DAEMON__MODE=auto` sets `daemon.mode`). Tables are merged key by key; lists and values \
                are replaced.\n\n\
                A duration has its unit: `250ms`, `2s`, `1m 30s`, `15m`, `1h`. A secret is never written here, only where it is: \
                `{ env = \"NAME\" }`, `{ file = \"/path\" }`, or `{ credential = \"name\" }` for systemd's `LoadCredential=`.\n\n\
                `NAME` stands for a name of yours, `[]` for each entry of a list. `failoverd check` reports every fault with its \
                line and the remedy; `failoverd schema` prints the JSON Schema for your editor."
            .into(),
        sections: walker.sections,
    }
}

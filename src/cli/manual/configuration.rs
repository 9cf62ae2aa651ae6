//! The configuration file, from the schema of the code that reads it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::super::pages::{Rows, Section, fields, followed};
use super::Page;
use crate::services::ProbeKind;
use crate::services::registry::actions::FAMILIES;
use crate::settings::layers::EMBEDDED;

struct Walk {
    schema: Value,
    /// What is compiled in.
    defaults: Value,
    /// Kinds of probes and families of actions: they have pages of their own.
    elsewhere: BTreeSet<String>,
    /// Where each table was described first.
    known: BTreeMap<String, String>,
    sections: Vec<Section>,
}

/// The table behind a reference, a list or a map, and how the place below it is written.
fn table_in<'a>(schema: &'a Value, value: &'a Value) -> Option<(&'a Value, Option<String>, &'static str)> {
    let optional = value["anyOf"].as_array().and_then(|of| of.first());
    for (one, suffix) in [(Some(value), ""), (optional, ""), (Some(&value["additionalProperties"]), ".NAME")] {
        let Some(one) = one else { continue };
        let table = followed(schema, one);
        if table["properties"].is_object() {
            return Some((table, one["$ref"].as_str().map(str::to_owned), suffix));
        }
    }
    let items = followed(schema, &value["items"]);
    items["properties"].is_object().then(|| (items, value["items"]["$ref"].as_str().map(str::to_owned), "[]"))
}

impl Walk {
    fn table(&mut self, path: &str, table: &Value) {
        let described = fields(&self.schema, table);
        let properties = table["properties"].as_object().cloned().unwrap_or_default();
        let has_pages = path == "probes.NAME" || path.ends_with(".steps.NAME");
        let own = |name: &String| !has_pages || !self.elsewhere.contains(name);
        let at = |path: &str, key: &str| {
            let place = path.split('.').chain([key]).try_fold(&self.defaults, |at, part| at.get(part));
            place.filter(|value| !value.is_object() && !value.is_null())
        };
        let mut below = Vec::new();
        let mut rows = Vec::new();
        for field in described.iter().filter(|field| own(&field.name)) {
            let value = &properties[&field.name];
            if value["deprecated"] == true {
                continue;
            }
            let mut about = field.about.clone();
            if let Some((table, reference, suffix)) = table_in(&self.schema, value) {
                let place = format!("{path}.{}{suffix}", field.name);
                match reference.as_ref().and_then(|of| self.known.get(of)) {
                    Some(first) => about.push_str(&format!(" Its keys are those of `{first}`.")),
                    None => {
                        if let Some(of) = reference {
                            self.known.insert(of, place.clone());
                        }
                        below.push((place, table.clone()));
                    }
                }
            }
            let default = match at(path, &field.name).or(Some(&value["default"])) {
                Some(Value::Null | Value::Object(_)) | None => String::new(),
                Some(Value::Array(of)) if of.is_empty() => String::new(),
                Some(default) => format!("`{default}`"),
            };
            let default = if field.required && default.is_empty() { "required".to_owned() } else { default };
            rows.push(vec![format!("`{}`", field.name), field.kind.clone(), default, about]);
        }
        let mut text = super::super::pages::prose(table["description"].as_str().unwrap_or_default());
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
        for (place, table) in below {
            self.table(&place, &table);
        }
    }
}

pub(super) fn page() -> Page {
    let schema = crate::config::schema();
    let kinds = schemars::schema_for!(ProbeKind).to_value();
    let kinds = kinds["oneOf"].as_array().into_iter().flatten().filter_map(|one| one["properties"].as_object());
    let families = FAMILIES.iter().copied();
    let elsewhere = kinds.flat_map(|one| one.keys().cloned()).chain(families.map(str::to_owned)).collect();
    let defaults = toml::from_str::<toml::Table>(EMBEDDED).ok().and_then(|table| serde_json::to_value(table).ok());
    let mut walk = Walk {
        defaults: defaults.unwrap_or_default(),
        elsewhere,
        known: BTreeMap::new(),
        sections: Vec::new(),
        schema: schema.clone(),
    };
    for (name, value) in schema["properties"].as_object().into_iter().flatten() {
        if let Some((table, reference, suffix)) = table_in(&schema, value) {
            let path = format!("{name}{suffix}");
            match reference.as_ref().and_then(|of| walk.known.get(of)).cloned() {
                Some(first) => walk.sections.push(Section {
                    title: format!("`{path}`"),
                    text: format!(
                        "{} Its keys are those of `{first}`.",
                        value["description"].as_str().unwrap_or_default()
                    ),
                    tables: Vec::new(),
                }),
                None => {
                    if let Some(of) = reference {
                        walk.known.insert(of, path.clone());
                    }
                    walk.table(&path, table);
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
        sections: walk.sections,
    }
}

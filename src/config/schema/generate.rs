//! Generates the schema from the raw types.

use schemars::JsonSchema;
use serde_json::{Map, Value, json};

use crate::config::raw::File;
use crate::config::raw::declaration::Declaration;
use crate::config::renamed::{RENAMED, Renamed};
use crate::config::step_lists::GROUP_KEYS;

pub(super) fn generate() -> Value {
    let mut generator = schemars::SchemaGenerator::default();
    let declaration = Declaration::json_schema(&mut generator).to_value();
    let mut schema = generator.into_root_schema_for::<File>().to_value();
    // The keys of a declaration are expanded before `[services]` is deserialized.
    if let Some(Value::Object(keys)) = schema.pointer_mut("/$defs/Service/properties") {
        keys.extend(declaration["properties"].as_object().cloned().unwrap_or_default());
    }
    if let Some(root) = schema.as_object_mut() {
        root.insert("title".into(), "failoverd.toml".into());
        root.remove("required");
    }
    if let Some(daemon) = schema.pointer_mut("/$defs/Daemon").and_then(|daemon| daemon.as_object_mut()) {
        daemon.remove("required");
    }
    add_step_lists(&mut schema["$defs"]);
    add_deprecated_keys(&mut schema);
    schema
}

/// Adds the forms that are rewritten before the file is deserialized: lists of steps, and actions as one text.
fn add_step_lists(definitions: &mut Value) {
    let (step, group) = (json!({ "$ref": "#/$defs/Step" }), json!({ "$ref": "#/$defs/StepGroup" }));
    let entry = json!({ "anyOf": [step, group] });
    let setting = |key: &str| (key.to_owned(), definitions["Step"]["properties"][key].clone());
    let mut keys: Map<String, Value> = GROUP_KEYS.into_iter().map(setting).collect();
    let member = json!({ "anyOf": [step, group, { "type": "array", "items": entry }] });
    for (key, items, about) in [
        ("parallel", &member, "Steps that run side by side. A list among them runs in order."),
        ("steps", &entry, "Steps that run in order."),
    ] {
        keys.insert(key.to_owned(), json!({ "description": about, "type": "array", "items": items }));
    }
    let about = "A group in a list of steps. Its settings apply to each of its steps.";
    definitions["StepGroup"] =
        json!({ "description": about, "type": "object", "properties": keys, "additionalProperties": false });
    let about = "Name of a step in a list (default: the verb of its action, such as `promote`).";
    definitions["Step"]["properties"]["name"] = json!({ "description": about, "type": "string" });
    let steps = &mut definitions["PlanTable"]["properties"]["steps"];
    steps["type"] = json!(["array", "object"]);
    steps["items"] = entry;
    for action in ["Approval", "Task", "RunPlan", "VerifyProbe"] {
        definitions[action]["type"] = json!(["object", "string"]);
    }
}

/// Adds the old names of renamed keys, marked as deprecated, so that editors accept them.
fn add_deprecated_keys(schema: &mut Value) {
    let tables = schema
        .pointer_mut("/$defs")
        .and_then(Value::as_object_mut)
        .into_iter()
        .flat_map(|definitions| definitions.values_mut());
    tables.for_each(add_deprecated_keys_to);
    add_deprecated_keys_to(schema);
}

fn add_deprecated_keys_to(table: &mut Value) {
    let Some(properties) = table.get_mut("properties").and_then(Value::as_object_mut) else { return };
    for Renamed { old, new, .. } in RENAMED {
        if let Some(mut property) = properties.get(*new).cloned() {
            property["deprecated"] = true.into();
            property["description"] = format!("Deprecated: use `{new}`.").into();
            properties.insert((*old).to_owned(), property);
        }
    }
}

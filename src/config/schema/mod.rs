//! The JSON Schema of the file, for editors, for the reference, and for the checks that serde cannot make.
//!
//! It is checked in and embedded. The code that generates it is several times as large, and a test keeps it current.

#[cfg(test)]
mod generate;

use serde_json::Value;

const EMBEDDED_SCHEMA: &str = include_str!("../../../config/failoverd.schema.json");

/// Returns the schema. All keys at the root and in `[daemon]` are optional, because the embedded defaults supply them.
/// Unknown keys are rejected, as in the daemon.
pub fn schema() -> Value {
    serde_json::from_str(EMBEDDED_SCHEMA).expect("a test compares it with the generated schema")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::config::raw::File;

    /// Validates `value` against the subset of JSON Schema that this schema uses.
    fn conforms(root: &Value, schema: &Value, value: &Value) -> bool {
        if let Some(name) = schema["$ref"].as_str() {
            let target = root.pointer(name.trim_start_matches('#')).unwrap();
            return conforms(root, target, value);
        }
        for key in ["anyOf", "oneOf"] {
            if let Some(alternatives) = schema[key].as_array() {
                return alternatives.iter().any(|alternative| conforms(root, alternative, value));
            }
        }
        let types: Vec<&str> = match &schema["type"] {
            Value::String(alternative) => vec![alternative.as_str()],
            Value::Array(alternatives) => alternatives.iter().filter_map(Value::as_str).collect(),
            _ => vec![],
        };
        let actual_type = match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(number) if number.is_f64() => "number",
            Value::Number(_) => "integer",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        };
        let typed = types.contains(&actual_type) || (actual_type == "integer" && types.contains(&"number"));
        if !types.is_empty() && !typed {
            return false;
        }
        if let Some(one_of) = schema["enum"].as_array()
            && !one_of.contains(value)
        {
            return false;
        }
        if schema.get("const").is_some_and(|only| only != value) {
            return false;
        }
        match value {
            Value::Array(items) => {
                items.iter().all(|item| schema["items"].is_null() || conforms(root, &schema["items"], item))
            }
            Value::Object(table) => {
                let required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
                required.into_iter().all(|key| table.contains_key(key))
                    && table.iter().all(|(key, value)| {
                        match (&schema["properties"][key], &schema["additionalProperties"]) {
                            (Value::Null, Value::Bool(allowed)) => *allowed,
                            (Value::Null, Value::Null) => true,
                            (Value::Null, other) => conforms(root, other, value),
                            (property, _) => conforms(root, property, value),
                        }
                    })
            }
            _ => true,
        }
    }

    fn parse_toml(text: &str) -> Value {
        serde_json::to_value(toml::from_str::<toml::Table>(text).unwrap()).unwrap()
    }

    #[test]
    fn shipped_configs_match_schema() {
        let schema = schema();
        let list = r#"plans.p.steps = [
            { name = "ask", approval = "Go on?" },
            { timeout = "1m", parallel = [{ verify.probe = "api" }, [{ task = "Call." }, { run_plan = "q" }]] },
        ]"#;
        for text in [list, crate::config::load::EMBEDDED, include_str!("../../../config/examples/minimal.toml")] {
            assert!(conforms(&schema, &schema, &parse_toml(text)));
        }
    }

    #[test]
    fn schema_rejects_invalid_configs() {
        let schema = schema();
        for text in [
            "[demon]",
            "[daemon]\nmode = \"atuo\"",
            "[daemon]\nnmae = \"x\"",
            "[probes.a]\ntcp = { adress = \"x:1\" }",
            "[probes.a]\ntcp = { }",
            "[probes.a]\nhttp = { url = { envv = \"x\" } }",
            "[probes.a]\nfall = \"3\"",
            "[plans.p.steps.s]\nrds.promot = { }",
            "plans.p.steps = [{ parallel = [{ rds.promot = { } }] }]",
            "plans.p.steps = [[{ wait = \"1s\" }]]",
            "[scenarios.s]\nwhen = { at_leest = 2 }",
        ] {
            assert!(!conforms(&schema, &schema, &parse_toml(text)), "{text}");
        }
    }

    #[test]
    fn every_table_rejects_unknown_keys() {
        let schema = schema();
        let open: Vec<&String> = schema["$defs"]
            .as_object()
            .unwrap()
            .iter()
            .filter(|(_, definition)| {
                definition["properties"].is_object() && definition["additionalProperties"] != Value::Bool(false)
            })
            .map(|(name, _)| name)
            .collect();
        // A target holds the parameters of any kind. `check` reports those that nothing uses.
        assert_eq!(open, ["TargetTable"]);
    }

    /// The program and editors read the schema file, so it is checked in next to the example.
    #[test]
    fn checked_in_schema_is_current() {
        let file = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("config/failoverd.schema.json");
        let text = format!("{}\n", serde_json::to_string_pretty(&generate::generate()).unwrap());
        if std::env::var_os("UPDATE_SCHEMA").is_some() {
            std::fs::write(&file, &text).unwrap();
        }
        let checked_in = std::fs::read_to_string(&file).unwrap_or_default();
        assert!(checked_in == text, "run: UPDATE_SCHEMA=1 cargo test --lib config::schema");
    }

    #[test]
    fn root_key_list_matches_schema() {
        let schema = schema();
        let listed: BTreeSet<&str> = File::keys().into_iter().chain(["links"]).collect();
        let in_schema: BTreeSet<&str> = schema["properties"].as_object().unwrap().keys().map(String::as_str).collect();
        assert_eq!(listed, in_schema);
    }
}

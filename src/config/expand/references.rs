//! Handles references in action parameters. Each is replaced with a sample value before deserialization, so the
//! parameter types need not support references, and is restored in the plans afterwards.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use kernel::model::execution::reference::{Reference, format_value, is_table_part, is_target_field};
use kernel::model::{ActionSpec, ParameterKind, Syntax};
use providers::registry::actions::action_families;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;
use providers::sdk::config::secret_validators::validate_reference;
use providers::sdk::config::values::secret::Secret;

/// A reference that was extracted from an action's parameters.
#[derive(Clone, Debug)]
pub struct ExtractedReference {
    /// The location in the parameters, as a JSON pointer.
    pub pointer: String,
    /// The same location as a configuration path.
    pub path: Path,
    /// The parsed reference.
    pub reference: Reference,
    /// The sample value that replaced the reference.
    pub sample: Value,
}

/// Extracted references, by plan and step.
pub type References = BTreeMap<(String, String), Vec<ExtractedReference>>;

/// Replaces the references in `tree` with sample values and returns them.
pub fn extract(tree: &mut Value, report: &mut Report<'_>) -> References {
    let mut references = References::new();
    let Some(plans) = tree.get_mut("plans").and_then(Value::as_object_mut) else { return references };
    let mut count = 0;
    for (plan, table) in plans {
        let parameters = plan_parameters(table);
        let Some(steps) = table.get_mut("steps").and_then(Value::as_object_mut) else { continue };
        for (step, table) in steps {
            let at = Path::from_keys(&["plans", plan, "steps", step]);
            let mut extracted = Vec::new();
            for family in action_families() {
                let Some(action) = table.get_mut(family) else { continue };
                for (pointer, reference) in Reference::find_all(action) {
                    let path = pointer_path(&at.key(family), &pointer);
                    validate_join(&reference, is_program_argument(family, &pointer), &path, report);
                    let sample = sample_value(&reference, &parameters, count, &path, report);
                    count += 1;
                    if let Some(value) = action.pointer_mut(&pointer) {
                        *value = sample.clone();
                    }
                    extracted.push(ExtractedReference {
                        pointer: format!("/{family}{pointer}"),
                        path,
                        reference,
                        sample,
                    });
                }
            }
            if !extracted.is_empty() {
                references.insert((plan.clone(), step.clone()), extracted);
            }
        }
    }
    references
}

/// Validates the tables in a `join` that are no references. Each must be the location of a secret.
fn validate_join(reference: &Reference, is_argument: bool, path: &Path, report: &mut Report<'_>) {
    let Reference::Join(parts) = reference else { return };
    for (index, part) in parts.iter().enumerate() {
        let at = path.key("join").index(index);
        if let Some(inner) = Reference::from_value(part) {
            validate_join(&inner, is_argument, &at, report);
        }
        // A field that no target has was reported there.
        if !is_table_part(part) || is_target_field(part) {
            continue;
        }
        match Secret::deserialize(part) {
            Ok(_) if is_argument => report.error(
                "secret_in_argument",
                &at,
                "every user of the machine can read the arguments of a program, and this is a secret",
                "pass it in `env` or `stdin`",
            ),
            Ok(secret) => validate_reference(report, &at, &secret),
            Err(_) => report.error(
                "bad_join",
                &at,
                "this table is neither a reference nor a secret, so it cannot be joined",
                "write a text; `param`, `item`, `step` with `output`, or `target` with `field`; or for a secret `file`, `env` or `credential`",
            ),
        }
    }
}

fn is_program_argument(family: &str, pointer: &str) -> bool {
    family == "exec" && ["/run/argv/", "/run/observe/"].iter().any(|list| pointer.starts_with(list))
}

/// Returns a plan's parameter definitions.
fn plan_parameters(plan: &Value) -> Map<String, Value> {
    plan.get("parameters").and_then(Value::as_object).cloned().unwrap_or_default()
}

fn parameter_kind(parameters: &Map<String, Value>, name: &str) -> Option<ParameterKind> {
    let kind = parameters.get(name)?.get("type").cloned().unwrap_or_else(|| json!("text"));
    serde_json::from_value(kind).ok()
}

/// Returns a unique sample value that can be recognized in anything derived from it.
fn sample_value(
    reference: &Reference,
    parameters: &Map<String, Value>,
    index: usize,
    path: &Path,
    report: &mut Report<'_>,
) -> Value {
    let text = Value::String(format!("sample-{index}"));
    if let Reference::Join(parts) = reference {
        // Keep the literal parts, so that a statement's first word or a URL's scheme is still validated.
        let part = |part: &Value| if part.is_object() { format!("sample-{index}") } else { format_value(part) };
        return Value::String(parts.iter().map(part).collect());
    }
    let Reference::Parameter(name) = reference else {
        if let Reference::Item(_) = reference {
            let fix = "add `for_each = [ … ]` to the step";
            report.error("unknown_item", path, "there is no item here: the step has no `for_each`", fix);
        }
        return text;
    };
    match parameter_kind(parameters, name) {
        None if parameters.contains_key(name) => text,
        None => {
            let fix = match suggest::fix(name, "parameter", parameters.keys().map(String::as_str)) {
                fix if parameters.is_empty() => format!("{fix}: add [plans.NAME.parameters.{name}]"),
                fix => fix,
            };
            report.error("unknown_name", path, format!("the plan has no parameter `{name}`"), fix);
            text
        }
        Some(ParameterKind::Text) => text,
        Some(ParameterKind::Integer) => json!(60_001 + index),
        Some(other) => other.sample(),
    }
}

fn pointer_path(at: &Path, pointer: &str) -> Path {
    pointer.split('/').skip(1).fold(at.clone(), |path, part| {
        let part = part.replace("~1", "/").replace("~0", "~");
        match part.parse::<usize>() {
            Ok(index) if !part.is_empty() => path.index(index),
            _ => path.key(&part),
        }
    })
}

/// Restores a step's references in its action.
///
/// # Errors
/// Returns a one-line message if a reference is used where the value must be known before a run.
pub fn restore(
    spec: &mut ActionSpec,
    extracted: &[ExtractedReference],
    syntax: impl Fn(&str) -> Option<Syntax>,
) -> Result<(), String> {
    for entry in extracted {
        if let Some(syntax) = syntax(&entry.pointer)
            && matches!(entry.reference, Reference::Join(_))
        {
            spec.syntax.insert(entry.pointer.clone(), syntax);
        }
        let sample = format_value(&entry.sample);
        let shown = entry.reference.to_string();
        let fixed = [&spec.service.as_ref().map(ToString::to_string), &spec.region.as_ref().map(ToString::to_string)];
        if fixed.iter().any(|text| text.as_ref().is_some_and(|text| text.contains(&sample))) {
            return Err(format!("{shown} selects a service or region, which must be known before a run"));
        }
        spec.target = spec.target.replace(&sample, &shown);
        match spec.params.pointer_mut(&entry.pointer) {
            Some(value) => *value = entry.reference.to_value(),
            None => return Err(format!("{shown} is not allowed here")),
        }
    }
    Ok(())
}

//! Expands `[each]` templates, which define tables for many similar services at once. Expansion runs before
//! deserialization, so later stages see only plain tables.

use std::collections::HashMap;
use std::sync::Arc;

use serde_json::{Map, Value};

use crate::config::{clashes, step_lists};
use providers::sdk::config::diagnostics::report::{Origin, Report};
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::{Path, Segment};
use providers::sdk::config::sources::Location;

/// Sections that a template may define.
const SECTIONS: [&str; 7] = ["targets", "probes", "groups", "services", "scenarios", "plans", "notify"];
/// Maximum number of names for one template.
const MAX_TEMPLATE_ITEMS: usize = 10_000;

/// One table of a template, filled in for one name. A mistake in the template is reported for the first name only.
#[derive(Debug)]
struct Instance {
    at: Path,
    template: Arc<Value>,
    placeholder: String,
    item: String,
}

impl Instance {
    fn table(&self) -> Value {
        substitute(&self.template, &self.placeholder, &self.item)
    }
}

impl Origin for Instance {
    fn locate(&self, within: &[Segment]) -> Path {
        let (mut path, mut value) = (self.at.clone(), &*self.template);
        for segment in within {
            (path, value) = match segment {
                Segment::Index(index) => (path.index(*index), &value[*index]),
                Segment::Key(key) => {
                    let mut keys = value.as_object().into_iter().flat_map(Map::keys);
                    let written =
                        keys.find(|written| substitute_in_str(written, &self.placeholder, &self.item) == *key);
                    let written = written.unwrap_or(key).as_str();
                    (path.key(written), &value[written])
                }
            };
        }
        path
    }
}

/// Reports that templates in two files generate different tables of one name.
fn report_clash(generated: &Path, first: &Instance, second: &Instance, report: &mut Report<'_>) {
    let layers = report.layers();
    let file = |instance: &Instance| match layers.locate(&instance.at, true) {
        Location::Text { layer, .. } => Some(layer),
        Location::Environment { .. } => None,
    };
    let Some((one, other)) = file(first).zip(file(second)).filter(|(one, other)| one != other) else { return };
    let (kept, lost) = (first.table(), second.table());
    let has_target = ["probes", "notify"].iter().any(|section| generated.starts_with(&Path::from_keys(&[section])));
    if has_target && clashes::has_other_target(&kept, &lost) || clashes::watches_other(&kept, &lost) {
        let (one, other) =
            (clashes::place(&layers.texts[one], &first.at), clashes::place(&layers.texts[other], &second.at));
        let message =
            format!("the templates in {one} and {other} both generate `{generated}`; the second one is not watched");
        report.warn_at_key(
            clashes::UNWATCHED,
            &second.at,
            message,
            "take the name out of one `of`, or rename the table",
        );
    }
}

/// Expands the templates in `tree` and reports invalid ones. Explicitly defined values take precedence over templated
/// ones.
pub fn expand(tree: &mut Value, report: &mut Report<'_>) {
    let Some(root) = tree.as_object_mut() else { return };
    let Some(Value::Object(templates)) = root.remove("each") else { return };
    let mut instances: HashMap<Path, Arc<Instance>> = HashMap::new();
    for (name, template) in &templates {
        let at = Path::from_keys(&["each", name]);
        let placeholder = name.to_uppercase().replace('-', "_");
        let items: Vec<&str> = match template.get("of") {
            Some(Value::Array(items)) if (1..=MAX_TEMPLATE_ITEMS).contains(&items.len()) => {
                items.iter().filter_map(Value::as_str).collect()
            }
            Some(Value::Array(items)) if !items.is_empty() => {
                let message = format!("`each.{name}` has {} names, and the limit is {MAX_TEMPLATE_ITEMS}", items.len());
                report.error_at_key("too_many", &at.key("of"), message, "divide the names among several templates");
                continue;
            }
            _ => {
                let fix = "write `of = [\"auth\", \"shop\"]`";
                report.error("empty", &at.key("of"), format!("`each.{name}` lists no names"), fix);
                continue;
            }
        };
        for (section, tables) in template.as_object().into_iter().flatten().filter(|(key, _)| *key != "of") {
            let at = at.key(section);
            if !SECTIONS.contains(&section.as_str()) {
                let fix = suggest::fix(section, "table", SECTIONS);
                report.error_at_key("unknown_key", &at, format!("`{section}` is not allowed in a template"), fix);
                continue;
            }
            for (key, table) in tables.as_object().into_iter().flatten() {
                let at = at.key(key);
                if items.len() > 1 && substitute_in_str(key, &placeholder, "") == *key {
                    let message = format!("each of the names would write the same table `{section}.{key}`");
                    report.error_at_key("written_twice", &at, message, format!("put {placeholder} into its name"));
                    continue;
                }
                let template = Arc::new(table.clone());
                for item in &items {
                    let expanded_key = substitute_in_str(key, &placeholder, item);
                    let generated = Path::from_keys(&[section, &expanded_key]);
                    let (template, placeholder) = (Arc::clone(&template), placeholder.clone());
                    let instance =
                        Arc::new(Instance { at: at.clone(), template, placeholder, item: (*item).to_owned() });
                    let first = instances.entry(generated.clone()).or_insert_with(|| Arc::clone(&instance));
                    if first.at != at {
                        report_clash(&generated, first.as_ref(), instance.as_ref(), report);
                    }
                    let table = instance.table();
                    if section == "plans" && table.get("steps").is_some() {
                        step_lists::reject_for_generated(&expanded_key, report);
                    }
                    report.set_origin(generated, instance);
                    let section_tables = root.entry(section.clone()).or_insert_with(|| Value::Object(Map::new()));
                    if let Some(section_tables) = section_tables.as_object_mut() {
                        merge_defaults(section_tables.entry(expanded_key).or_insert(Value::Null), table);
                    }
                }
            }
        }
    }
}

/// Replaces `placeholder` where it is a whole word: in `SERVICE-api`, but not in `MICROSERVICES`.
fn substitute_in_str(text: &str, placeholder: &str, item: &str) -> String {
    let mut output = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(placeholder) {
        let (before, after) = (&rest[..at], &rest[at + placeholder.len()..]);
        let is_part = |c: Option<char>| c.is_some_and(char::is_alphanumeric);
        let is_word = !is_part(before.chars().next_back().or_else(|| output.chars().next_back()))
            && !is_part(after.chars().next());
        output.push_str(before);
        output.push_str(if is_word { item } else { placeholder });
        rest = after;
    }
    output + rest
}

fn substitute(value: &Value, placeholder: &str, item: &str) -> Value {
    match value {
        Value::String(text) => substitute_in_str(text, placeholder, item).into(),
        Value::Array(entries) => entries.iter().map(|entry| substitute(entry, placeholder, item)).collect(),
        Value::Object(entries) => entries
            .iter()
            .map(|(key, entry)| (substitute_in_str(key, placeholder, item), substitute(entry, placeholder, item)))
            .collect(),
        other => other.clone(),
    }
}

/// Merges `defaults` into `target`, keeping existing values.
pub(super) fn merge_defaults(target: &mut Value, defaults: Value) {
    match (target, defaults) {
        (Value::Object(target), Value::Object(defaults)) => {
            for (key, value) in defaults {
                merge_defaults(target.entry(key).or_insert(Value::Null), value);
            }
        }
        (target @ Value::Null, defaults) => *target = defaults,
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholder_is_replaced_only_as_whole_word() {
        for (text, expected) in [
            ("SERVICE-api", "auth-api"),
            ("https://SERVICE.shop.example/SERVICE", "https://auth.shop.example/auth"),
            ("MICROSERVICES and SERVICES", "MICROSERVICES and SERVICES"),
            ("SERVICE_URL", "auth_URL"),
            ("SERVICESERVICE", "SERVICESERVICE"),
        ] {
            assert_eq!(substitute_in_str(text, "SERVICE", "auth"), expected);
        }
    }
}

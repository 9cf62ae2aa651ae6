//! Renders the message templates of a plan.

use minijinja::{Environment, UndefinedBehavior};
use serde_json::Value;

/// Maximum work that rendering one template may do.
const TEMPLATE_FUEL: u64 = 20_000;
/// Maximum length of a rendered message. Longer ones are truncated.
const MAX_MESSAGE_BYTES: usize = 64 * 1024;

/// Converts a name to a template identifier: `restore-db` becomes `restore_db`.
pub fn template_identifier(name: &str) -> String {
    name.replace(['-', '.'], "_")
}

/// Renders one message template.
///
/// # Errors
/// Fails if the template is invalid or refers to a missing value.
pub fn render_template(template: &str, values: &Value) -> Result<String, String> {
    render(template, values, UndefinedBehavior::Strict)
}

/// Renders a message for a person, who needs the rest of it when a skipped step has left a value out.
#[doc(hidden)]
pub fn render_with_gaps(template: &str, values: &Value) -> Result<String, String> {
    render(template, values, UndefinedBehavior::Chainable)
}

fn render(template: &str, values: &Value, undefined: UndefinedBehavior) -> Result<String, String> {
    if !template.contains("{{") && !template.contains("{%") && !template.contains("{#") {
        return Ok(template.to_owned());
    }
    let mut environment = Environment::new();
    environment.set_undefined_behavior(undefined);
    if undefined != UndefinedBehavior::Strict {
        environment.set_formatter(|output, state, value| {
            let unknown = minijinja::Value::from("(unknown)");
            minijinja::escape_formatter(output, state, if value.is_undefined() { &unknown } else { value })
        });
    }
    environment.set_fuel(Some(TEMPLATE_FUEL));
    environment.set_auto_escape_callback(|_| minijinja::AutoEscape::None);
    let mut text =
        environment.render_str(template, minijinja::Value::from(minijinja::value::Serde(values))).map_err(|error| {
            let line = error.line().filter(|line| *line > 1).map(|line| format!(" in line {line}")).unwrap_or_default();
            let detail = error.detail().map(|detail| format!(": {detail}")).unwrap_or_default();
            format!("the message cannot be filled in{line}: {}{detail}", error.kind())
        })?;
    if text.len() > MAX_MESSAGE_BYTES {
        let end = (0..=MAX_MESSAGE_BYTES).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
        text.truncate(end);
    }
    Ok(text)
}

/// Renders every string nested in `value`.
#[doc(hidden)]
pub fn render_all(value: &mut Value, values: &Value) -> Result<(), String> {
    match value {
        Value::String(text) => *text = render_template(text, values)?,
        Value::Array(items) => items.iter_mut().try_for_each(|part| render_all(part, values))?,
        Value::Object(table) => table.values_mut().try_for_each(|part| render_all(part, values))?,
        _ => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    use crate::Syntax;
    use crate::execution::reference::{Reference, resolve_at};

    #[test]
    fn templates_render_and_report_missing_values() {
        let values = json!({ "run": { "id": "RUN-1" }, "step": { "restore": { "endpoint": "db.example" } } });
        assert_eq!(render_template("{{ run.id }}: {{ step.restore.endpoint }}", &values).unwrap(), "RUN-1: db.example");
        assert_eq!(render_template("{ \"a\": {} }", &values).unwrap(), "{ \"a\": {} }");
        assert!(render_template("{{ run.idd }}", &values).unwrap_err().contains("undefined"));
        assert!(render_template("{{ run.id ", &values).is_err());
        let endless = "{% for a in range(10000) %}{% for b in range(10000) %}x{% endfor %}{% endfor %}";
        assert!(render_template(endless, &values).unwrap_err().contains("fuel"));
    }

    #[test]
    fn message_for_a_person_keeps_the_values_that_are_known() {
        let values = json!({ "step": { "fetch": { "modified": "today" }, "count": { "ended": "skipped" } } });
        let template = "{{ step.fetch.modified }}, {{ step.count.value }}, {{ step.other.value }}";
        assert_eq!(render_with_gaps(template, &values).unwrap(), "today, (unknown), (unknown)");
    }

    #[test]
    fn nested_strings_are_rendered() {
        let mut value = json!({ "a": ["{{ x }}", 1], "b": { "c": "{{ x }}!" } });
        render_all(&mut value, &json!({ "x": "y" })).unwrap();
        assert_eq!(value, json!({ "a": ["y", 1], "b": { "c": "y!" } }));
    }

    /// A value from an operator or a response renders as the same string when the message is later used as a template.
    #[test]
    fn substituted_values_are_not_evaluated() {
        let values = ["Müller & Söhne", "50% off", "{{ run.id }}", "{% off", "{#", "\"}}", "a\\n", " x ", "{", "a\nb"];
        for value in values {
            for (message, expected) in [
                (json!({ "param": "x" }), value.to_owned()),
                (json!({ "join": ["a {", { "param": "x" }, "}"] }), format!("a {{{value}}}")),
                (json!({ "join": [{ "param": "x" }, { "param": "x" }, "!"] }), format!("{value}{value}!")),
            ] {
                let mut resolver = |_: &Reference| Ok(Some(json!(value)));
                let template = resolve_at("", &message, &|_| Some(Syntax::Template), &mut resolver).unwrap();
                let text = render_template(template.as_str().unwrap(), &json!({})).unwrap();
                assert_eq!(text, expected, "{template}");
            }
        }
    }
}

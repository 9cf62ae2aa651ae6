//! Resolves a step when it becomes ready: outputs of earlier steps, message templates, and the conditions that decide
//! whether it runs.

use minijinja::{Environment, UndefinedBehavior};
use serde_json::{Map, Value, json};

use crate::detect::monitor::Monitor;
use crate::journal::state::run::{RunLedger, StepState};
use crate::model::execution::reference::{Reference, format_for_target, resolve, resolve_at};
use crate::model::{ActionSpec, DrillPart, MonoTime, StepEnd, StepEndKind, StepGuard, StepName, Terms, Trigger, Truth};

#[doc(hidden)]
pub use crate::compat::run::values::*;

/// Maximum work that rendering one template may do.
const TEMPLATE_FUEL: u64 = 20_000;
/// Maximum length of a rendered message. Longer ones are truncated.
const MAX_MESSAGE_BYTES: usize = 64 * 1024;

impl RunLedger {
    /// Returns a step's action with all references and templates resolved.
    ///
    /// # Errors
    /// Returns a one-line message if a value is missing or a template cannot be rendered.
    pub(crate) fn resolved_action(&self, index: usize) -> Result<Option<ActionSpec>, String> {
        let step = &self.plan.steps[index];
        let Some(spec) = step.work.action() else { return Ok(None) };
        let mut spec = spec.clone();
        for (_, unresolved) in Reference::find_all(&spec.params) {
            let value = resolve(&unresolved.to_value(), &mut |reference| self.resolve_output(reference))?;
            spec.target = spec.target.replace(&unresolved.to_string(), &format_for_target(&value));
        }
        spec.params =
            resolve_at("", &spec.params, &|at| spec.syntax_at(at), &mut |reference| self.resolve_output(reference))?;
        let values = self.template_context(&step.terms)?;
        for pointer in &spec.messages {
            if let Some(message) = spec.params.pointer_mut(pointer) {
                render_all(message, &values)?;
            }
        }
        Ok(Some(spec))
    }

    /// Renders a message template of the step.
    pub(crate) fn render_message(&self, index: usize, template: &str) -> Result<String, String> {
        render_template(template, &self.template_context(&self.plan.steps[index].terms)?)
    }

    fn resolve_output(&self, reference: &Reference) -> Result<Option<Value>, String> {
        let Reference::Output { steps, output } = reference else {
            return Err(format!("{reference} was left open"));
        };
        let mut reasons = Vec::new();
        for name in steps {
            match self.index(name).map(|index| &self.steps[index].state) {
                Some(StepState::Ended(StepEnd::Done { outputs, .. })) => match outputs.get(output) {
                    Some(value) => return Ok(Some(Value::String(value.clone()))),
                    None => reasons.push(format!("step {name} handed on no `{output}`")),
                },
                Some(StepState::Ended(StepEnd::Skipped { .. })) => reasons.push(format!("step {name} was left out")),
                Some(StepState::Ended(StepEnd::Failed { .. })) => reasons.push(format!("step {name} failed")),
                Some(_) => reasons.push(format!("step {name} has not ended")),
                None => reasons.push(format!("there is no step {name}")),
            }
        }
        Err(format!("the value `{output}` is not there: {}", reasons.join(", ")))
    }

    /// Returns the values that templates can refer to.
    fn template_context(&self, terms: &Terms) -> Result<Value, String> {
        let mut parameters: Map<String, Value> = self
            .plan
            .parameters
            .iter()
            .filter_map(|parameter| Some((template_identifier(&parameter.name), parameter.value.clone()?)))
            .collect();
        for (name, value) in &terms.values {
            parameters
                .insert(template_identifier(name), resolve(value, &mut |reference| self.resolve_output(reference))?);
        }
        let mut steps = Map::new();
        for (step, ledger) in self.plan.steps.iter().zip(&self.steps) {
            let (ended, outputs) = match &ledger.state {
                StepState::Ended(StepEnd::Done { outputs, .. }) => ("done", json!(outputs)),
                StepState::Ended(StepEnd::Failed { .. }) => ("failed", json!({})),
                StepState::Ended(StepEnd::Skipped { .. }) => ("skipped", json!({})),
                _ => continue,
            };
            let mut values = outputs;
            values["ended"] = ended.into();
            if let Some(short) = step.name.as_str().strip_prefix(&terms.scope).filter(|_| !terms.scope.is_empty()) {
                steps.insert(template_identifier(short), values.clone());
            }
            steps.insert(template_identifier(step.name.as_str()), values);
        }
        Ok(json!({
            "run": {
                "id": self.id, "plan": self.plan.name, "scenario": self.scenario, "service": self.service,
                "epoch": self.epoch, "kind": self.kind.to_string(), "trigger": self.trigger.to_string(),
                "outage_start": self.outage_start.to_string(), "started": self.started.to_string(), "rto": self.rto,
            },
            "param": parameters,
            "step": steps,
        }))
    }
}

/// Converts a name to a template identifier: `restore-db` becomes `restore_db`.
pub fn template_identifier(name: &str) -> String {
    name.replace(['-', '.'], "_")
}

/// Renders one message template.
///
/// # Errors
/// Fails if the template is invalid or refers to a missing value.
pub fn render_template(template: &str, values: &Value) -> Result<String, String> {
    if !template.contains("{{") && !template.contains("{%") && !template.contains("{#") {
        return Ok(template.to_owned());
    }
    let mut environment = Environment::new();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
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
fn render_all(value: &mut Value, values: &Value) -> Result<(), String> {
    match value {
        Value::String(text) => *text = render_template(text, values)?,
        Value::Array(items) => items.iter_mut().try_for_each(|part| render_all(part, values))?,
        Value::Object(table) => table.values_mut().try_for_each(|part| render_all(part, values))?,
        _ => {}
    }
    Ok(())
}

/// The result of evaluating a step's conditions.
pub(crate) enum StepDisposition {
    /// The step runs.
    Run,
    /// The step is skipped, for the given reason.
    Skip(String),
    /// The conditions cannot be evaluated, for the given reason.
    Unknown(String),
}

/// Evaluates the conditions of a step that has become ready.
pub(crate) fn step_disposition(monitor: &Monitor, now: MonoTime, run: &RunLedger, index: usize) -> StepDisposition {
    let terms = &run.plan.steps[index].terms;
    if terms.drill == DrillPart::LeftOut {
        return StepDisposition::Skip("the drill: it is in `skip`".to_owned());
    }
    if let Some(only) = terms.only_in.filter(|only| *only != run.kind) {
        return StepDisposition::Skip(format!("the plan: it is for {only} runs, and this one is {}", run.kind));
    }
    for guard in &terms.when {
        let is_met = match guard {
            StepGuard::Parameter { value, is, .. } => to_truth(is.contains(value)),
            StepGuard::Step { step, ended } => to_truth(has_ended_as(run, step, *ended)),
            // An approver who substitutes for the quorum knows that some vantages are missing.
            StepGuard::Holds(condition) if matches!(run.trigger, Trigger::Approved { without_quorum: Some(_), .. }) => {
                monitor.truth_without_quorum(condition, now)
            }
            StepGuard::Holds(condition) => monitor.truth(condition, now),
        };
        match is_met {
            Truth::True => {}
            Truth::False => return StepDisposition::Skip(format!("the plan: {guard} does not hold")),
            Truth::Unknown => return StepDisposition::Unknown(format!("it cannot be told whether {guard}")),
        }
    }
    StepDisposition::Run
}

fn to_truth(is_met: bool) -> Truth {
    if is_met { Truth::True } else { Truth::False }
}

fn has_ended_as(run: &RunLedger, step: &StepName, ended: StepEndKind) -> bool {
    let state = run.index(step).map(|index| &run.steps[index].state);
    match state {
        Some(StepState::Ended(StepEnd::Done { .. })) => ended == StepEndKind::Done,
        Some(StepState::Ended(StepEnd::Failed { .. })) => ended == StepEndKind::Failed,
        Some(StepState::Ended(StepEnd::Skipped { .. })) => ended == StepEndKind::Skipped,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Syntax;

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

//! Validates, before any run, that the outputs and values referenced by steps and message templates exist.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use kernel::model::execution::reference::Reference;
use kernel::model::template::{render_template, template_identifier};
use kernel::model::{Parameter, ParameterKind, Plan, Step, StepGuard, StepName, Work};
use kernel::plan::ancestors;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;

/// The output names of each step.
pub type Outputs = BTreeMap<StepName, BTreeSet<String>>;

/// Warns of a text that only chooses between steps and may be anything: a mistyped one would skip them all.
fn validate_tested_parameters(report: &mut Report<'_>, steps_at: &Path, plan: &Plan) {
    let is_free = |parameter: &&Parameter| parameter.kind == ParameterKind::Text && parameter.one_of.is_empty();
    for Parameter { name, .. } in plan.parameters.iter().filter(is_free) {
        let refers = |value: &serde_json::Value| {
            Reference::find_all(value)
                .iter()
                .any(|(_, found)| matches!(found, Reference::Parameter(own) if own == name))
        };
        let is_used = |step: &Step| {
            step.work.action().map(|spec| &spec.params).into_iter().chain(step.terms.values.values()).any(refers)
        };
        let tests = |guard: &StepGuard| matches!(guard, StepGuard::Parameter { value, .. } if refers(value));
        if let Some(step) = plan.steps.iter().find(|step| step.terms.when.iter().any(tests))
            && !plan.steps.iter().any(is_used)
        {
            let message =
                format!("`{name}` may be any text, so a mistyped value skips this step, and the run counts as done");
            let fix = format!("list its values in `parameters.{name}.one_of`");
            report.warn("parameter_without_values", &steps_at.key(step.name.as_str()).key("when"), message, fix);
        }
    }
}

/// Reports references to missing outputs, and message templates that cannot be rendered.
pub fn validate(report: &mut Report<'_>, steps_at: &Path, plan: &Plan, outputs: &Outputs) {
    validate_tested_parameters(report, steps_at, plan);
    for step in &plan.steps {
        let at = steps_at.key(step.name.as_str());
        // Few steps refer to another, and in a long plan each search is long.
        let predecessors = LazyCell::new(|| ancestors(plan, &step.name));
        if let Some(spec) = step.work.action() {
            for (pointer, reference) in Reference::find_all(&spec.params) {
                let at = pointer.split('/').skip(1).fold(at.clone(), |path, part| path.key(part));
                validate_reference(report, &at, &reference, &predecessors, outputs);
            }
        }
        // `becomes`, in a step with an action, reads the outputs of that step itself.
        if step.work.action().is_none() {
            for server in &step.terms.roles.assigns {
                for (_, reference) in Reference::find_all(&server.address) {
                    validate_reference(report, &at.key("switch").key("host"), &reference, &predecessors, outputs);
                }
            }
        }
        for value in step.terms.values.values() {
            for (_, reference) in Reference::find_all(value) {
                validate_reference(report, &at, &reference, &predecessors, outputs);
            }
        }
        validate_messages(report, &at, step, || sample_context(plan, step, &predecessors, outputs));
        for other in step.terms.when.iter().filter_map(StepGuard::decided_by) {
            if !predecessors.contains(other) && plan.step(other).is_some() {
                let message =
                    format!("this step does not wait for `{other}`, and is skipped if that has not ended yet");
                let fix = format!("list it below `{other}`, or add `{other}` to `after`");
                report.warn("step_not_before", &at.key("when"), message, fix);
            }
        }
    }
}

fn validate_reference(
    report: &mut Report<'_>,
    at: &Path,
    reference: &Reference,
    predecessors: &BTreeSet<StepName>,
    outputs: &Outputs,
) {
    match reference {
        Reference::Join(parts) => {
            for part in parts.iter().filter_map(Reference::from_value) {
                validate_reference(report, at, &part, predecessors, outputs);
            }
        }
        Reference::Output { steps, output } => {
            for step in steps {
                validate_output(report, at, step, output, predecessors, outputs);
            }
        }
        Reference::Parameter(_) | Reference::Item(_) => {}
    }
}

fn validate_output(
    report: &mut Report<'_>,
    at: &Path,
    step: &StepName,
    output: &str,
    predecessors: &BTreeSet<StepName>,
    outputs: &Outputs,
) {
    // Report at the enclosing table, because diagnostics on the placeholder value itself are suppressed.
    let at = at.split_last().map_or_else(|| at.clone(), |(parent, _)| parent);
    if !predecessors.contains(step) {
        let names = predecessors.iter().map(StepName::as_str);
        let fix = format!("{}; or add `{step}` to `after`", suggest::fix(step.as_str(), "step before it", names));
        report.error("unknown_name", &at, format!("`{step}` is not a step before this one"), fix);
        return;
    }
    let available = outputs.get(step).cloned().unwrap_or_default();
    if !available.contains(output) {
        let fix = if available.is_empty() {
            format!("`{step}` has no outputs")
        } else {
            suggest::fix(output, "output", available.iter().map(String::as_str))
        };
        report.error("unknown_name", &at, format!("`{step}` has no output `{output}`"), fix);
    }
}

/// Renders each message template once with sample values.
fn validate_messages(report: &mut Report<'_>, at: &Path, step: &Step, samples: impl FnOnce() -> Value) {
    let samples = LazyCell::new(samples);
    let mut validate_template = |at: &Path, text: &str| {
        let context = if text.contains('{') { &*samples } else { &Value::Null };
        if let Err(reason) = render_template(text, context) {
            let fix = "name `run.…`, `param.NAME` or `step.NAME.OUTPUT` of a step before it (`-` and `.` as `_`)";
            report.error("bad_message", at, reason, fix);
        }
    };
    match &step.work {
        Work::Approval { message } => validate_template(&at.key("approval").key("message"), message),
        Work::Task { message, .. } => validate_template(&at.key("task").key("message"), message),
        Work::Action(spec) => {
            for pointer in &spec.messages {
                let at = pointer.split('/').skip(1).fold(at.clone(), |path, part| path.key(part));
                collect_strings(spec.params.pointer(pointer).unwrap_or(&Value::Null))
                    .iter()
                    .for_each(|text| validate_template(&at, text));
            }
        }
        Work::Wait { .. } | Work::Gather { .. } | Work::VerifyProbe { .. } => {}
    }
}

fn collect_strings(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text],
        Value::Array(items) => items.iter().flat_map(collect_strings).collect(),
        Value::Object(table) => table.values().flat_map(collect_strings).collect(),
        _ => Vec::new(),
    }
}

/// Builds the context that a message template can refer to, filled with sample values.
fn sample_context(plan: &Plan, step: &Step, predecessors: &BTreeSet<StepName>, outputs: &Outputs) -> Value {
    let mut parameters: Map<String, Value> = plan
        .parameters
        .iter()
        .map(|parameter| (template_identifier(&parameter.name), parameter.kind.sample()))
        .collect();
    parameters.extend(step.terms.values.keys().map(|name| (template_identifier(name), "sample".into())));
    let mut steps = Map::new();
    for name in predecessors {
        let output_names = outputs.get(name).into_iter().flatten();
        let mut values: Map<String, Value> = output_names.map(|output| (output.clone(), "sample".into())).collect();
        values.insert("ended".into(), "done".into());
        if let Some(short) = name.as_str().strip_prefix(&step.terms.scope)
            && !step.terms.scope.is_empty()
        {
            steps.insert(template_identifier(short), values.clone().into());
        }
        steps.insert(template_identifier(name.as_str()), values.into());
    }
    let run = ["id", "plan", "scenario", "service", "epoch", "kind", "trigger", "outage_start", "started", "rto"];
    let run: Map<String, Value> = run.into_iter().map(|name| (name.to_owned(), "sample".into())).collect();
    json!({ "run": run, "param": parameters, "step": steps })
}

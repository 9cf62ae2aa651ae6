//! Expands `for_each` and `run_plan` steps before the file is deserialized, so that later stages (validation, hashes,
//! journal, views) see only plain steps.
//!
//! The original step remains as a `gather` of its children: steps that come `after` it wait for enough of the children,
//! and it forwards their outputs.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use kernel::model::execution::reference::{Reference, resolve};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;

/// The step names of each plan, in display order.
pub type Order = BTreeMap<String, Vec<String>>;

/// Maximum number of steps that one step may expand to.
const MAX_CHILD_STEPS: usize = 200;

/// Expands the steps of `plans` and reports invalid ones. Returns the order of the steps, and the plans as they were
/// before `run_plan` was expanded. `generated` has the order of the steps that are not written in a file.
pub(super) fn expand(
    plans: &mut Map<String, Value>,
    generated: &Order,
    report: &mut Report<'_>,
) -> (Order, Map<String, Value>) {
    let mut order = Order::new();
    let names: Vec<String> = plans.keys().cloned().collect();
    for name in &names {
        let at = Path::from_keys(&["plans", name, "steps"]);
        let Some(steps) = steps_of(plans, name) else { continue };
        let mut step_names: Vec<String> = steps.keys().cloned().collect();
        step_names.sort_by_cached_key(|step| step_position(generated, name, step, report));
        order.insert(name.clone(), expand_for_each(&at, steps, step_names, report));
    }
    // Child plans are inlined as defined, with their own `for_each` already expanded.
    let runs_plan = |plan: &Value| {
        let mut steps = plan.get("steps").and_then(Value::as_object).into_iter().flat_map(Map::values);
        plan.get("drills").is_some() || steps.any(|step| step.get("run_plan").is_some())
    };
    let source_plans = if plans.values().any(runs_plan) { plans.clone() } else { Map::new() };
    for name in &names {
        let at = Path::from_keys(&["plans", name, "steps"]);
        let (Some(steps), Some(step_names)) = (steps_of(plans, name), order.get_mut(name)) else { continue };
        let mut expanded = Vec::new();
        for step in std::mem::take(step_names) {
            if steps.get(&step).and_then(|table| table.get("run_plan")).is_some() {
                expanded.extend(expand_run_plan(&at, steps, &step, &source_plans, report));
            }
            expanded.push(step);
        }
        *step_names = expanded;
    }
    (order, source_plans)
}

/// Returns the sort key of a step. Generated steps come first, and written ones follow in the order of the files.
pub(crate) fn step_position(generated: &Order, plan: &str, step: &str, report: &Report<'_>) -> (usize, (usize, usize)) {
    match generated.get(plan).and_then(|steps| steps.iter().position(|name| name == step)) {
        Some(position) => (position, (0, 0)),
        None => (usize::MAX, report.source_order(&Path::from_keys(&["plans", plan, "steps", step]))),
    }
}

fn steps_of<'a>(plans: &'a mut Map<String, Value>, name: &str) -> Option<&'a mut Map<String, Value>> {
    plans.get_mut(name)?.get_mut("steps")?.as_object_mut()
}

fn expand_for_each(
    at: &Path,
    steps: &mut Map<String, Value>,
    step_names: Vec<String>,
    report: &mut Report<'_>,
) -> Vec<String> {
    let mut order = Vec::new();
    for name in step_names {
        let at = at.key(&name);
        let table = steps.get(&name).and_then(Value::as_object).cloned().unwrap_or_default();
        match table.get("for_each") {
            None => {
                if table.contains_key("minimum_success") {
                    let fix = "add `for_each = [ … ]`, or leave it out";
                    report.error("nothing_to_count", &at.key("minimum_success"), "there are no items to count", fix);
                }
            }
            Some(Value::Array(items)) if !items.is_empty() && items.len() <= MAX_CHILD_STEPS => {
                let children = expand_items(&at, steps, &name, &table, items, report);
                order.extend(children.iter().cloned());
                let minimum = minimum_success(&at, &table, children.len(), report);
                let gather = gather_step(&table, &awaited_children(&table, steps, &children), minimum);
                steps.insert(name.clone(), gather);
            }
            Some(_) => {
                let message = "this must be a list with at least one item";
                report.error("empty", &at.key("for_each"), message, "write `for_each = [\"a\", \"b\"]`");
                report.set_broken(&at);
                steps.insert(name.clone(), json!({ "wait": "1s" }));
            }
        }
        order.push(name);
    }
    order
}

fn expand_items(
    at: &Path,
    steps: &mut Map<String, Value>,
    name: &str,
    table: &Map<String, Value>,
    items: &[Value],
    report: &mut Report<'_>,
) -> Vec<String> {
    let tolerates_failures =
        table.get("minimum_success").and_then(Value::as_u64).is_some_and(|n| n < items.len() as u64);
    let mut children = Vec::new();
    for (index, item) in items.iter().enumerate() {
        let child = format!("{name}.{}", item_label(item).unwrap_or_else(|| (index + 1).to_string()));
        let child = if children.contains(&child) { format!("{child}-{}", index + 1) } else { child };
        let mut child_table = table.clone();
        child_table.remove("for_each");
        child_table.remove("minimum_success");
        // The gather step decides how many children may fail.
        if tolerates_failures && !child_table.contains_key("on_error") {
            child_table.insert("on_error".into(), "continue".into());
        }
        let resolved = resolve(&Value::Object(child_table), &mut |reference| match reference {
            Reference::Item(field) => item_field(item, field).map(Some),
            _ => Ok(None),
        });
        report.alias(sibling_path(at, &child), at.clone());
        match resolved {
            Ok(resolved) => {
                steps.insert(child.clone(), resolved);
                children.push(child);
            }
            Err(reason) => report.error("unknown_item", &at.key("for_each").index(index), reason, "correct the item"),
        }
    }
    children
}

fn sibling_path(at: &Path, name: &str) -> Path {
    at.split_last().map_or_else(|| at.clone(), |(parent, _)| parent.key(name))
}

/// Returns the suffix of a child step's name: the item itself, or its `name`.
fn item_label(item: &Value) -> Option<String> {
    let text = match item {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Object(table) => table.get("name")?.as_str()?.to_owned(),
        _ => return None,
    };
    let sanitized: String =
        text.chars().map(|c| if suggest::is_plain_name(&c.to_string()) { c } else { '-' }).collect();
    Some(sanitized).filter(|sanitized| !sanitized.is_empty())
}

fn item_field(item: &Value, field: &str) -> Result<Value, String> {
    match (item, field) {
        (Value::Object(table), _) => {
            table.get(field).cloned().ok_or_else(|| format!("this item has no `{field}`, which the step names"))
        }
        (other, "value") => Ok(other.clone()),
        _ => {
            Err(format!("this item is not a table, so it has no `{field}`; `{{ item = \"value\" }}` is the whole item"))
        }
    }
}

fn minimum_success(at: &Path, table: &Map<String, Value>, total: usize, report: &mut Report<'_>) -> usize {
    // Without `minimum_success`, each child's `on_error` applies: a child that must not fail stops the run itself.
    let Some(value) = table.get("minimum_success") else { return 0 };
    match value.as_u64().and_then(|n| usize::try_from(n).ok()) {
        Some(minimum) if (1..=total).contains(&minimum) => minimum,
        _ => {
            let message = format!("{value} of {total} cannot be required");
            report.error("bad_minimum", &at.key("minimum_success"), message, format!("write 1 to {total}"));
            total
        }
    }
}

/// Returns the children that the gather step waits for. A recovery step cannot wait for a post-recovery step, and the
/// run never waits for a post-recovery task, not even through the gather step.
fn awaited_children(table: &Map<String, Value>, steps: &Map<String, Value>, children: &[String]) -> Vec<String> {
    let after_recovery = |table: &Map<String, Value>| table.get("post_recovery") == Some(&Value::Bool(true));
    let is_detached =
        |child: &Map<String, Value>| after_recovery(child) && (child.contains_key("task") || !after_recovery(table));
    let child = |name: &String| steps.get(name).and_then(Value::as_object);
    children.iter().filter(|name| !child(name).is_some_and(is_detached)).cloned().collect()
}

/// Builds the step that waits for `children`.
fn gather_step(table: &Map<String, Value>, children: &[String], minimum: usize) -> Value {
    let inherited_keys = ["on_error", "post_recovery"].into_iter();
    let mut step: Map<String, Value> =
        inherited_keys.filter_map(|key| Some((key.to_owned(), table.get(key)?.clone()))).collect();
    // With no children to wait for, the step inherits their dependencies.
    let after = match table.get("after") {
        Some(written) if children.is_empty() => written.clone(),
        _ => json!(children),
    };
    step.insert("after".into(), after);
    step.insert("gather".into(), json!({ "of": children, "minimum": minimum }));
    Value::Object(step)
}

/// Expands a `run_plan` step and returns the names of the new steps.
pub(super) fn expand_run_plan(
    at: &Path,
    steps: &mut Map<String, Value>,
    name: &str,
    plans: &Map<String, Value>,
    report: &mut Report<'_>,
) -> Vec<String> {
    let at = at.key(name);
    let table = steps.get(name).and_then(Value::as_object).cloned().unwrap_or_default();
    let run = &table["run_plan"];
    let plan = run.get("plan").and_then(Value::as_str).unwrap_or_default();
    let child_steps = plans.get(plan).and_then(|plan| plan.get("steps")).and_then(Value::as_object);
    let problem = match child_steps {
        None => {
            Some((suggest::fix(plan, "plan", plans.keys().map(String::as_str)), format!("there is no plan `{plan}`")))
        }
        Some(child) if child.values().any(|step| step.get("run_plan").is_some()) => Some((
            "name the inner plan here as well".into(),
            format!("the plan `{plan}` runs a plan itself, and plans nest only one level deep"),
        )),
        Some(child) if child.len() > MAX_CHILD_STEPS => {
            Some(("make it smaller".into(), format!("`{plan}` has more than {MAX_CHILD_STEPS} steps")))
        }
        Some(_) => None,
    };
    let (None, Some(child)) = (problem.clone(), child_steps) else {
        let (fix, message) = problem.unwrap_or_default();
        report.error("unknown_name", &at.key("run_plan").key("plan"), message, fix);
        report.set_broken(&at);
        steps.insert(name.to_owned(), json!({ "wait": "1s" }));
        return Vec::new();
    };
    let arguments = resolve_arguments(&at, run, &plans[plan], report);
    let (gate, inner_table) = match condition_gate(name, &table, child) {
        Some((gate, gate_table, inherited)) => {
            report.alias(sibling_path(&at, &gate), at.clone());
            steps.insert(gate.clone(), gate_table);
            (Some(gate), inherited)
        }
        None => (None, table.clone()),
    };
    let inner = ChildPlan { name, table: &inner_table, arguments: &arguments, step_names: child.keys().collect() };
    let mut children = Vec::new();
    let from = Path::from_keys(&["plans", plan, "steps"]);
    let mut step_names: Vec<&String> = child.keys().collect();
    step_names.sort_by_key(|step| report.source_order(&from.key(step)));
    for step in step_names {
        let qualified = format!("{name}.{step}");
        report.alias(sibling_path(&at, &qualified), from.key(step));
        steps.insert(qualified.clone(), inner.inline_step(child[step].as_object().cloned().unwrap_or_default()));
        children.push(qualified);
    }
    let gather = gather_step(&inner_table, &awaited_children(&table, steps, &children), 0);
    steps.insert(name.to_owned(), gather);
    gate.into_iter().chain(children).collect()
}

/// Builds a gate step that evaluates a probe condition once for the whole child plan. If every step evaluated it again,
/// an intermittently reachable primary would stop the plan halfway. Returns the gate's name, its table, and the table
/// that the child steps inherit instead of `table`.
fn condition_gate(
    name: &str,
    table: &Map<String, Value>,
    child: &Map<String, Value>,
) -> Option<(String, Value, Map<String, Value>)> {
    let when = match table.get("when")? {
        Value::Array(items) => items.clone(),
        guard => vec![guard.clone()],
    };
    let is_probe_guard = |guard: &Value| guard.get("param").is_none() && guard.get("step").is_none();
    if !when.iter().any(is_probe_guard) {
        return None;
    }
    let gate = if child.contains_key("when") { format!("{name}.asked") } else { format!("{name}.when") };
    let inherited_keys = ["after", "when", "only_in", "post_recovery"].into_iter();
    let mut gate_table: Map<String, Value> =
        inherited_keys.filter_map(|key| Some((key.to_owned(), table.get(key)?.clone()))).collect();
    gate_table.insert("gather".into(), json!({ "of": [], "minimum": 0 }));
    let mut inherited = table.clone();
    inherited.insert("after".into(), json!([gate]));
    let others = when.into_iter().filter(|guard| !is_probe_guard(guard));
    let gate_done = std::iter::once(json!({ "step": gate, "ended": "done" }));
    inherited.insert("when".into(), others.chain(gate_done).collect());
    Some((gate, Value::Object(gate_table), inherited))
}

/// Returns the values of the child plan's parameters.
fn resolve_arguments(at: &Path, run: &Value, plan: &Value, report: &mut Report<'_>) -> Map<String, Value> {
    let arguments = run.get("with").and_then(Value::as_object).cloned().unwrap_or_default();
    let empty = Map::new();
    let parameters = plan.get("parameters").and_then(Value::as_object).unwrap_or(&empty);
    for name in arguments.keys().filter(|name| !parameters.contains_key(*name)) {
        let fix = suggest::fix(name, "parameter", parameters.keys().map(String::as_str));
        let at = at.key("run_plan").key("with").key(name);
        report.error_at_key("unknown_name", &at, format!("the plan has no parameter `{name}`"), fix);
    }
    let mut values = Map::new();
    for (name, parameter) in parameters {
        match arguments.get(name).or_else(|| parameter.get("default")) {
            Some(value) => {
                values.insert(name.clone(), value.clone());
            }
            None => {
                let fix = format!("add `with = {{ {name} = … }}`");
                report.error(
                    "missing_parameter",
                    &at.key("run_plan"),
                    format!("the parameter `{name}` is missing"),
                    fix,
                );
            }
        }
    }
    values
}

struct ChildPlan<'a> {
    name: &'a str,
    table: &'a Map<String, Value>,
    arguments: &'a Map<String, Value>,
    step_names: Vec<&'a String>,
}

impl ChildPlan<'_> {
    /// Converts a step of the child plan into a step of the parent plan.
    fn inline_step(&self, mut step: Map<String, Value>) -> Value {
        let qualify = |name: &str| format!("{}.{name}", self.name);
        let after: Vec<String> = step
            .get("after")
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .map(qualify)
            .collect();
        let after = if after.is_empty() { self.table.get("after").cloned() } else { Some(json!(after)) };
        if let Some(after) = after {
            step.insert("after".into(), after);
        }
        if let Some(items) =
            step.get_mut("gather").and_then(|gather| gather.get_mut("of")).and_then(Value::as_array_mut)
        {
            items.iter_mut().for_each(|name| *name = qualify(name.as_str().unwrap_or_default()).into());
        }
        let when: Vec<Value> =
            [self.table.get("when").cloned(), step.get("when").map(|when| self.rewrite_guards(when))]
                .into_iter()
                .flatten()
                .flat_map(|when| match when {
                    Value::Array(items) => items,
                    guard => vec![guard],
                })
                .collect();
        if !when.is_empty() {
            step.insert("when".into(), when.into());
        }
        for key in ["only_in", "post_recovery"] {
            if let Some(value) = self.table.get(key)
                && !step.contains_key(key)
            {
                step.insert(key.into(), value.clone());
            }
        }
        let resolved = resolve(&Value::Object(step), &mut |reference| Ok(self.resolve_reference(reference)));
        let mut resolved = resolved.unwrap_or_default();
        resolved["scope"] = json!({ "prefix": qualify(""), "values": self.arguments });
        resolved
    }

    fn resolve_reference(&self, reference: &Reference) -> Option<Value> {
        match reference {
            Reference::Parameter(name) => self.arguments.get(name).cloned(),
            Reference::Output { steps, output } => {
                let steps: Vec<String> = steps.iter().map(|step| self.qualify(step.as_str())).collect();
                let step = if steps.len() == 1 { json!(steps[0]) } else { json!(steps) };
                Some(json!({ "step": step, "output": output }))
            }
            Reference::Join(_) | Reference::Item(_) => None,
        }
    }

    fn qualify(&self, name: &str) -> String {
        if self.step_names.iter().any(|step_name| *step_name == name) {
            format!("{}.{name}", self.name)
        } else {
            name.to_owned()
        }
    }

    /// Rewrites the child's conditions to use qualified step names and parameter values.
    fn rewrite_guards(&self, when: &Value) -> Value {
        match when {
            Value::Array(items) => items.iter().map(|guard| self.rewrite_guards(guard)).collect(),
            Value::Object(table) => {
                let mut table = table.clone();
                if let Some(step) = table.get("step").and_then(Value::as_str).map(|step| self.qualify(step)) {
                    table.insert("step".into(), step.into());
                }
                if let Some(value) =
                    table.get("param").and_then(Value::as_str).and_then(|name| self.arguments.get(name))
                {
                    table.insert("given".into(), value.clone());
                }
                Value::Object(table)
            }
            other => other.clone(),
        }
    }
}

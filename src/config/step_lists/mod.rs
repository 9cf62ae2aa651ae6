//! Rewrites plans that are lists of steps into tables of steps.
//!
//! Each file is rewritten by itself, before the merge, and its spans move with the values. So diagnostics point into
//! the list, a later file or a variable can change a step by its name, and all later stages see only tables.

mod flatten;
mod item;
mod problem;
mod short_forms;

use std::collections::HashMap;

#[cfg(test)]
pub(super) use self::flatten::GROUP_KEYS;
use self::item::Item;
pub(super) use self::problem::Problem;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;
use providers::sdk::config::sources::{Layer, Layers, Node};

/// The tables in which plans and services are defined: the root, and each template.
const ROOTS: [&[&str]; 2] = [&[], &["each", "*"]];
/// The places of steps below such a table.
const STEPS: [&[&str]; 4] = [
    &["plans", "*", "steps", "*"],
    &["plans", "*", "drills", "*", "steps", "*"],
    &["services", "*", "steps", "*"],
    &["services", "*", "drills", "*", "steps", "*"],
];

/// Rewrites the lists of steps and the short forms of actions in all files.
pub(super) fn rewrite(layers: &mut Layers) -> Vec<Problem> {
    let mut problems = Vec::new();
    // The files that have steps so far, by the keys of the plan.
    let mut writers: HashMap<Vec<String>, Vec<usize>> = HashMap::new();
    for index in 0..layers.texts.len() {
        for (plan, is_list) in rewrite_layer(&mut layers.texts[index], &mut problems) {
            let earlier = writers.entry(plan.clone()).or_default();
            if is_list && !earlier.is_empty() {
                let plan: Vec<&str> = plan.iter().map(String::as_str).collect();
                problems.extend(replace_steps(layers, &plan, &std::mem::take(earlier), index));
            }
            earlier.push(index);
        }
    }
    problems
}

/// Returns the keys of each plan that has steps in this file, with true if they are a list.
fn rewrite_layer(layer: &mut Layer, problems: &mut Vec<Problem>) -> Vec<(Vec<String>, bool)> {
    let mut plans: Vec<(Vec<String>, bool)> = Vec::new();
    Item::edit_layer(layer, &mut |file| {
        for root in ROOTS {
            for steps in STEPS {
                file.edit(&[root, steps].concat(), &[], &mut |_, step| short_forms::expand(step));
            }
            file.edit(&[root, &["plans", "*"]].concat(), &[], &mut |keys, plan| {
                let Some(mut steps) = plan.take("steps") else { return };
                plans.push((keys.iter().map(|key| (*key).to_owned()).collect(), steps.is_list()));
                let at = Path::from_keys(keys).key("steps");
                if steps.is_list() {
                    steps = flatten::flatten(steps, &at, problems);
                } else {
                    reject_list_keys(&mut steps, &at, problems);
                }
                plan.put("steps", steps);
            });
        }
    });
    plans
}

/// Reports the keys in a table of steps that only the entries of a list have. Their spans stay for the diagnostics.
fn reject_list_keys(steps: &mut Item, at: &Path, problems: &mut Vec<Problem>) {
    steps.edit(&["*"], &[], &mut |names, step| {
        for (key, fix) in [
            ("name", "leave it out: in a table, the key of a step is its name"),
            (
                "parallel",
                "write the plan as a list, `steps = [ … ]`; in a table, steps without `after` run side by side",
            ),
        ] {
            let Some(item) = step.take(key) else { continue };
            step.node.table.insert(key.to_owned(), item.node);
            let message = format!("`{key}` is only allowed in a list of steps");
            problems.push(Problem::error("unknown_key", &at.key(names[0]).key(key), message, fix.to_owned()));
        }
    });
}

/// Removes the steps that the `earlier` files give a plan, because a list is never merged. Warns if any are lost.
fn replace_steps(layers: &mut Layers, plan: &[&str], earlier: &[usize], later: usize) -> Option<Problem> {
    let mut lost: Vec<String> = Vec::new();
    for index in earlier {
        Item::edit_layer(&mut layers.texts[*index], &mut |file| {
            file.edit(plan, &[], &mut |_, table| {
                lost.extend(table.take("steps").into_iter().flat_map(|steps| steps.node.table.into_keys()));
            });
        });
    }
    let kept = steps_node(&layers.texts[later], plan)?;
    let lost: Vec<&str> = lost.iter().map(String::as_str).filter(|step| !kept.table.contains_key(*step)).collect();
    if lost.is_empty() {
        return None;
    }
    let at = Path::from_keys(plan).key("steps");
    let first = layers.texts[*earlier.first()?].name();
    let message = format!("this list replaces the steps in {first}, and lacks {}", suggest::format_alternatives(&lost));
    let fix = format!("lists are not merged: change or add a single step with [{at}.NAME]");
    Some(Problem::warning("clash", &at, message, fix))
}

fn steps_node<'a>(layer: &'a Layer, plan: &[&str]) -> Option<&'a Node> {
    plan.iter().try_fold(&layer.root, |node, key| node.table.get(*key))?.table.get("steps")
}

/// Reports a list that is written for a plan whose steps are generated. Merging the two would give an order that
/// nobody wrote, and replacing them could drop a fence.
pub(super) fn reject_for_generated(plan: &str, report: &mut Report<'_>) {
    let is_list = |layer: &Layer| steps_node(layer, &["plans", plan]).is_some_and(|steps| !steps.array.is_empty());
    if report.layers().texts.iter().any(is_list) {
        let at = Path::from_keys(&["plans", plan, "steps"]);
        let message = format!("the steps of `{plan}` come from a template or a service, and a list cannot be merged");
        let fix = format!("change or add a single step with [{at}.NAME], or give this plan another name");
        report.error_at_key("ambiguous_name", &at, message, fix);
        report.set_broken(&at);
    }
}

#[cfg(test)]
mod tests;

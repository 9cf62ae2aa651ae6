//! The role that a step assumes for its calls of AWS: written beside its action, or among the action's parameters.

use serde_json::{Map, Value};

use super::shape::Step;
use crate::services::registry::actions::OF_AWS;
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::AwsRole;

/// The keys, which are those of AWS.
pub const KEYS: [&str; 2] = ["role_arn", "external_id"];

/// Takes the keys out of the parameters and writes them beside the action, in all plans and their drills.
pub fn lift(tree: &mut Value, report: &mut Report<'_>) {
    for (name, plan) in tables(tree.get_mut("plans")) {
        let at = Path::of(&["plans", name]);
        of_steps(plan, &at, report);
        for (target, drill) in tables(plan.get_mut("drills")) {
            of_steps(drill, &at.key("drills").key(target), report);
        }
    }
}

fn tables(of: Option<&mut Value>) -> impl Iterator<Item = (&String, &mut Value)> {
    of.and_then(Value::as_object_mut).into_iter().flat_map(Map::iter_mut)
}

fn of_steps(plan: &mut Value, plan_at: &Path, report: &mut Report<'_>) {
    let at = plan_at.key("steps");
    match plan.get_mut("steps") {
        Some(Value::Object(steps)) => steps.iter_mut().for_each(|(name, step)| of_step(step, &at.key(name), report)),
        Some(Value::Array(steps)) => {
            steps.iter_mut().enumerate().for_each(|(place, step)| of_step(step, &at.index(place), report));
        }
        _ => {}
    }
}

fn of_step(step: &mut Value, at: &Path, report: &mut Report<'_>) {
    let Some(step) = step.as_object_mut() else { return };
    let mut found = Vec::new();
    for family in OF_AWS.iter() {
        for (verb, parameters) in tables(step.get_mut(*family)) {
            let Some(parameters) = parameters.as_object_mut() else { continue };
            let taken = KEYS.into_iter().filter_map(|key| Some((key, parameters.remove(key)?)));
            found.extend(taken.map(|(key, value)| (key, value, at.key(family).key(verb).key(key))));
        }
    }
    for (key, value, written) in found {
        step.entry(key).or_insert(value);
        report.alias(at.key(key), written);
    }
}

/// The role of a step, whose action is one of this family; `None`: it is none that calls anything.
pub fn of(report: &mut Report<'_>, at: &Path, table: &Step, family: Option<&str>) -> Option<AwsRole> {
    let Some(role_arn) = &table.role_arn else {
        if table.external_id.is_some() {
            let fix = "add `role_arn`, or leave it out";
            report.error("missing_key", &at.key("external_id"), "it goes with the role that asks for it", fix);
        }
        return None;
    };
    let at = at.key("role_arn");
    if !family.is_some_and(|family| OF_AWS.contains(family)) {
        report.error("no_role", &at, "this step calls nothing of AWS", "leave it out");
        return None;
    }
    let parts: Vec<&str> = role_arn.splitn(6, ':').collect();
    let is_role = matches!(parts.as_slice(), ["arn", _, "iam", "", account, resource]
        if account.len() == 12 && account.bytes().all(|byte| byte.is_ascii_digit()) && resource.starts_with("role/"));
    if !is_role {
        let fix = "write `arn:aws:iam::123456789012:role/NAME`";
        report.error("no_role", &at, format!("{role_arn:?} is not the ARN of a role"), fix);
        return None;
    }
    Some(AwsRole { arn: role_arn.clone(), external_id: table.external_id.clone() })
}

//! The AWS identity of a step, a probe or a route: written beside its kind, or among the kind's parameters.

use serde_json::{Map, Value};

use super::shape::Step;
use crate::services::registry::actions::OF_AWS;
use crate::settings::identity;
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::AwsRole;

/// The keys, which are those of AWS.
pub const KEYS: [&str; 3] = ["role_arn", "external_id", "profile"];

/// Takes the keys out of the parameters and writes them beside them: in probes, routes, plans and drills.
pub fn lift(tree: &mut Value, report: &mut Report<'_>) {
    let probes: Vec<&str> = crate::services::registry::probes::KINDS.iter().map(|kind| kind.name).collect();
    for (all, kinds) in [("probes", probes.as_slice()), ("notify", crate::notify::KINDS)] {
        for (name, table) in tables(tree.get_mut(all)) {
            of_table(table, kinds, &Path::of(&[all, name]), report);
        }
    }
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

fn of_table(table: &mut Value, kinds: &[&str], at: &Path, report: &mut Report<'_>) {
    let Some(table) = table.as_object_mut() else { return };
    let Some(kind) = kinds.iter().find(|kind| table.contains_key(**kind)) else { return };
    for key in KEYS {
        if let Some(value) = table.get_mut(*kind).and_then(|parameters| parameters.as_object_mut()?.remove(key)) {
            table.entry(key).or_insert(value);
            report.alias(at.key(key), at.key(kind).key(key));
        }
    }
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
    let role = identity::written([&table.role_arn, &table.external_id, &table.profile])?;
    identity::check(report, at, &role, "step", family.is_some_and(|family| OF_AWS.contains(family)));
    Some(role)
}

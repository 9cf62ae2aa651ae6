//! Targets that follow a service. Such a target is read once for each region of the service, as `NAME@REGION`.

use std::collections::BTreeMap;

use serde_json::Value;

use super::target::{Following, Target};
use crate::config::expand::regional::{Scope, Validator, Written};
use kernel::model::Assignments;
use kernel::model::execution::target::region_role;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;

const FOLLOWS: &str = "follows";

/// The direction of a plan that moves a service, or that works on one of its standbys.
#[derive(Clone, Debug)]
pub(super) struct Direction {
    pub(super) service: String,
    /// The region that is active when the plan is done.
    pub(super) active: String,
    pub(super) other: String,
}

/// Reads one table of `[targets]`.
pub(super) fn read(name: &str, tree: &Value, stored: &Assignments, report: &mut Report<'_>) -> Vec<Target> {
    let (at, mut table) = (Path::from_keys(&["targets", name]), tree["targets"][name].clone());
    let Some(service) = table.as_object_mut().and_then(|table| table.remove(FOLLOWS)) else {
        return vec![Target::read(name, None, table, stored, report)];
    };
    let service = service.as_str().unwrap_or_default();
    let regions = regions_of(&tree["services"][service]);
    let Some(first) = regions.first() else {
        let services = tree["services"].as_object().into_iter().flatten();
        let candidates = services.filter(|(_, table)| !regions_of(table).is_empty()).map(|(name, _)| name.as_str());
        let fix = suggest::fix(service, "service", candidates);
        report.error("unknown_name", &at.key(FOLLOWS), "this is no service with one active region", fix);
        report.set_broken(&at);
        return Vec::new();
    };
    let known = tree["regions"].as_object().cloned().unwrap_or_default();
    Validator { regions: &regions, known: &known, has_from: false }.validate(&table, &at, report);

    let moved_to = stored.get(&region_role(service)).map(|role| &role.address);
    let active = moved_to.filter(|region| regions.contains(region)).unwrap_or(first);
    let written = Written::new(at, table);
    let mut targets: Vec<Target> = Vec::new();
    for region in &regions {
        let mut table = written.resolve(Scope::of(region));
        if let Some(keys) = table.as_object_mut() {
            keys.entry("region").or_insert_with(|| region.as_str().into());
        }
        let following = Following {
            service: service.to_owned(),
            region: region.clone(),
            first: first.clone(),
            is_active: region == active,
        };
        let target = Target::read(name, Some(following), table, stored, report);
        // Only the active region is validated through the steps that name the target.
        if targets.first().is_some_and(|other| !other.has_keys_of(&target)) {
            let message = format!("this target has other keys or roles in {region} than in {first}");
            report.error_at_key("missing_key", &written.at, message, "give each key a value in every region");
        }
        targets.push(target);
    }
    targets
}

/// Returns the regions of a service that is active in one of them.
pub(super) fn regions_of(service: &Value) -> Vec<String> {
    if service["active"] == "all" {
        return Vec::new();
    }
    let regions = service["regions"].as_array().into_iter().flatten();
    regions.filter_map(Value::as_str).map(str::to_owned).collect()
}

/// Returns the direction of each plan that a scenario with `from` and `to` names.
pub(super) fn directions(tree: &Value) -> BTreeMap<String, Direction> {
    let mut directions = BTreeMap::new();
    for (_, scenario) in tree["scenarios"].as_object().into_iter().flatten() {
        let [Some(service), Some(from), Some(to)] = ["service", "from", "to"].map(|key| scenario[key].as_str()) else {
            continue;
        };
        for (key, active, other) in
            [("plan", to, from), ("switchover", to, from), ("fence", from, to), ("reprotect", from, to)]
        {
            if let Some(plan) = scenario[key].as_str() {
                let direction = Direction { service: service.into(), active: active.into(), other: other.into() };
                directions.insert(plan.to_owned(), direction);
            }
        }
    }
    directions
}

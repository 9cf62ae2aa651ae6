//! Expands `[targets]`: writes their values into the probes, receivers, counts and steps that name them.
//!
//! Afterwards only [`kernel::model::StepRoles`] shows that a step came from a target. When a run changes a role, or a
//! service that a target follows moves, the configuration is loaded again with the new servers.

mod fill;
mod follow;
mod lookup;
mod order;
mod parts;
mod plan;
mod restore;
mod target;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use self::fill::{Filler, Site};
use self::follow::Direction;
use self::lookup::{Lookup, Targets, in_all_regions};
use self::order::is_listed;
use self::parts::PartFiller;
use self::plan::PlanExpander;
use self::target::{NETWORK_KEYS, Target};
use super::aws_role;
use super::drills::split_plan_name;
use super::steps::Order;
use kernel::journal::state::ledger::Ledger;
use kernel::model::execution::target::{PRIMARY, region_role};
use kernel::model::{Assignment, Assignments, ProbeName, RegionName, ServiceName, TargetRole};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;

/// The roles of all targets that have servers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Roles {
    /// The server of each role.
    pub(crate) servers: Assignments,
    /// The role that each probe watches.
    pub(crate) probes: BTreeMap<ProbeName, TargetRole>,
    /// The probes that watch the active region of a service.
    pub(crate) moving_probes: BTreeSet<ProbeName>,
    /// The regions of each service that a target follows. The one in which it starts comes first.
    pub(crate) followed: BTreeMap<ServiceName, Vec<RegionName>>,
}

impl Roles {
    /// True if nothing that the daemon does changes a target.
    pub(crate) fn is_fixed(&self) -> bool {
        self.servers.is_empty() && self.followed.is_empty()
    }

    /// Returns the roles with which the configuration must be loaded.
    pub(crate) fn stored_in(&self, ledger: &Ledger) -> Assignments {
        self.with_regions(ledger.target_roles(), |service| ledger.active_region(service))
    }

    /// Adds the `active` region of each followed service that has left its first one.
    pub(crate) fn with_regions<'a>(
        &self,
        mut roles: Assignments,
        active: impl Fn(&ServiceName) -> Option<&'a RegionName>,
    ) -> Assignments {
        for (service, regions) in &self.followed {
            if let Some((first, active)) = regions.first().zip(active(service))
                && first != active
            {
                let moved = Assignment { configured: first.to_string(), address: active.to_string(), region: None };
                roles.insert(region_role(service.as_str()), moved);
            }
        }
        roles
    }
}

/// The targets of a file, and what has been filled in from them.
#[derive(Default)]
pub(super) struct TargetExpander {
    targets: Targets,
    filler: Filler,
    roles: Roles,
}

impl TargetExpander {
    /// Reads `[targets]`. `stored` holds the roles that runs have changed.
    pub(super) fn read(tree: &Value, stored: &Assignments, report: &mut Report<'_>) -> Self {
        let mut expander = Self::default();
        for name in tree["targets"].as_object().into_iter().flat_map(Map::keys) {
            let targets = follow::read(name, tree, stored, report);
            let following: Vec<_> = targets.iter().filter_map(|target| target.following.as_ref()).collect();
            if let Some(first) = following.first() {
                let regions = following.iter().map(|own| own.region.as_str().into()).collect();
                expander.roles.followed.insert(first.service.as_str().into(), regions);
            }
            for target in targets {
                let servers = target.roles.iter().map(|(name, role)| (target.role_name(name), role.current.clone()));
                expander.roles.servers.extend(servers);
                expander.targets.insert(target.name.clone(), target);
            }
        }
        expander
    }

    /// Fills in the parts of services, before those are expanded.
    pub(super) fn fill_parts(&mut self, tree: &mut Value, report: &mut Report<'_>) {
        let mut parts = PartFiller { targets: &self.targets, filler: &mut self.filler, probes: &mut self.roles.probes };
        for (name, table) in tree.get_mut("services").and_then(Value::as_object_mut).into_iter().flatten() {
            parts.fill_service(name, table, report);
        }
    }

    /// Fills in everything else, and removes `[targets]`.
    pub(super) fn expand(self, tree: &mut Value, order: &mut Order, report: &mut Report<'_>) -> Roles {
        let Self { targets, mut filler, mut roles } = self;
        if let Some(Value::Object(tables)) = tree.get_mut("targets") {
            tables.clear();
        }
        expand_tables(tree, &targets, &mut filler, &mut roles, report);
        let directions = if roles.followed.is_empty() { BTreeMap::new() } else { follow::directions(tree) };
        if let Some(plans) = tree.get_mut("plans").and_then(Value::as_object_mut) {
            expand_plans(plans, order, &targets, &directions, &mut filler, report);
        }
        report_unused_keys(&targets, &filler.known, report);
        roles
    }
}

/// Expands the probes, receivers and counts, and adds the probes to `roles`.
fn expand_tables(tree: &mut Value, targets: &Targets, filler: &mut Filler, roles: &mut Roles, report: &mut Report<'_>) {
    for section in ["probes", "notify", "counts"] {
        for (name, table) in tree.get_mut(section).and_then(Value::as_object_mut).into_iter().flatten() {
            let (at, mut lookup) = (Path::from_keys(&[section, name]), Lookup::new(targets));
            filler.replace_fields(table, &at, &mut lookup, report);
            if section == "counts" {
                filler.fill_named(table, &Site { kind: section, schema: &[section, "*"], at }, &mut lookup, report);
                continue;
            }
            let Some(table) = table.as_object_mut() else { continue };
            let mut identity = Map::new();
            for (kind, parameters) in table.iter_mut().filter(|(_, parameters)| parameters.get("target").is_some()) {
                let site = Site { kind, schema: &[section, "*", kind], at: at.key(kind) };
                identity.extend(
                    filler.fill_named(parameters, &site, &mut lookup, report).into_iter().flat_map(|(_, keys)| keys),
                );
            }
            for (key, value) in identity {
                table.entry(key).or_insert(value);
            }
            if section != "probes" {
                continue;
            }
            if let Some(following) = lookup.followed.values().next() {
                table.entry("region").or_insert_with(|| following.region.as_str().into());
                roles.moving_probes.insert(name.as_str().into());
            }
            if let Some(used) = lookup.uses().pop() {
                roles.probes.insert(name.as_str().into(), used.role);
            }
        }
    }
}

fn expand_plans(
    plans: &mut Map<String, Value>,
    order: &mut Order,
    targets: &Targets,
    directions: &BTreeMap<String, Direction>,
    filler: &mut Filler,
    report: &mut Report<'_>,
) {
    // A drill comes after the plan that it rehearses.
    let mut names: Vec<String> = plans.keys().cloned().collect();
    names.sort_by_key(|name| split_plan_name(name).is_some());
    let mut changed_by_plans = BTreeSet::new();
    for name in names {
        let rehearses = split_plan_name(&name);
        let drill = rehearses.and_then(|(plan, drill)| plans.get(plan)?.get("drills")?.get(drill).cloned());
        let drill = drill.unwrap_or_default();
        let drill_at = rehearses.map(|(plan, drill)| Path::from_keys(&["plans", plan, "drills", drill]));
        if let Some(at) = &drill_at
            && !validate_stand_ins(&drill, targets, &at.key("targets"), report)
        {
            report.set_broken(&Path::from_keys(&["plans", &name]));
        }
        let steps = plans.get_mut(&name).and_then(|plan| plan.get_mut("steps")?.as_object_mut());
        let (Some(steps), Some(order)) = (steps, order.get_mut(&name)) else { continue };
        let direction = directions.get(rehearses.map_or(name.as_str(), |(plan, _)| plan));
        let expander =
            PlanExpander { targets, at: Path::from_keys(&["plans", &name, "steps"]), drill: &drill, direction };
        for change in expander.expand(steps, order, filler, report) {
            let Some(((plan, _), at)) = rehearses.zip(drill_at.as_ref()) else {
                changed_by_plans.insert((name.clone(), change.target));
                continue;
            };
            let (step, target) = (&change.step, &change.target);
            let moves_primary = change.servers.iter().any(|(role, _)| role == PRIMARY);
            let is_intended = !moves_primary && is_listed(&drill, "as_is", step);
            if changed_by_plans.contains(&(plan.to_owned(), target.clone())) && !is_intended {
                let message = format!("the drill would change the roles of `{target}` at step `{step}`");
                let fix = format!("write `targets = {{ {target} = \"STAND-IN\" }}`, or name the step in `skip`");
                report.error_at_key("touches_production", at, message, fix);
            }
        }
    }
}

/// Validates the `targets` of a drill. Returns false if a name is unknown.
fn validate_stand_ins(drill: &Value, targets: &Targets, at: &Path, report: &mut Report<'_>) -> bool {
    let mut is_valid = true;
    for (name, stand_in) in drill["targets"].as_object().into_iter().flatten() {
        let (at, stand_in) = (at.key(name), stand_in.as_str().unwrap_or(name));
        if let Some(unknown) = [name, stand_in].into_iter().find(|name| in_all_regions(targets, name).next().is_none())
        {
            let fix = suggest::fix(unknown, "target", targets.values().map(Target::written_name));
            report.error("unknown_name", &at, format!("there is no target `{unknown}`"), fix);
            is_valid = false;
            continue;
        }
        let hosts =
            |name| in_all_regions(targets, name).flat_map(|target| target.roles.values()).map(|role| &role.configured);
        if let Some(host) = hosts(stand_in).find(|host| hosts(name).any(|real| real == *host)) {
            let message = format!("`{stand_in}` is no stand-in for `{name}`: both have the server {host}");
            report.error("touches_production", &at, message, "name a target with servers of its own");
        }
    }
    is_valid
}

/// Reports the keys that nothing takes. A misspelled `context` would silently select another cluster.
fn report_unused_keys(targets: &Targets, known: &BTreeSet<String>, report: &mut Report<'_>) {
    let general = ["url", "region", "namespace", "engine"].into_iter().chain(NETWORK_KEYS).chain(aws_role::KEYS);
    let known: BTreeSet<&str> = known.iter().map(String::as_str).chain(general).collect();
    for target in targets.values() {
        for (key, at) in target.written_keys().into_iter().filter(|(key, _)| !known.contains(key.as_str())) {
            let message = format!("nothing that names a target takes `{key}`");
            report.hide(&at);
            match suggest::nearest(key, known.iter().copied()) {
                Some(nearest) => report.error_at_key("unknown_key", &at, message, format!("did you mean `{nearest}`?")),
                None => report.warn_at_key("unused_key", &at, message, "name the target somewhere, or leave it out"),
            }
        }
        let keys = target.keys_for(None);
        if let Some((_, at)) = keys.get("engine").filter(|(engine, _)| **engine != "postgres" && **engine != "mysql") {
            report.error("wrong_value", at, "this is no engine", "write `postgres` or `mysql`");
        }
    }
}

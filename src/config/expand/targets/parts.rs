//! Fills targets into the database and compute parts of declared services.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::fill::{Filler, Site};
use super::follow::regions_of;
use super::lookup::{Lookup, Targets, in_all_regions};
use crate::config::expand::regional::{Scope, Written, part_label, part_probe};
use kernel::model::{ProbeName, TargetRole};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;

/// Rewrites each part that names a target as a table by region.
pub(super) struct PartFiller<'a> {
    pub(super) targets: &'a Targets,
    pub(super) filler: &'a mut Filler,
    /// The role that each generated probe watches.
    pub(super) probes: &'a mut BTreeMap<ProbeName, TargetRole>,
}

/// One part of a service.
struct Part<'a> {
    service: &'a str,
    regions: &'a [String],
    label: String,
    site: Site<'a>,
}

impl PartFiller<'_> {
    pub(super) fn fill_service(&mut self, service: &str, table: &mut Value, report: &mut Report<'_>) {
        let regions = regions_of(table);
        for tier in ["database", "compute"] {
            for (kind, value) in table.get_mut(tier).and_then(Value::as_object_mut).into_iter().flatten() {
                let at = Path::from_keys(&["services", service, tier, kind]);
                let (is_list, tables) = match value {
                    Value::Array(tables) => (true, tables.as_mut_slice()),
                    table => (false, std::slice::from_mut(table)),
                };
                for (index, table) in tables.iter_mut().enumerate() {
                    let at = if is_list { at.index(index) } else { at.clone() };
                    let site = Site { kind, schema: &["services", "*", tier, kind], at };
                    let part = Part { service, regions: &regions, label: part_label(kind, index), site };
                    self.fill_part(&part, table, report);
                }
            }
        }
    }

    fn fill_part(&mut self, part: &Part<'_>, table: &mut Value, report: &mut Report<'_>) {
        let Some(name) = table.as_object_mut().and_then(|table| table.remove("target")) else { return };
        let (name, at) = (name.as_str().unwrap_or_default(), part.site.at.key("target"));
        match in_all_regions(self.targets, name).next() {
            Some(target) if target.follows(part.service) => {}
            Some(_) => {
                let fix = format!("write `follows = \"{}\"` in [targets.{name}]", part.service);
                return report.error("wrong_target", &at, "this target does not follow the service", fix);
            }
            None => {
                let fix = suggest::fix(name, "target", self.targets.values().map(|target| target.written_name()));
                return report.error("unknown_name", &at, format!("there is no target `{name}`"), fix);
            }
        }
        let written = Written::new(part.site.at.clone(), table.take());
        let mut by_region = Map::new();
        for region in part.regions {
            let mut resolved = written.resolve(Scope::of(region));
            if let Some(keys) = resolved.as_object_mut() {
                self.fill_region(part, name, region, keys, report);
            }
            // The file has no such table by region.
            report.alias(part.site.at.key(region), part.site.at.clone());
            by_region.insert(region.clone(), resolved);
        }
        *table = by_region.into();
    }

    fn fill_region(
        &mut self,
        part: &Part<'_>,
        name: &str,
        region: &str,
        keys: &mut Map<String, Value>,
        report: &mut Report<'_>,
    ) {
        let (at, mut lookup) = (&part.site.at, Lookup::new(self.targets));
        let Some(named) = lookup.find(&format!("{name}@{region}").into(), &at.key("target"), report) else { return };
        for (key, value) in self.filler.fill(keys, &part.site, &named, &mut lookup, report) {
            keys.entry(key).or_insert(value);
        }
        if let Some(used) = lookup.uses().pop() {
            self.probes.insert(part_probe(part.service, &part.label, region).into(), used.role);
        }
        let has_several_machines = part.site.kind == "postgres" && named.target.roles.len() > 1;
        if has_several_machines && keys.insert("agent".into(), Value::Null).is_some() {
            let message = "an agent manages one machine, and this target has several servers in a region";
            let fix = "leave `agent` out, or let Patroni manage the servers of a region: `database.patroni`";
            report.error("contradiction", &at.key("agent"), message, fix);
        }
    }
}

//! Expands services that are declared by their parts into probes, scenarios and plans.
//!
//! The result is ordinary configuration, which the later stages validate like any other. Each generated table records
//! its origin, so that their diagnostics point at the line that the user wrote.

mod all_active;
mod backup;
mod compute;
mod database_names;
mod followers;
mod health_switches;
mod old_region;
mod one_active;
mod outline;
mod output;
mod parts;
mod plan;
mod service;

use serde_json::{Map, Value, json};

pub(crate) use self::outline::{Outlines, PartOutline, PartRole};
use self::output::Output;
use self::parts::DeclaredPart;
pub(crate) use self::parts::moves_database_record;
use self::service::{Context, Service};
use super::steps::Order;
use crate::config::raw::declaration::Declaration;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;
use providers::sdk::part::Tier;

/// The severity of a service that names none, if the file declares none either.
const DEFAULT_SEVERITY: &str = "P1";

/// Replaces the declarations in `tree` with what they generate. Returns the order of the generated steps, and
/// the parts of the services.
pub(super) fn expand(tree: &mut Value, report: &mut Report<'_>) -> (Order, Outlines) {
    let context = read_context(tree, report);
    let Some(root) = tree.as_object_mut() else { return Default::default() };
    let mut outlines = Outlines::new();
    let mut output = Output::default();
    let mut regions = Map::new();
    let mut invalid = Vec::new();
    let mut switches = Map::new();
    let with_regions = services_with_regions(root);
    for (name, table) in root.get_mut("services").and_then(Value::as_object_mut).into_iter().flatten() {
        let Some(table) = table.as_object_mut().filter(|table| table.keys().any(|key| is_declaration_key(key))) else {
            continue;
        };
        let service = match misspelled_service(name, table, &with_regions) {
            Some(meant) => {
                let (at, message) = (Path::from_keys(&["services", name]), format!("there is no service `{name}`"));
                let fix = format!("did you mean `{meant}`? If this is another service, give it `regions`");
                report.error_at_key("unknown_service", &at, message, fix);
                None
            }
            None => Service::read(name, table.clone().into(), &context, report),
        };
        table.retain(|key, _| !is_declaration_key(key));
        let Some(service) = service else {
            table.clear();
            report.set_broken(&Path::from_keys(&["services", name]));
            invalid.push(format!("{name}-"));
            continue;
        };
        generate_probes(&service, &mut output, report);
        // In the expanded form, `regions` means that the service has one active region.
        if !service.can_move() {
            table.remove("regions");
            generate_alert(&service, &mut output, report);
        } else if service.is_active_in_all() {
            table.remove("regions");
            all_active::generate(&service, &mut output, report);
        } else {
            if !table.contains_key("traffic_probes") {
                let probes = generate_traffic_probes(&service, &mut output, report);
                table.extend(probes.map(|probes| ("traffic_probes".to_owned(), probes)));
            }
            for part in service.parts_of(Tier::Compute) {
                generate_unplaced_probes(part, &mut output, report);
            }
            one_active::generate(&service, &mut output, report);
            outlines.insert(name.as_str().into(), outline::outline(&service));
            database_names::warn_of_database_names(&service, report);
            old_region::warn(&service, report);
        }
        backup::generate(&service, &mut output, report);
        service.parts.iter().for_each(|part| part.validate_identity(report));
        add_default_regions(&service, &mut regions);
        health_switches::collect(&service, &mut switches, report);
    }
    if context.regions.is_empty() && !regions.is_empty() && root.get("regions").is_none_or(Value::is_object) {
        root.insert("regions".into(), regions.into());
    }
    health_switches::merge_into(root, switches, report);
    ignore_overrides(root, &invalid, report);
    (output.merge_into(root), outlines)
}

fn services_with_regions(root: &Map<String, Value>) -> Vec<String> {
    let services = root.get("services").and_then(Value::as_object).into_iter().flatten();
    services.filter(|(_, table)| table.get("regions").is_some()).map(|(name, _)| name.clone()).collect()
}

/// Returns the service that a table without `regions` was probably meant for. A typing error in a heading such as
/// `[services.shpo.traffic.dns]` creates such a table.
fn misspelled_service<'a>(name: &str, table: &Map<String, Value>, with_regions: &'a [String]) -> Option<&'a str> {
    if table.contains_key("regions") {
        return None;
    }
    suggest::nearest(name, with_regions.iter().map(String::as_str))
}

fn is_declaration_key(key: &str) -> bool {
    Declaration::KEYS.contains(&key)
}

fn read_context(tree: &Value, report: &Report<'_>) -> Context {
    let section = |name: &str| tree[name].as_object().cloned().unwrap_or_default();
    let severities = section("severities");
    let most_severe = severities.keys().min_by_key(|name| report.source_order(&Path::from_keys(&["severities", name])));
    let default_severity = most_severe.map_or(DEFAULT_SEVERITY, String::as_str).to_owned();
    Context { regions: section("regions"), severities, default_severity }
}

fn generate_probes(service: &Service<'_>, output: &mut Output, report: &mut Report<'_>) {
    for (index, region) in service.regions().iter().enumerate() {
        let health = service.key("health").and_then(|written| {
            Some((service.health_name(index)?, service.health_probe(region)?, written.origin(region)))
        });
        let parts = service.parts.iter().filter(|part| part.kind.tier == Tier::Database).flat_map(|part| {
            let site = &part.regions[index];
            let own = part.probe(index).map(|probe| (site.probe_name.clone(), probe));
            own.into_iter().chain(part.return_probe(index)).map(|(name, probe)| (name, probe, site.origin.clone()))
        });
        for (name, mut probe, origin) in health.into_iter().chain(parts) {
            probe["region"] = region.as_str().into();
            output.add("probes", &name, probe, origin, report);
        }
    }
}

/// Generates the probes that show where each name leads. Returns those of the first, by region.
fn generate_traffic_probes(service: &Service<'_>, output: &mut Output, report: &mut Report<'_>) -> Option<Value> {
    let (switches, mut parts): (Vec<_>, Vec<_>) =
        service.parts_of(Tier::Traffic).partition(|part| part.kind.name == "health_switch");
    // People who move traffic without the daemon do so at the provider, and leave our own switches as they are.
    if parts.iter().all(|part| part.probe(0).is_none()) {
        parts = switches;
    }
    parts.extend(service.database_records());
    parts.retain(|part| generate_unplaced_probes(part, output, report));
    Some(parts.first()?.regions.iter().map(|site| (&site.region, site.probe_name.as_str())).collect())
}

/// Generates a part's probes, and returns true if it has any. They have no `region`, because they are never down.
fn generate_unplaced_probes(part: &DeclaredPart, output: &mut Output, report: &mut Report<'_>) -> bool {
    let probes: Option<Vec<Value>> = (0..part.regions.len()).map(|region| part.probe(region)).collect();
    let Some(probes) = probes else { return false };
    for (site, probe) in part.regions.iter().zip(probes) {
        output.add("probes", &site.probe_name, probe, site.origin.clone(), report);
    }
    true
}

/// Generates a scenario without a plan, for a service whose declaration moves nothing.
fn generate_alert(service: &Service<'_>, output: &mut Output, report: &mut Report<'_>) {
    let watched = if service.is_active_in_all() { service.regions().len() } else { 1 };
    for (index, region) in service.regions().iter().enumerate().take(watched) {
        let name = format!("{}-lost-{region}", service.name);
        output.add("scenarios", &name, service.scenario_for_loss(index), service.written.origin(region), report);
    }
}

/// Adds the regions of a service to the default `[regions]`. A region in which any service starts is a primary.
fn add_default_regions(service: &Service<'_>, regions: &mut Map<String, Value>) {
    for (index, region) in service.regions().iter().enumerate() {
        let table = regions.entry(region).or_insert_with(|| json!({ "role": "backup" }));
        if index == 0 || service.is_active_in_all() {
            table["role"] = "primary".into();
        }
    }
}

/// Suppresses the diagnostics of tables that may only override keys of what an invalid declaration would generate.
fn ignore_overrides(root: &Map<String, Value>, prefixes: &[String], report: &mut Report<'_>) {
    for section in ["probes", "scenarios", "plans"] {
        let names = root.get(section).and_then(Value::as_object).into_iter().flat_map(Map::keys);
        for name in names.filter(|name| prefixes.iter().any(|prefix| name.starts_with(prefix))) {
            report.set_broken(&Path::from_keys(&[section, name]));
        }
    }
}

//! Validates `[services]`.

use std::collections::BTreeSet;

use crate::config::raw::File;
use kernel::model::{ScenarioSettings, ServiceSettings, Settings, Slo};
use kernel::plan::Units;
use providers::registry::touches;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::{report_unknown_name, validate_name_key, validate_nonzero};

/// Gives the services that share a database or their traffic their strictest settings, and warns of each that this
/// changes.
pub(super) fn unite_services(settings: &mut Settings, report: &mut Report<'_>) {
    let shared = Units::new(settings, &touches);
    let changed = shared.apply_strictest(settings);
    for group in shared.groups() {
        for service in group.iter().filter(|service| changed.contains(*service)) {
            let others = group.iter().filter(|other| *other != service);
            let Some(stricter) = others.min_by_key(|other| changed.contains(*other)) else { continue };
            let resource = if shared.shares_only_traffic(service, stricter) { "its traffic" } else { "a database" };
            report.warn(
                "shared_database",
                &Path::from_keys(&["services", service.as_str()]),
                format!("{service} shares {resource} with {stricter}, so they move together, under the strictest settings of all its services"),
                "give them the same `mode`, `rpo`, `approvals` and `on_no_answer`",
            );
        }
    }
}

/// Validates the services and returns their settings.
pub fn validate(file: &File, scenarios: &[ScenarioSettings], report: &mut Report<'_>) -> Vec<ServiceSettings> {
    let scenario_services: BTreeSet<&str> = scenarios.iter().map(|scenario| scenario.service.as_str()).collect();
    for (name, service) in &file.services {
        let at = Path::from_keys(&["services"]).key(name);
        validate_name_key(report, &at, name);
        validate_nonzero(report, &at.key("window"), Some(service.window));
        let scenarios_at = Path::from_keys(&["scenarios"]);
        let scenarios_loaded = !report.overlaps_broken(&scenarios_at) && !report.has_errors_below(&scenarios_at);
        if scenarios_loaded && !scenario_services.contains(name.as_str()) {
            report.warn(
                "unknown_service",
                &at,
                format!("no scenario belongs to the service `{name}`: no incident will ever count against it"),
                suggest::fix(name, "service", scenario_services.iter().copied()),
            );
        }
    }
    validate_dependencies(file, &scenario_services, report);
    let mut placements = super::recovery::regions::validate_placements(file, report);
    let settings = |(name, service): (&String, &crate::config::raw::Service)| ServiceSettings {
        placement: placements.remove(name.as_str()).map(Box::new),
        name: name.as_str().into(),
        slo: service.slo.map(|target| Slo { target, window: service.window }),
        after: service.after.iter().map(|name| name.as_str().into()).collect(),
    };
    file.services.iter().map(settings).collect()
}

/// Validates the dependencies between services.
fn validate_dependencies(file: &File, scenario_services: &BTreeSet<&str>, report: &mut Report<'_>) {
    let candidates =
        file.services.keys().map(String::as_str).chain(scenario_services.iter().copied()).map(str::to_owned).collect();
    for (name, service) in &file.services {
        let at = Path::from_keys(&["services"]).key(name).key("after");
        for (index, dependency) in service.after.iter().enumerate() {
            if !scenario_services.contains(dependency.as_str()) && !file.services.contains_key(dependency) {
                report_unknown_name(report, &at.index(index), "service", dependency, &candidates);
            }
        }
        if let Some(cycle) = find_cycle(file, name) {
            report.error(
                "circle",
                &at,
                format!("`{name}` waits for itself: {}", cycle.join(" after ")),
                "leave one of them out: services that need each other fail over at the same time",
            );
        }
    }
}

/// Returns a dependency cycle through `name`, but only if `name` sorts first in it, so that each cycle is reported
/// once.
fn find_cycle<'f>(file: &'f File, name: &'f str) -> Option<Vec<&'f str>> {
    let mut paths = vec![vec![name]];
    let mut seen = BTreeSet::new();
    while let Some(path) = paths.pop() {
        let dependencies =
            path.last().and_then(|last| file.services.get(*last)).into_iter().flat_map(|service| &service.after);
        for next in dependencies {
            if next == name {
                let is_first = path.iter().all(|other| name <= *other);
                return is_first.then(|| path.iter().copied().chain([name]).collect());
            }
            if seen.insert(next.as_str()) {
                paths.push(path.iter().copied().chain([next.as_str()]).collect());
            }
        }
    }
    None
}

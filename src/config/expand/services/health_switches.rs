//! Completes `[health_switch]` for the services that declare `traffic.health_switch`.

use std::path::{Path as FilePath, PathBuf};

use serde_json::{Map, Value, json};

use super::service::Service;
use crate::config::expand::templates::merge_defaults;
use crate::config::raw::StateAddress;
use providers::health_switch::client::{DEFAULT_DIRECTORY, switch_path};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::part::Tier;

/// Adds the switches of a service. They are on in the regions in which it starts.
pub(super) fn collect(service: &Service<'_>, switches: &mut Map<String, Value>, report: &mut Report<'_>) {
    for part in service.parts_of(Tier::Traffic).filter(|part| part.kind.name == "health_switch") {
        for (index, region) in part.regions.iter().enumerate() {
            let Some(name) = region.table["name"].as_str() else { continue };
            let initially = if index == 0 || service.is_active_in_all() { "on" } else { "off" };
            switches.entry(name).or_insert(json!({ "initially": initially }));
            report.set_origin(Path::from_keys(&["health_switch", "switches", name]), region.origin.clone());
        }
    }
}

/// Merges the switches into `root`, and puts their files beside the state. Keys that the user wrote take precedence.
pub(super) fn merge_into(root: &mut Map<String, Value>, switches: Map<String, Value>, report: &Report<'_>) {
    if switches.is_empty() {
        return;
    }
    let state = root.get("daemon").and_then(|daemon| StateAddress::parse(daemon["state"].as_str()?));
    let table = root.entry("health_switch").or_insert(Value::Null);
    merge_defaults(table, json!({ "switches": switches }));
    // The first layer holds the defaults.
    let (layer, _) = report.source_order(&Path::from_keys(&["health_switch", "directory"]));
    // Members of a cluster must agree on the directory, and their local paths may differ.
    if let Some(StateAddress::Sqlite(state)) = state
        && layer == 0
        && table["directory"] == DEFAULT_DIRECTORY
        && let Some(switches) = table["switches"].as_object()
        && let Some(directory) = directory_beside(&state, FilePath::new(DEFAULT_DIRECTORY), switches)
    {
        table["directory"] = directory.to_string_lossy().into();
    }
}

/// Returns `None` if the switches stay in `former`. A switch that was set there would otherwise return to its initial
/// state, and send the traffic back to a lost region.
fn directory_beside(state: &FilePath, former: &FilePath, switches: &Map<String, Value>) -> Option<PathBuf> {
    let beside = std::path::absolute(state).ok()?.with_file_name("health");
    let is_used = |directory: &FilePath| switches.keys().any(|name| switch_path(directory, name).exists());
    (is_used(&beside) || !is_used(former)).then_some(beside)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn switches_that_were_set_in_the_former_directory_stay_there() {
        let (home, former) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let switches = Map::from_iter([("east".to_owned(), Value::Null)]);
        let directory = || directory_beside(&home.path().join("state.db"), former.path(), &switches);
        assert_eq!(directory(), Some(home.path().join("health")));
        std::fs::write(switch_path(former.path(), "east"), "{}").unwrap();
        assert_eq!(directory(), None);
    }
}

//! Validates `[health_switch]` and the steps that set a switch. A switch that is not served moves no traffic.

use std::net::SocketAddr;

use super::Names;
use crate::config::expand::references::ExtractedReference;
use crate::config::raw::{File, SwitchState};
use providers::ActionConfig;
use providers::health_switch::HealthSwitchAction;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::trust;
use providers::sdk::config::trust::FilePurpose;
use providers::sdk::config::validators::report_unknown_name;

/// Validates `[health_switch]`.
pub fn validate(file: &File, report: &mut Report<'_>) {
    let (table, base) = (&file.health_switch, Path::from_keys(&["health_switch"]));
    if !table.directory().is_absolute() {
        let fix = "write the whole path, starting with `/`";
        report.error("not_absolute", &base.key("directory"), "this is not an absolute path", fix);
    } else if table.address().is_some() {
        trust::validate(report, &base.key("directory"), table.directory(), FilePurpose::Ours);
    }
    // The name is used as a file name.
    for name in table.switches.keys().filter(|name| name.starts_with('.') || name.len() > 100) {
        let fix = "let it begin with a letter or a digit, and be at most 100 characters long";
        report.error_at_key("bad_name", &base.key("switches").key(name), "this is not a valid name for a switch", fix);
    }
    let Some(listen) = table.address() else { return };
    let at = base.key("listen");
    if listen.parse::<SocketAddr>().is_err() {
        report.error(
            "bad_address",
            &at,
            format!("`{listen}` is not an address to listen on"),
            "write `address:port`, for example `0.0.0.0:9465`; `\"\"` switches it off",
        );
    } else if file.metrics.listen.as_deref() == Some(listen) {
        let fix = "give it a port of its own: health checkers need not see the metrics";
        report.error("twice", &at, "the metrics listen there already", fix);
    }
    if table.switches.is_empty() && !report.overlaps_broken(&base.key("switches")) {
        report.warn(
            "empty",
            &at,
            "there is no switch: every health checker gets 404, and treats that as unhealthy",
            "add `[health_switch.switches.NAME]` with `initially`",
        );
    }
}

/// Validates that a step sets a switch that this daemon serves, in the directory that it is served from, and pins that
/// directory. `references` are the step's values that are resolved at run time.
pub fn validate_step(
    file: &File,
    names: &Names,
    report: &mut Report<'_>,
    step: &Path,
    references: &[ExtractedReference],
    action: &mut ActionConfig,
) {
    let ActionConfig::HealthSwitch(HealthSwitchAction::Set(set)) = action else { return };
    let at = step.key("health_switch").key("set");
    let table = &file.health_switch;
    if table.address().is_none() && !report.overlaps_broken(&Path::from_keys(&["health_switch", "listen"])) {
        report.error(
            "not_served",
            &at,
            "no health checker can read this switch: the daemon does not listen",
            "write `health_switch.listen`, for example `0.0.0.0:9465`",
        );
    }
    if references.iter().any(|reference| reference.pointer == "/health_switch/set/name") {
        let fix = "write the name itself; `for_each` makes a step for each of several";
        report.error("bad_name", &at, "the name of a switch must be known before a run", fix);
    } else if !names.switches.contains(&set.name) {
        report_unknown_name(report, &at.key("name"), "health switch", &set.name, &names.switches);
    }
    if set.directory.as_deref().is_some_and(|directory| directory != table.directory()) {
        report.error(
            "not_served",
            &at.key("directory"),
            format!("the daemon serves the switches in {}", table.directory().display()),
            "leave it out; `health_switch.directory` says where they are",
        );
    }
    // Pin the directory, so that a run keeps using the one it started with.
    set.directory = Some(table.directory().to_owned());
}

/// Validates the step of a `route` probe, and replaces it with the switch's initial setting, which the probe reports
/// until the switch is first set.
pub(super) fn validate_probe(
    file: &File,
    names: &Names,
    report: &mut Report<'_>,
    step: &Path,
    action: &mut ActionConfig,
) {
    validate_step(file, names, report, step, &[], action);
    let ActionConfig::HealthSwitch(HealthSwitchAction::Set(set)) = action else { return };
    if !set.on {
        let at = step.key("health_switch").key("set").key("on");
        report.error("not_a_route", &at, "the probe reports whether the switch is on", "write `on = true`");
    }
    set.on = file.health_switch.switches.get(&set.name).is_some_and(|switch| switch.initially == SwitchState::On);
    set.directory = None;
}

/// Gives the `route` probe of a switch its directory.
pub(super) fn pin_probe_directory(file: &File, action: &mut ActionConfig) {
    if let ActionConfig::HealthSwitch(HealthSwitchAction::Set(set)) = action {
        set.directory = Some(file.health_switch.directory().to_owned());
    }
}

//! Validates `[maintenance]`.

use std::collections::BTreeSet;

use crate::config::raw::{File, MaintenanceTable};
use kernel::model::{
    MAX_MAINTENANCE, MaintenanceScope, MaintenanceStart, PlannedMaintenance, ScenarioSettings, Schedule, WallTime,
    parse_time, text,
};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::{
    report_unknown_name, validate_exactly_one, validate_name_key, validate_nonzero,
};

/// Validates the planned windows and returns their settings.
pub(crate) fn validate(
    file: &File,
    scenarios: &[ScenarioSettings],
    report: &mut Report<'_>,
) -> Vec<PlannedMaintenance> {
    if file.maintenance.is_empty() {
        return Vec::new();
    }
    let services: BTreeSet<String> = scenarios.iter().map(|scenario| scenario.service.to_string()).collect();
    let probes: BTreeSet<String> = file.probes.keys().cloned().collect();
    let planned = file.maintenance.iter().filter_map(|(name, table)| {
        let at = Path::from_keys(&["maintenance"]).key(name);
        validate_name_key(report, &at, name);
        for (kind, key, section, names, known) in [
            ("service", "services", "scenarios", &table.services, &services),
            ("probe", "probes", "probes", &table.probes, &probes),
        ] {
            let is_loaded = !report.overlaps_broken(&Path::from_keys(&[section]));
            for (index, name) in names.iter().enumerate().filter(|(_, name)| is_loaded && !known.contains(*name)) {
                report_unknown_name(report, &at.key(key).index(index), kind, name, known);
            }
        }
        validate_nonzero(report, &at.key("duration"), Some(table.duration));
        if table.duration > MAX_MAINTENANCE {
            let fix = "for a longer time, set the `mode` of the scenarios to `alert-only`";
            report.error("bad_value", &at.key("duration"), "a window lasts at most 30d", fix);
        }
        Some(PlannedMaintenance {
            name: name.clone(),
            scope: MaintenanceScope {
                services: table.services.iter().map(|name| name.as_str().into()).collect(),
                probes: table.probes.iter().map(|name| name.as_str().into()).collect(),
            },
            start: parse_start(report, &at, table)?,
            duration: table.duration,
            reason: table.reason.as_deref().map(|reason| text::escape_line(reason).into_owned()),
        })
    });
    planned.collect()
}

fn parse_start(report: &mut Report<'_>, at: &Path, table: &MaintenanceTable) -> Option<MaintenanceStart> {
    validate_exactly_one(report, at, &[("start", table.start.is_some()), ("schedule", table.schedule.is_some())]);
    if let Some(text) = &table.start {
        let start = parse_time(text).ok();
        if start.is_none() {
            let message = format!("`{text}` is not a time with an offset");
            report.error("bad_value", &at.key("start"), message, "write it like \"2027-01-09T02:00:00Z\"");
        }
        return start.map(|start| MaintenanceStart::Once(WallTime(start.as_millisecond())));
    }
    let at = at.key("schedule");
    let fix = "write minute, hour, day of month, month, day of week and an optional time zone: \"0 2 * * SUN\"";
    let schedule = Schedule::parse(table.schedule.as_deref()?);
    let schedule = schedule.map_err(|reason| report.error("bad_schedule", &at, reason, fix)).ok()?;
    if never_ends(&schedule, table) {
        let message = "each window lasts until the next one starts, so nothing would ever page or fail over";
        report.error("bad_schedule", &at, message, "name the minute and the hour, or shorten `duration`");
    }
    Some(MaintenanceStart::Repeating(Box::new(schedule)))
}

/// True if none of the first occurrences after an arbitrary day ends before the next one starts.
fn never_ends(schedule: &Schedule, table: &MaintenanceTable) -> bool {
    const SAMPLES: usize = 2_000;
    let mut starts = std::iter::successors(schedule.next_after(WallTime(0), &[]), |at| schedule.next_after(*at, &[]));
    let Some(mut previous) = starts.next() else { return false };
    starts.take(SAMPLES).all(|start| start.since(std::mem::replace(&mut previous, start)) <= table.duration.get())
}

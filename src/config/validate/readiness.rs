//! Validates `[readiness]`.

use super::Names;
use crate::config::raw::{ANYWHERE, File};
use kernel::model::HumanDuration;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::{validate_nonzero, validate_not_empty};

/// Minimum interval between readiness checks. More frequent checks add API load for little benefit.
const MIN_INTERVAL: HumanDuration = HumanDuration::secs(10);

/// Validates the `[readiness]` section.
pub fn validate(file: &File, names: &Names, report: &mut Report<'_>) {
    let (at, table) = (Path::from_keys(&["readiness"]), &file.readiness);
    if table.every < MIN_INTERVAL && table.every != HumanDuration::ZERO {
        report.error(
            "too_often",
            &at.key("every"),
            format!("each plan would be checked every {}, and each check calls its APIs", table.every),
            format!("write `{}` or more, or `0s` to check only on request", MIN_INTERVAL.literal()),
        );
    }
    validate_nonzero(report, &at.key("step_timeout"), Some(table.step_timeout));
    validate_nonzero(report, &at.key("backup_age"), Some(table.backup_age));
    if table.ports.is_empty() {
        report.error("empty", &at.key("ports"), "the list of ports is empty", "write `[443]`, or leave it out");
    }
    if let Some(index) = table.ports.iter().position(|port| *port == 0) {
        report.error("bad_port", &at.key("ports").index(index), "0 is not a port", "write the port that serves");
    }
    for (host, region) in &table.places {
        let at = at.key("places").key(host);
        // The daemon may stand in a third region, which nothing else names.
        let is_own = file.daemon.failure_domain.as_deref().is_some_and(|own| own.split('.').next() == Some(region));
        if region != ANYWHERE && !is_own && !names.regions.contains(region) {
            let candidates = names.regions.iter().map(String::as_str).chain([ANYWHERE]);
            report.error(
                "unknown_name",
                &at,
                format!("there is no region `{region}`"),
                suggest::fix(region, "region", candidates),
            );
        }
    }
    for (index, name) in table.accepts.iter().enumerate() {
        validate_not_empty(report, &at.key("accepts").index(index), name);
    }
}

//! The names that sections of the file can refer to.

use std::collections::BTreeSet;

use crate::config::expand::drills::split_plan_name;
use crate::config::raw::File;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::validators::validate_name_key;

/// The names that can be referenced. Includes entries that failed to deserialize, so that references to them are not
/// reported too.
#[derive(Clone, Debug, Default)]
pub struct Names {
    /// The names in `[probes]`.
    pub probes: BTreeSet<String>,
    /// The names in `[groups]`.
    pub groups: BTreeSet<String>,
    /// The names in `[regions]`.
    pub regions: BTreeSet<String>,
    /// The names in `[scenarios]`.
    pub scenarios: BTreeSet<String>,
    /// The names in `[plans]`.
    pub plans: BTreeSet<String>,
    /// The names in `[health_switch.switches]`.
    pub switches: BTreeSet<String>,
    /// The names in `[witnesses]`.
    pub witnesses: BTreeSet<String>,
}

impl Names {
    /// Collects all names in the file and validates their characters.
    pub fn collect(file: &File, report: &mut Report<'_>) -> Self {
        let mut validate_names = |table: &[&str], names: Vec<&String>| -> BTreeSet<String> {
            let base = Path::from_keys(table);
            for name in &names {
                validate_name_key(report, &base.key(name), name);
            }
            names.into_iter().cloned().chain(report.broken_names(&base)).collect()
        };
        let names = Self {
            probes: validate_names(&["probes"], file.probes.keys().collect()),
            groups: validate_names(&["groups"], file.groups.keys().collect()),
            regions: validate_names(&["regions"], file.regions.keys().collect()),
            scenarios: validate_names(&["scenarios"], file.scenarios.keys().collect()),
            plans: validate_names(
                &["plans"],
                file.plans.keys().filter(|name| split_plan_name(name).is_none()).collect(),
            ),
            switches: validate_names(&["health_switch", "switches"], file.health_switch.switches.keys().collect()),
            witnesses: validate_names(&["witnesses"], file.witnesses.keys().collect()),
        };
        validate_names(&["notify"], file.notify.keys().collect());
        validate_names(&["members"], file.members.keys().collect());
        for name in names.probes.intersection(&names.groups) {
            report.error_at_key(
                "ambiguous_name",
                &Path::from_keys(&["groups", name]),
                format!("`{name}` is a probe and a group"),
                "give one of them another name",
            );
        }
        names
    }
}

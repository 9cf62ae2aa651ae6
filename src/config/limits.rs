//! The limits on the size of a configuration. They are checked before the work that grows with it.

use std::collections::BTreeSet;

use serde_json::Value;

use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::sources::{Layers, Node};

/// The maximum number of tables in each section, including generated ones.
const SECTION_LIMITS: [(&str, usize); 4] =
    [("services", 20_000), ("probes", 200_000), ("scenarios", 100_000), ("plans", 100_000)];

/// Maximum number of steps in one plan.
const MAX_STEPS: usize = 5_000;

const SPLIT_FIX: &str = "divide the services among several daemons";

/// Checks the tables that the files spell out or that their templates will generate. Returns true if all fit.
pub(super) fn check_files(layers: &Layers, report: &mut Report<'_>) -> bool {
    let sections = |name: &'static str| layers.texts.iter().filter_map(move |layer| layer.root.table.get(name));
    let sizes = SECTION_LIMITS.map(|(section, _)| {
        let written: BTreeSet<&String> = sections(section).flat_map(|node| node.table.keys()).collect();
        // A written table may override a generated one, so the two are not added.
        let generated = |template: &Node| {
            let names = template.table.get("of").map_or(0, |of| of.array.len());
            names * template.table.get(section).map_or(0, |node| node.table.len())
        };
        let largest = sections("each").flat_map(|each| each.table.values()).map(generated).max();
        written.len().max(largest.unwrap_or(0))
    });
    check_sections(sizes, report)
}

/// Checks the least that the declared services will generate. Returns true if it fits.
pub(super) fn check_declarations(tree: &Value, report: &mut Report<'_>) -> bool {
    let (mut scenarios, mut plans) = (0, 0);
    for service in tree["services"].as_object().into_iter().flat_map(serde_json::Map::values) {
        let has = |key: &str| service.get(key).is_some();
        if service["active"] == "all" || !(has("database") || has("traffic")) {
            continue;
        }
        let regions = service["regions"].as_array().map_or(0, Vec::len);
        let directions = regions * regions.saturating_sub(1);
        // Each direction has at least a failover and a switchover.
        let has_reprotect = has("database") || has("compute");
        scenarios += directions;
        plans += directions * (2 + usize::from(has_reprotect) + usize::from(needs_fence(&service["database"])));
    }
    check_sections([0, 0, scenarios, plans], report)
}

fn needs_fence(databases: &Value) -> bool {
    databases.as_object().is_some_and(|kinds| kinds.keys().any(|kind| kind != "aurora" && kind != "elasticache"))
}

/// Checks the tree after its expansion. Returns true if it fits.
pub(super) fn check_tree(tree: &Value, report: &mut Report<'_>) -> bool {
    let size = |value: &Value| value.as_object().map_or(0, serde_json::Map::len);
    let mut fits = check_sections(SECTION_LIMITS.map(|(section, _)| size(&tree[section])), report);
    for (name, plan) in tree["plans"].as_object().into_iter().flatten() {
        let steps = size(&plan["steps"]);
        if steps > MAX_STEPS {
            let message = format!("plan {name} has {steps} steps, and the limit is {MAX_STEPS}");
            report.error_at_key(
                "too_many",
                &Path::from_keys(&["plans", name]),
                message,
                "give each service its own plan",
            );
            fits = false;
        }
    }
    fits
}

fn check_sections(sizes: [usize; SECTION_LIMITS.len()], report: &mut Report<'_>) -> bool {
    let mut fits = true;
    for ((section, limit), size) in SECTION_LIMITS.into_iter().zip(sizes).filter(|((_, limit), size)| size > limit) {
        let message = format!("the configuration has {size} {section}, and the limit is {limit}");
        report.error_at_key("too_many", &Path::from_keys(&[section]), message, SPLIT_FIX);
        fits = false;
    }
    fits
}

#[cfg(test)]
mod tests {
    use crate::config::{LoadOptions, load};

    fn refusal(text: &str) -> String {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("failoverd.toml");
        std::fs::write(&file, text).unwrap();
        let diagnostics = load(&LoadOptions::file_only(file)).unwrap_err();
        assert_eq!(diagnostics.iter().count(), 1, "nothing else is validated");
        diagnostics.render(false)
    }

    fn numbered(count: usize, line: fn(usize) -> String) -> String {
        (0..count).map(line).collect()
    }

    #[test]
    fn too_many_services_are_refused() {
        let text = numbered(20_001, |number| format!("[services.s{number}]\n"));
        assert!(refusal(&text).contains("the configuration has 20001 services, and the limit is 20000"));
    }

    #[test]
    fn template_is_refused_before_it_is_expanded() {
        let names = numbered(10_000, |number| format!("\"s{number}\",\n"));
        let probes = numbered(50, |number| format!("[each.name.probes.NAME-{number}]\n"));
        let text = format!("[each.name]\nof = [{names}]\n{probes}");
        assert!(refusal(&text).contains("the configuration has 500000 probes, and the limit is 200000"));
    }

    #[test]
    fn declared_services_are_refused_before_they_are_expanded() {
        let service = |number| format!("[services.s{number}]\nregions = {:?}\ndatabase.redis = {{}}\n", ["a"; 8]);
        assert!(
            refusal(&numbered(500, service)).contains("the configuration has 112000 plans, and the limit is 100000")
        );
    }

    #[test]
    fn too_many_steps_are_refused() {
        let text = numbered(5_001, |number| format!("[plans.huge.steps.s{number}]\n"));
        assert!(refusal(&text).contains("plan huge has 5001 steps, and the limit is 5000"));
    }

    #[test]
    fn too_many_names_of_a_template_are_refused_with_the_limit() {
        let names = numbered(10_001, |number| format!("\"s{number}\",\n"));
        assert!(refusal(&format!("[each.name]\nof = [{names}]\n")).contains("10001 names, and the limit is 10000"));
    }
}

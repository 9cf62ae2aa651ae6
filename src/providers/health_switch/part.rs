//! `traffic.health_switch` of a declared service.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Verb;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::part::{Change, Part, PartStep, Site, Stage, action_table, check_distinct};

/// One health switch for each region, which the DNS provider's health checks read. That of the active region is turned
/// on, and then the others are turned off, as by `health_switch.set`. They are served at `health_switch.listen`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HealthSwitchPart {
    /// Name of the region's switch, for example `shop-{region}`.
    name: String,
    /// URL of the switch as the health checkers see it. If given, its answer is checked too.
    url: Option<String>,
}

impl Part for HealthSwitchPart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        // It reads a local file, so it has the default interval.
        let step = action_table(Verb::Set, json!({ "name": site.settings.name, "on": true }));
        Some(json!({ "route": { "step": step }, "timeout": "5s" }))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let set = |step: String, site: &Site<'_, Self>, on: bool| {
            let Self { name, url } = site.settings;
            PartStep::of(step, Verb::Set, json!({ "name": name, "on": on, "url": url }))
        };
        match stage {
            Stage::Route => {
                let close = change.standbys().map(|site| set(format!("close-{}", site.region), site, false));
                std::iter::once(set("route".into(), change.to, true)).chain(close).collect()
            }
            Stage::Share(percent @ (0 | 100)) => vec![set("route".into(), change.from, percent == 100)],
            _ => Vec::new(),
        }
    }

    fn check(sites: &[Site<'_, Self>], at: &Path, report: &mut Report<'_>) {
        check_distinct(sites, |part| &part.name, &at.key("name"), report);
    }
}

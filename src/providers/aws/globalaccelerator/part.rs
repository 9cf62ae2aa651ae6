//! `traffic.globalaccelerator` of a declared service.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Verb;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::part::{Change, Part, PartStep, Site, Stage, action_table, check_distinct, route_probe};

/// One endpoint group for each region. The traffic dial of the active region is opened, and then the others are
/// closed, as by `globalaccelerator.set_dial`.
///
/// A closed dial fences nothing. While the active region is unhealthy, Global Accelerator sends clients to a healthy
/// standby all the same, before any failover.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GlobalacceleratorPart {
    /// ARN of the region's endpoint group.
    endpoint_group: String,
}

impl Part for GlobalacceleratorPart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        let dial = json!({ "endpoint_group": site.settings.endpoint_group, "percent": 100 });
        Some(route_probe(&action_table(Verb::SetDial, dial)))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let dial = |name: String, site: &Site<'_, Self>, percent: u32| {
            let dial = json!({ "endpoint_group": site.settings.endpoint_group, "percent": percent });
            PartStep::of(name, Verb::SetDial, dial)
        };
        match stage {
            Stage::Route => {
                let close = change.standbys().map(|site| dial(format!("close-{}", site.region), site, 0));
                std::iter::once(dial("route".into(), change.to, 100)).chain(close).collect()
            }
            Stage::Share(percent) => vec![dial("route".into(), change.from, percent)],
            _ => Vec::new(),
        }
    }

    fn check(sites: &[Site<'_, Self>], at: &Path, report: &mut Report<'_>) {
        check_distinct(sites, |part| &part.endpoint_group, &at.key("endpoint_group"), report);
    }
}

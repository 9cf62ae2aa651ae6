//! `traffic.arc` of a declared service.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::Verb;
use super::{ArcEndpoint, ArcState};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::part::{Change, Part, PartStep, Site, Stage, action_table, check_distinct, route_probe};

/// One routing control for each region. That of the active region is on. All change in one call, as by
/// `arc.routing_control`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ArcPart {
    /// Endpoints of the cluster, each as `{ region = "…", url = "…" }`.
    endpoints: Vec<ArcEndpoint>,
    /// ARN of the region's routing control.
    routing_control: String,
    /// ARNs of the safety rules that a change ignores (default: none).
    overrides: Option<Vec<String>>,
}

impl Part for ArcPart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        let Self { endpoints, routing_control, .. } = site.settings;
        let set = json!({ "endpoints": endpoints, "states": { routing_control: ArcState::On } });
        Some(route_probe(&action_table(Verb::RoutingControl, set)))
    }

    fn check(sites: &[Site<'_, Self>], at: &Path, report: &mut Report<'_>) {
        check_distinct(sites, |part| &part.routing_control, &at.key("routing_control"), report);
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let state = |site: &Site<'_, Self>, is_on: bool| {
            (site.settings.routing_control.clone(), json!(if is_on { ArcState::On } else { ArcState::Off }))
        };
        let states: Map<String, Value> = match stage {
            Stage::Route => change.sites.iter().map(|site| state(site, site.region == change.to.region)).collect(),
            Stage::Share(percent @ (0 | 100)) => Map::from_iter([state(change.from, percent == 100)]),
            _ => return Vec::new(),
        };
        let Self { endpoints, overrides, .. } = change.to.settings;
        let set = json!({ "endpoints": endpoints, "states": states, "overrides": overrides });
        vec![PartStep::of("route", Verb::RoutingControl, set)]
    }
}

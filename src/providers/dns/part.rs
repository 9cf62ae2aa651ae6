//! `traffic.dns` of a declared service.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use super::DnsUpdate;
use super::Verb;
use crate::sdk::part::{Change, Part, PartStep, Site, Stage, action_table, route_probe};

/// A DNS record that is pointed to the active region by a dynamic update. The keys are those of `dns.update`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct DnsPart(pub DnsUpdate);

impl Part for DnsPart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        Some(route_probe(&action_table(Verb::Update, site.table.clone())))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        match stage {
            Stage::Route => vec![PartStep::of("route", Verb::Update, change.to.table.clone())],
            _ => Vec::new(),
        }
    }
}

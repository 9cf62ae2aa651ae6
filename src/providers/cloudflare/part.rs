//! `traffic.cloudflare` of a declared service.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use super::CloudflareDns;
use super::Verb;
use crate::sdk::part::{Change, Part, PartStep, Site, Stage, action_table, route_probe};

/// A Cloudflare DNS record that points to the active region. The keys are those of `cloudflare.dns`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct CloudflarePart(pub CloudflareDns);

impl Part for CloudflarePart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        let mut record = site.table.clone();
        // These do not decide where traffic goes.
        record.as_object_mut()?.retain(|key, _| key != "ttl" && key != "proxied");
        Some(route_probe(&action_table(Verb::Dns, record)))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        match stage {
            Stage::Route => vec![PartStep::of("route", Verb::Dns, change.to.table.clone())],
            _ => Vec::new(),
        }
    }
}

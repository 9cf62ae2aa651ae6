//! `database.elasticache` of a declared service.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Verb;
use crate::sdk::part::{Change, Part, PartStep, Site, Stage, api_probe, hours, minutes};
use model::HumanDuration;

/// An ElastiCache global datastore with a replication group in each region.
///
/// The loss is read from CloudWatch, which cannot prove an `rpo` below three minutes. ElastiCache itself makes a former
/// primary a secondary, and discards the writes that only it has. It has one operation for failover and switchover,
/// and does not guarantee that a switchover keeps the last writes.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ElasticachePart {
    /// ID of the global datastore, with the prefix that AWS added.
    global_replication_group: String,
    /// ID of the region's replication group.
    replication_group: String,
    /// Interval of the probe that asks the AWS API for the role and the lag (default: 10s).
    interval: Option<HumanDuration>,
}

/// Returns the keys that name the replication group in a probe or an action.
fn member(site: &Site<'_, ElasticachePart>) -> Value {
    let ElasticachePart { global_replication_group: global, replication_group, .. } = site.settings;
    json!({ "region": site.region, "global_replication_group": global, "replication_group": replication_group })
}

fn wait_secondary(
    name: &str,
    secondary: &Site<'_, ElasticachePart>,
    source_region: &str,
    timeout: HumanDuration,
) -> PartStep {
    let mut wait = member(secondary);
    wait["source_region"] = source_region.into();
    PartStep::of(name, Verb::WaitSecondary, wait).timeout(timeout)
}

impl Part for ElasticachePart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        Some(api_probe("elasticache", &member(site), site.settings.interval))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        match stage {
            Stage::CatchUp => vec![wait_secondary("catch-up", change.to, change.from.region, minutes(5))],
            Stage::Promote => {
                let mut promote = member(change.to);
                promote["service"] = change.qualified_name().into();
                vec![PartStep::of("promote", Verb::FailoverGlobal, promote).timeout(minutes(15))]
            }
            Stage::Rejoin => vec![wait_secondary("rejoin", change.from, change.to.region, hours(6))],
            _ => Vec::new(),
        }
    }
}

//! `database.sentinel` of a declared service.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Verb;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::part::{Change, Part, PartStep, Purpose, Site, Stage, handover_steps, hours, minutes};

/// Redis or Valkey under Sentinel: the master in the active region, and replicas in all regions. One group of sentinels
/// monitors them all. The promotion goes through a sentinel, also if most of them were lost.
///
/// A master that returns is fenced, its stranded writes are saved on the daemon's machine, and it becomes a replica.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SentinelPart {
    /// Name under which the sentinels monitor the master.
    master: String,
    /// URLs of all servers in the region: `redis://host:port`. A URL without a password uses `REDISCLI_AUTH` or
    /// `VALKEYCLI_AUTH`, if it is set.
    servers: Vec<SecretText>,
    /// URLs of the sentinels in the region, or of others that outlive the loss of any other region.
    sentinels: Vec<SecretText>,
    /// Directory for stranded writes, on the daemon's machine (default: the path of the daemon's state with
    /// `.stranded` added).
    save_to: Option<PathBuf>,
}

impl Part for SentinelPart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        let Self { servers, master, sentinels, .. } = site.settings;
        Some(json!({ "sentinel": { "servers": servers, "master": master, "sentinels": sentinels } }))
    }

    fn local_failover() -> Option<Value> {
        // By default `down-after-milliseconds` is 30 s, and the election follows.
        Some(json!({ "layer": "Sentinel", "grace": "40s" }))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let (from, to) = (change.from.settings, change.to.settings);
        let step = |name, verb, parameters, timeout| PartStep::of(name, verb, parameters).timeout(timeout);
        let fence = PartStep::of("fence", Verb::Fence, json!({ "servers": from.servers }));
        let fence_returned =
            step("fence", Verb::Fence, json!({ "servers": from.servers, "successors": to.servers }), minutes(10));
        let catch_up =
            PartStep::of("catch-up", Verb::CatchUp, json!({ "servers": to.servers, "source": from.servers }));
        let mut rejoin = json!({
            "master": to.master,
            "servers": from.servers,
            "source": to.servers,
            "sentinels": to.sentinels,
            "save_to": from.save_to,
        });
        match (stage, change.purpose) {
            // Sentinel does not wait for a reprotect, which may need an approval.
            (Stage::Fence, Purpose::Fence) => {
                let save = step("save", Verb::SaveStranded, rejoin, minutes(10)).optional();
                vec![fence_returned, save]
            }
            (Stage::Fence, Purpose::Reprotect) => vec![fence_returned],
            (Stage::Promote, _) => {
                let promote = json!({
                    "master": to.master,
                    "servers": to.servers,
                    "sentinels": to.sentinels,
                    "service": change.qualified_name(),
                });
                vec![step("promote", Verb::Promote, promote, minutes(2))]
            }
            (Stage::Rejoin, _) => {
                rejoin["discard"] = json!({ "param": "discard" });
                vec![step("rejoin", Verb::Rejoin, rejoin, hours(1))]
            }
            _ => handover_steps(stage, change.purpose, fence, catch_up),
        }
    }

    fn check(sites: &[Site<'_, Self>], at: &Path, report: &mut Report<'_>) {
        if sites.windows(2).any(|pair| pair[0].settings.master != pair[1].settings.master) {
            report.error(
                "not_one_group",
                &at.key("master"),
                "the regions have different names for the master, but one group of sentinels must monitor them all",
                "write the same name for all regions",
            );
        }
    }
}

//! `database.redis` of a declared service.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Verb;
use crate::sdk::config::SecretText;
use crate::sdk::part::{Change, Part, PartStep, Purpose, Site, Stage, hours, minutes, seconds};

/// A Redis or Valkey server in each region: the master in the active one, and replicas in the others. Servers that
/// Sentinel or Redis Cluster manages are refused; for the former, use `database.sentinel`.
///
/// A master that returns is fenced, its stranded writes are saved on the daemon's machine, and it becomes a replica.
/// Each change of role is written to the server's configuration file, if it has one.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RedisPart {
    /// URL of the server: `redis://host:port`. The other servers replicate from this host and port. If it contains a
    /// password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// Directory for stranded writes, on the daemon's machine (default: the path of the daemon's state with
    /// `.stranded` added).
    pub save_to: Option<PathBuf>,
}

impl Part for RedisPart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        Some(json!({ "redis": { "url": site.settings.url } }))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let (from, to) = (change.from.settings, change.to.settings);
        let step = |name, verb, parameters, timeout| PartStep::of(name, verb, parameters).timeout(timeout);
        let fence = |timeout| step("fence", Verb::Fence, json!({ "url": from.url }), timeout);
        let catch_up = |name, timeout| step(name, Verb::CatchUp, json!({ "url": to.url, "master": from.url }), timeout);
        match (stage, change.purpose) {
            (Stage::CatchUp, _) => vec![catch_up("catch-up", minutes(5))],
            // The promotion waits for this step, and the server is probably gone.
            (Stage::Fence, Purpose::Failover) => vec![fence(seconds(2))],
            (Stage::Fence, Purpose::Switchover) => vec![fence(seconds(10)), catch_up("last-write", seconds(10))],
            (Stage::Fence, _) => vec![fence(minutes(10))],
            (Stage::Promote, _) => {
                let promote = json!({ "url": to.url, "service": change.qualified_name(), "rewrite_config": true });
                vec![PartStep::of("promote", Verb::Promote, promote)]
            }
            (Stage::Rejoin, _) => {
                let discard = json!({ "param": "discard" });
                let rejoin = json!({ "url": from.url, "master": to.url, "save_to": from.save_to, "discard": discard });
                vec![step("rejoin", Verb::Rejoin, rejoin, hours(1))]
            }
            (Stage::Shrink, _) => {
                let disconnect = json!({ "url": from.url, "command": ["CLIENT", "KILL", "TYPE", "normal"] });
                vec![step("disconnect", Verb::Command, disconnect, seconds(10))]
            }
            _ => Vec::new(),
        }
    }
}

//! `database.redis` of a declared service.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Verb;
use crate::sdk::config::SecretText;
use crate::sdk::part::{Change, Part, PartStep, Site, Stage, handover_steps, hours, seconds};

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
        let fence = PartStep::of("fence", Verb::Fence, json!({ "url": from.url }));
        let catch_up = PartStep::of("catch-up", Verb::CatchUp, json!({ "url": to.url, "master": from.url }));
        match stage {
            Stage::Promote => {
                let promote = json!({ "url": to.url, "service": change.qualified_name(), "rewrite_config": true });
                vec![PartStep::of("promote", Verb::Promote, promote)]
            }
            Stage::Rejoin => {
                let discard = json!({ "param": "discard" });
                let rejoin = json!({ "url": from.url, "master": to.url, "save_to": from.save_to, "discard": discard });
                vec![step("rejoin", Verb::Rejoin, rejoin, hours(1))]
            }
            Stage::Shrink => {
                let disconnect = json!({ "url": from.url, "command": ["CLIENT", "KILL", "TYPE", "normal"] });
                vec![step("disconnect", Verb::Command, disconnect, seconds(10))]
            }
            _ => handover_steps(stage, change.purpose, fence, catch_up),
        }
    }
}

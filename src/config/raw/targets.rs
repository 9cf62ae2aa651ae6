//! `[targets]`, and the `switch` of a step.

use std::collections::BTreeMap;

use schemars::{JsonSchema, Schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A database, a cluster or a server that is described once. An action, a probe or a receiver names it with
/// `target = "NAME"` or `"NAME.ROLE"`, and gets each key of the target that it takes and does not set itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(transform = add_follows)]
pub struct TargetTable {
    /// The servers of a database, by role: `primary`, and names of your choice. Each is `"HOST"`, `"HOST:PORT"`, or a
    /// table with `host` and the keys that differ for this server. Its host replaces that of `url`. The roles follow
    /// promotions and restores.
    #[serde(default)]
    pub servers: BTreeMap<String, Value>,
    /// `postgres` (default) or `mysql`: how a restore with `switch` checks the copy.
    pub engine: Option<String>,
    /// Parameters of actions, probes and receivers.
    #[serde(flatten)]
    pub parameters: BTreeMap<String, Value>,
}

/// Describes `follows`, which is expanded before the file is deserialized.
fn add_follows(schema: &mut Schema) {
    let about = "A service with `regions`. The target's values may then differ by region, as those of the service do. \
                 `NAME` means the target in the active region, and `NAME@REGION` the one in that region.";
    if let Some(properties) = schema.get_mut("properties") {
        properties["follows"] = json!({ "type": "string", "description": about });
    }
}

/// `switch`: gives a role of a target to another server. As a step of its own it takes `target`, and `to` or `host`. In
/// a step that restores, it checks the copy, asks, fences the old primary, and makes the copy the primary.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SwitchTable {
    /// The role that changes: `NAME.ROLE`, or `NAME` for the primary.
    pub target: Option<String>,
    /// The role with which it exchanges its server.
    pub to: Option<String>,
    /// Its new server: `HOST` or `HOST:PORT`, also from a parameter or an output.
    pub host: Option<Value>,
    /// Region of `host` (default: that of the former server).
    pub region: Option<String>,
    /// In a restore: a query that must return 0 on the copy, or the parameters of `postgres.sql` or `mysql.query`.
    pub check: Option<Value>,
    /// In a restore: the question before the switch, or `false` to ask none.
    pub confirm: Option<SwitchOption>,
    /// In a restore: `best-effort` (default), `required`, or `false` to leave the old primary as it is.
    pub fence: Option<SwitchOption>,
}

/// A text, or `false`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "a text in quotes, or `false`")]
pub enum SwitchOption {
    /// Whether the step is there.
    Enabled(bool),
    /// Its setting.
    Text(String),
}

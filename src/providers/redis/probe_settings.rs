//! Parameters of the Redis probe.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::SecretText;
use model::{HumanDuration, Role};

/// Connects to a Redis server and runs `PING` and `ROLE`. The server is up if both succeed, and if role and lag are
/// as configured. A node of Redis Cluster also needs `CLUSTER INFO` to show a master for each slot.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RedisProbe {
    /// Connection URL, `redis://host:port` or `rediss://…`. If it contains a password, use a reference such as
    /// `{ file = "/path" }`. If it contains none, `REDISCLI_AUTH` or `VALKEYCLI_AUTH` is used. The query parameters
    /// `cacert`, `cert` and `key` name the files for TLS.
    pub url: SecretText,
    /// Expected role. A server with the other role is down (cause `wrong_role`).
    pub expect: Option<Role>,
    /// Maximum time since the replica last received data from its primary. If it is longer, the replica is down (cause
    /// `lag_too_high`). Write 10 s or more: an idle primary sends a ping every 10 s. Values of 15 s or more have no
    /// effect: after 15 s of silence the lag is unknown.
    pub max_lag: Option<HumanDuration>,
}

//! Parameters of the PostgreSQL probe.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::SecretText;
use model::{HumanDuration, Role};

/// Logs in to a PostgreSQL server and reads its role and replication lag. The server is up if it answers, and if
/// role, lag and `query` are as configured. It is degraded while commits hang (`commits_hang`), and down while it
/// is starting or shutting down (`connection_refused`).
///
/// Grant `pg_monitor` to the user. Without it, failoverd cannot see for which standby commits wait, or whether the
/// standby is streaming.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresProbe {
    /// Connection URL, `postgresql://user@host:port/database?sslmode=…`. If it contains a password, use a reference
    /// such as `{ file = "/path" }`. If it contains none, the password is read from `~/.pgpass`, or from the file
    /// that `PGPASSFILE` names.
    pub url: SecretText,
    /// Expected role. A server with the other role is down (cause `wrong_role`).
    pub expect: Option<Role>,
    /// SQL query that must succeed. It runs after the built-in check of role and lag.
    pub query: Option<String>,
    /// Maximum replication lag. A streaming replica that lags more is down (cause `lag_too_high`). An intentional
    /// delay (`recovery_min_apply_delay`) does not count.
    pub max_lag: Option<HumanDuration>,
    /// Maximum replication lag in bytes. Works like `max_lag`.
    pub max_lag_bytes: Option<u64>,
    /// PEM file of the certificate authorities to trust instead of the system's.
    pub ca_file: Option<PathBuf>,
}

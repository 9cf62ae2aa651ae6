//! Parameters of the MySQL probe.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::SecretText;
use model::Role;

/// Logs in to a MySQL or MariaDB server and reads its role and its GTIDs. The server is up if it responds, and if role
/// and `query` are as configured. It is degraded while commits wait for a semi-synchronous replica (`commits_hang`).
///
/// The user needs `REPLICATION CLIENT` (MariaDB: `SLAVE MONITOR`). Semi-synchronous replication counts only if it
/// also has `REPLICATION SLAVE` (MariaDB: `REPLICATION MASTER ADMIN`).
///
/// What a URL leaves out is read from `/etc/my.cnf`, `/etc/mysql/my.cnf`, `$MYSQL_HOME/my.cnf`, `~/.my.cnf` and
/// `~/.mylogin.cnf`, and then from `MYSQL_PWD`. The host and the port come only from the URL. The URL or `[client]` can
/// set `ssl-ca`, `ssl-cert`, `ssl-key` and `ssl-mode`: `DISABLED`, `PREFERRED` (default), `REQUIRED`, `VERIFY_CA`
/// (default with `ssl-ca`) or `VERIFY_IDENTITY`. Option files may use MariaDB's `ssl`, `skip-ssl` and
/// `ssl-verify-server-cert`. Only the URL can set `defaults-file` and `login-path`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MysqlProbe {
    /// Connection URL, `mysql://user@host:port/database?ssl-mode=…`. If it contains a password, use a reference such
    /// as `{ file = "/path" }`. What it leaves out is read from the option files of the `mysql` client, and from
    /// `MYSQL_PWD`.
    pub url: SecretText,
    /// Expected role. A server with the other role is down (cause `wrong_role`).
    pub expect: Option<Role>,
    /// SQL query that must succeed. It runs after the built-in check of the role.
    pub query: Option<String>,
    /// PEM file of the certificate authorities to trust, like `ssl-ca`.
    pub ca_file: Option<PathBuf>,
}

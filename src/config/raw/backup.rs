//! `[services.NAME.backup]`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;

use kernel::model::HumanDuration;
use providers::sdk::config::SecretText;

/// The backups that you take of the service's first PostgreSQL, Patroni or RDS database. failoverd restores them for
/// `failoverd restore`, and in a test. Each value may be a table by region, and `{region}` is the active one.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "most keys are only validated here, and copied to the steps as they are written")]
pub(crate) struct BackupTable {
    /// Program and arguments that restore a base backup from before `{time}` into the empty `{directory}`, and any
    /// tablespaces below `{tablespaces}`. Give either this or `base_backup`. RDS needs neither.
    pub restore: Option<Vec<String>>,
    /// Directory that `pg_basebackup` wrote, or a directory of those.
    pub base_backup: Option<PathBuf>,
    /// Directory of the archived WAL files, which may be packed with gzip.
    pub wal_archive: Option<PathBuf>,
    /// PostgreSQL's `restore_command`, in place of `wal_archive` (default: the one that `restore` writes).
    pub restore_command: Option<String>,
    /// Environment of `restore` and `restore_command`. A value may be a secret reference.
    pub env: Option<BTreeMap<String, SecretText>>,
    /// Directory of the daemon's machine in which copies run, with room for the whole server. Required except on RDS.
    pub directory: Option<PathBuf>,
    /// Directory of PostgreSQL's programs (default: that of Debian's or Red Hat's packages for the server's version).
    pub bin_directory: Option<PathBuf>,
    /// Name of the database (default: that of the login).
    pub database: Option<String>,
    /// URL of the primary (default: that of the database part, or Patroni's leader). RDS needs one here or in its part.
    pub url: Option<SecretText>,
    /// On RDS, the DB parameter group of a copy (default: the engine's, which loads no scheduler). A server with
    /// subscriptions needs one with `max_logical_replication_workers = 0`.
    pub parameter_group: Option<String>,
    /// When the backup is tested: a cron expression with a time zone, such as `0 6 * * SUN Europe/Berlin` (default: only
    /// by `failoverd drill SERVICE --target backup`).
    pub test: Option<String>,
    /// Query that the test's copy must answer with true, or with a number above zero (default: it must have a table).
    pub check: Option<String>,
    /// Time limit of a test, and of each step of a restore (default 6h).
    pub timeout: Option<HumanDuration>,
}

//! Parameters of the PostgreSQL probe.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_file, validate_not_empty, warn_lag_on_primary};
use crate::sdk::config::{SecretText, secret_validators};
use crate::sdk::probe::causes::{CONNECTION, LOCAL, degraded, down, unknown};
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, ProbeParameters};
use kernel::model::{CauseKind, HumanDuration, Role};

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
    #[serde(default)]
    pub expect: Option<Role>,
    /// SQL query that must succeed. It runs after the built-in check of role and lag.
    #[serde(default)]
    pub query: Option<String>,
    /// Maximum replication lag. A streaming replica that lags more is down (cause `lag_too_high`). An intentional
    /// delay (`recovery_min_apply_delay`) does not count.
    #[serde(default)]
    pub max_lag: Option<HumanDuration>,
    /// Maximum replication lag in bytes. Works like `max_lag`.
    #[serde(default)]
    pub max_lag_bytes: Option<u64>,
    /// PEM file of the certificate authorities to trust instead of the system's.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
}

const POSTGRES_CAUSES: &[CauseRow] = &[
    degraded(
        CauseKind::CommitsHang,
        "a commit has waited for a synchronous standby for more than 3 s: writes are blocked",
    ),
    down(CauseKind::WrongRole, "the server does not have the role `expect`"),
    down(CauseKind::LagTooHigh, "the replica lags more than `max_lag` or `max_lag_bytes`"),
    down(CauseKind::QueryFailed, "`query` failed, or the server reported an error such as a full disk"),
    down(CauseKind::Tls, "the TLS handshake failed, or the certificate is not valid"),
    down(CauseKind::Protocol, "the response is not valid PostgreSQL protocol"),
    unknown(CauseKind::AuthenticationFailed, "the server rejected failoverd's credentials"),
    unknown(CauseKind::LocalPermission, "the user lacks a privilege, or has reached its own connection limit"),
    unknown(
        CauseKind::LocalSettings,
        "the server rejected the options or the `sslmode` in `url`, or the syntax of `query`",
    ),
    unknown(CauseKind::Full, "the server has no free connection. Clients that are connected keep working"),
];

impl ProbeParameters for PostgresProbe {
    const ABOUT: &'static str = "Checks a PostgreSQL server, its role and its replication lag.";
    const CAUSES: &'static [&'static [CauseRow]] = &[POSTGRES_CAUSES, CONNECTION, LOCAL];

    fn url(&self) -> Option<&SecretText> {
        Some(&self.url)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        secret_validators::validate_url(report, &at.key("url"), &self.url, &["postgresql", "postgres"]);
        if let Some(query) = &self.query {
            validate_not_empty(report, &at.key("query"), query);
        }
        if self.expect == Some(Role::Primary) && (self.max_lag.is_some() || self.max_lag_bytes.is_some()) {
            warn_lag_on_primary(report, &at.key(if self.max_lag.is_some() { "max_lag" } else { "max_lag_bytes" }));
        }
        validate_file(report, &at.key("ca_file"), self.ca_file.as_deref());
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(super::probe::Postgres::new(self, context)?))
    }
}

//! Parameters of the `mysql.*` actions.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::{display_url, validate_service};
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::action::touches::{database, server};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::{Secret, SecretText, secret_validators};
use crate::sdk::net::dns::parse_host_and_port;
use crate::sdk::rejoin::receipt::Receipt;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Repeat, ResourceKind, Syntax, Touch};

pub(super) const URL_SCHEMES: &[&str] = &["mysql", "mariadb"];
pub(super) const DEFAULT_PORT: u16 = 3306;

const REPLICATION_PRIVILEGES: &str = "`REPLICATION CLIENT` (MariaDB: `SLAVE MONITOR`) on both servers";

/// `mysql.fence` makes a server refuse writes, with `super_read_only` (MariaDB: `read_only`). Sessions that delay this
/// are ended. Reads and replication continue. Done when the setting is on.
///
/// MySQL stores the setting with `SET PERSIST`. MariaDB cannot: set `read_only` in its option file, and
/// `starts_read_only` here. On MariaDB, accounts with `READ_ONLY ADMIN` can still write. Readiness reports both.
/// <https://dev.mysql.com/doc/refman/8.4/en/server-system-variables.html#sysvar_super_read_only>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MysqlFence {
    /// URL of the server: `mysql://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// Whether the server's option file sets `read_only`, so that a restart keeps the fence (default: false).
    #[serde(default)]
    pub starts_read_only: bool,
    /// PEM file of the certificate authorities to trust, like `ssl-ca`.
    pub ca_file: Option<PathBuf>,
}

impl RequiredPermissions for MysqlFence {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::call(|params| Endpoint::Url(params.url.clone())),
        Requirement::manual(
            "`REPLICATION CLIENT`, `PROCESS`, `CONNECTION_ADMIN` and `SYSTEM_VARIABLES_ADMIN` (MariaDB: `SLAVE MONITOR`, \
             `PROCESS`, `CONNECTION ADMIN` and `READ_ONLY ADMIN`), and `SELECT`",
        ),
    ];
}

impl Parameters for MysqlFence {
    metadata!(effect = EffectKind::Fence, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        describe(&self.url)
    }

    fn touches(&self) -> Vec<Touch> {
        vec![server(ResourceKind::Mysql, &self.url)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_urls(report, at, &self.url, None, self.ca_file.as_deref());
    }
}

/// `mysql.promote` applies all that a replica has received, removes its replication channel, and makes it writable.
/// It also lifts a fence, and enables the events that ran on the primary. Done when the server has committed a test
/// write.
///
/// It is refused if the relay log cannot be applied, and on a server that Group Replication, InnoDB ReplicaSet or
/// Galera manages. If commits would wait for a semi-synchronous replica that is not there, that is turned off. The
/// table `failoverd.epoch` stores the epoch, so that a later call with an older one is refused.
/// <https://dev.mysql.com/doc/refman/8.4/en/replication-solutions-switch.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MysqlPromote {
    /// URL of the replica: `mysql://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// URL of its source. It shows which events to enable, and lets readiness find errant transactions on the replica.
    pub source: Option<SecretText>,
    /// Name of the promoted service, for the guard "one promotion per service and epoch" (default: `mysql`).
    pub service: Option<String>,
    /// PEM file of the certificate authorities to trust, like `ssl-ca`.
    pub ca_file: Option<PathBuf>,
}

impl RequiredPermissions for MysqlPromote {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::call(|params| Endpoint::Url(params.url.clone())),
        Requirement::manual(
            "the privileges of `mysql.fence`, `RELOAD`, `REPLICATION_SLAVE_ADMIN` (MariaDB: `REPLICATION SLAVE ADMIN`), \
             and `ALL` on `failoverd.*`; for scheduled events, `EVENT` and `SET_ANY_DEFINER` (MariaDB: `ALL`)",
        ),
    ];
}

impl Parameters for MysqlPromote {
    metadata!(measures = true);
    metadata!(effect = EffectKind::Promote, works = true, estimate = HumanDuration::secs(5));

    fn service(&self) -> Option<String> {
        Some(self.service.clone().unwrap_or_else(|| "mysql".into()))
    }

    fn target(&self) -> String {
        describe(&self.url)
    }

    fn touches(&self) -> Vec<Touch> {
        vec![server(ResourceKind::Mysql, &self.url)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_urls(report, at, &self.url, self.source.as_ref(), self.ca_file.as_deref());
        validate_service(report, at, self.service.as_deref());
    }
}

/// `mysql.catch_up` waits for a replica. Done when it has applied, within half a second, all GTIDs that its source just
/// had. After `mysql.fence`, it then has every write. It fails if the replica has errant transactions.
/// <https://dev.mysql.com/doc/refman/8.4/en/replication-gtids-concepts.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MysqlCatchUp {
    /// URL of the replica: `mysql://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// URL of the source.
    pub source: SecretText,
    /// PEM file of the certificate authorities to trust, like `ssl-ca`.
    pub ca_file: Option<PathBuf>,
}

impl RequiredPermissions for MysqlCatchUp {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::call(|params| Endpoint::Url(params.url.clone())),
        Requirement::call(|params| Endpoint::Url(params.source.clone())),
        Requirement::manual(REPLICATION_PRIVILEGES),
    ];
}

impl Parameters for MysqlCatchUp {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        format!("{} to catch up with {}", describe(&self.url), display_url(&self.source))
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_urls(report, at, &self.url, Some(&self.source), self.ca_file.as_deref());
    }
}

/// The connection from a replica to its source. It uses TLS if the connection of failoverd to the source does.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MysqlReplication {
    /// `host:port` at which replicas reach the source (default: those of its URL).
    pub address: Option<String>,
    /// Account with `REPLICATION SLAVE` (default: that of the source's URL). The replica stores its password.
    pub user: Option<String>,
    /// Password of `user`, as a secret reference: `{ file = "…" }`.
    pub password: Option<Secret>,
    /// PEM file of the certificate authorities, on the replica's machine (default: the path that failoverd uses).
    pub ca_file: Option<PathBuf>,
    /// Whether to turn on semi-synchronous replication once the replica has caught up (default: false).
    #[serde(default)]
    pub semi_synchronous: bool,
}

impl MysqlReplication {
    fn check(&self, at: &Path, report: &mut Report<'_>) {
        let at = at.key("replication");
        let is_invalid = self.address.as_ref().is_some_and(|text| parse_host_and_port(text, DEFAULT_PORT).is_none());
        Fields::new(report, &at)
            .error_if(is_invalid, "bad_address", "address", "this is not an address", "write `host` or `host:port`")
            .error_if(
                self.user.is_some() != self.password.is_some(),
                "missing_key",
                if self.user.is_some() { "user" } else { "password" },
                "`user` and `password` belong together",
                "set both, or neither",
            );
        if let Some(password) = &self.password {
            secret_validators::validate_reference(report, &at.key("password"), password);
        }
    }
}

/// `mysql.follow` fences a server and makes it a replica of `source`, by GTID. Done when it has caught up. It is
/// refused if the server has errant transactions, which the source lacks; `mysql.rejoin` handles those.
/// <https://dev.mysql.com/doc/refman/8.4/en/replication-gtids-auto-positioning.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MysqlFollow {
    /// URL of the server that becomes a replica: `mysql://…`. If it contains a password, use a secret reference:
    /// `{ file = "…" }`.
    pub url: SecretText,
    /// URL of the primary.
    pub source: SecretText,
    /// The connection from the replica to the primary.
    #[serde(default)]
    pub replication: MysqlReplication,
    /// PEM file of the certificate authorities to trust, like `ssl-ca`.
    pub ca_file: Option<PathBuf>,
}

impl RequiredPermissions for MysqlFollow {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::call(|params| Endpoint::Url(params.url.clone())),
        Requirement::call(|params| Endpoint::Url(params.source.clone())),
        Requirement::manual("the privileges of `mysql.promote`, and `REPLICATION SLAVE` on the source"),
    ];
}

impl Parameters for MysqlFollow {
    metadata!(effect = EffectKind::Call, works = true, estimate = HumanDuration::secs(10));

    fn target(&self) -> String {
        format!("{} as a replica of {}", describe(&self.url), display_url(&self.source))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![server(ResourceKind::Mysql, &self.url)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_urls(report, at, &self.url, Some(&self.source), self.ca_file.as_deref());
        self.replication.check(at, report);
    }
}

/// `mysql.rejoin` is `mysql.follow` for a former primary. The server is rebuilt from the source if it has transactions
/// that the source lacks, cannot replicate from where it is, or has restarted without a durable binary log. All its data
/// is saved first. If that fails, the action is refused, unless `discard = true`.
///
/// MySQL is saved on its own machine and rebuilt with the clone plugin, which is installed when it is first needed.
/// The server then restarts. MariaDB is saved on the daemon's machine and rebuilt with `mariadb-dump` and `mariadb`,
/// which must be installed there. Only InnoDB tables can be copied.
/// <https://dev.mysql.com/doc/refman/8.4/en/clone-plugin.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MysqlRejoin {
    /// URL of the server that becomes a replica: `mysql://…`. If it contains a password, use a secret reference:
    /// `{ file = "…" }`.
    pub url: SecretText,
    /// URL of the primary.
    pub source: SecretText,
    /// The connection from the replica to the primary.
    #[serde(default)]
    pub replication: MysqlReplication,
    /// Directory for stranded writes. For MySQL it is on the server's machine (default: `secure_file_priv`, or else the
    /// parent of the data directory). For MariaDB it is on the daemon's machine (default: the path of the daemon's
    /// state with `.stranded` added). failoverd never deletes what it has saved.
    pub save_to: Option<PathBuf>,
    /// Whether to continue if stranded writes cannot be saved, or if the two servers have no transaction in common
    /// (default: false).
    #[serde(default)]
    pub discard: bool,
    /// PEM file of the certificate authorities to trust, like `ssl-ca`.
    pub ca_file: Option<PathBuf>,
}

impl MysqlRejoin {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = Receipt::OUTPUTS;
}

impl RequiredPermissions for MysqlRejoin {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::call(|params| Endpoint::Url(params.url.clone())),
        Requirement::call(|params| Endpoint::Url(params.source.clone())),
        Requirement::manual(
            "the privileges of `mysql.follow`, and on both servers `CLONE_ADMIN`, `BACKUP_ADMIN` and `INSERT` on \
             `mysql.plugin` (MariaDB: `ALL`)",
        ),
    ];
}

impl Parameters for MysqlRejoin {
    metadata!(effect = EffectKind::Call, works = true, estimate = HumanDuration::secs(60), outputs = Self::OUTPUTS);

    fn target(&self) -> String {
        format!("{} as a replica of {}", describe(&self.url), display_url(&self.source))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![server(ResourceKind::Mysql, &self.url)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_urls(report, at, &self.url, Some(&self.source), self.ca_file.as_deref());
        self.replication.check(at, report);
        if self.save_to.as_ref().is_some_and(|path| path.is_relative()) {
            report.error("not_absolute", &at.key("save_to"), "this is not an absolute path", "start it with `/`");
        }
    }
}

/// `mysql.verify_write` waits until a server takes writes. Done when `read_only` is off, and the server has committed
/// `DROP TABLE IF EXISTS failoverd.write_test`. That changes no data, but passes through the binary log and waits for
/// semi-synchronous replicas like any write.
/// <https://dev.mysql.com/doc/refman/8.4/en/replication-features-drop-if-exists.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MysqlVerifyWrite {
    /// URL of the server: `mysql://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// PEM file of the certificate authorities to trust, like `ssl-ca`.
    pub ca_file: Option<PathBuf>,
}

impl RequiredPermissions for MysqlVerifyWrite {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::call(|params| Endpoint::Url(params.url.clone())),
        Requirement::manual("`REPLICATION CLIENT` (MariaDB: `SLAVE MONITOR`), and `DROP` on `failoverd.*`"),
    ];
}

impl Parameters for MysqlVerifyWrite {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        describe(&self.url)
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_urls(report, at, &self.url, None, self.ca_file.as_deref());
    }
}

/// `mysql.query` runs one statement, with the SQL modes `ANSI_QUOTES` and `NO_BACKSLASH_ESCAPES`.
///
/// Without `done_when` it checks a condition, with SELECT, WITH or SHOW in a read-only transaction. Done when the result
/// matches `expect`. Until then the query is repeated. The result is written to the journal, so do not query secrets.
///
/// With `done_when` it makes a change, unless that query is true already. Done when it is true.
///
/// `KILL SELECT ID FROM …` ends each session that the query selects. Done when that was sent.
/// <https://dev.mysql.com/doc/refman/8.4/en/sql-prepared-statements.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MysqlQuery {
    /// URL of the server: `mysql://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// SQL statement. Quote names as `"name"`.
    pub statement: String,
    /// Values for the `?` in `statement` (default: none).
    #[serde(default)]
    pub parameters: Vec<serde_json::Value>,
    /// Expected value of the first column of the first row, as text (default: any row).
    pub expect: Option<String>,
    /// Query whose first column is 1 if the change was made.
    pub done_when: Option<String>,
    /// PEM file of the certificate authorities to trust, like `ssl-ca`.
    pub ca_file: Option<PathBuf>,
}

impl MysqlQuery {
    /// Returns the query that selects the sessions to end, if the statement is a `KILL`.
    pub(super) fn sessions_to_end(&self) -> Option<&str> {
        self.statement.strip_prefix("KILL ").filter(|_| self.done_when.is_none())
    }

    fn makes_change(&self) -> bool {
        self.done_when.is_some() || self.sessions_to_end().is_some()
    }

    /// Validates the statements, and returns the message and the fix of an error.
    pub(super) fn validate(&self) -> Result<(), (String, &'static str)> {
        let reject = |message: &str, fix| Err((message.to_owned(), fix));
        let query = self.done_when.as_deref().or(self.sessions_to_end()).unwrap_or(&self.statement);
        let mut words = query.split(|c: char| !c.is_ascii_alphabetic()).filter(|word| !word.is_empty());
        if !words.next().is_some_and(|word| ["SELECT", "WITH", "SHOW"].contains(&word.to_ascii_uppercase().as_str())) {
            return reject("a query must start with SELECT, WITH or SHOW", "for a change, add a query as `done_when`");
        }
        // Values are escaped as in standard SQL, which has neither.
        let has_foreign_syntax =
            |text: &str| text.match_indices(['`', '#']).any(|(at, _)| !Syntax::is_in_sql_literal(&text[..at]));
        if has_foreign_syntax(&self.statement) || has_foreign_syntax(query) {
            return reject(
                "a statement cannot contain a backtick or `#`, except between single quotes",
                "quote names as \"name\", and pass such values in `parameters`",
            );
        }
        if self.sessions_to_end().is_some() && (self.expect.is_some() || !self.parameters.is_empty()) {
            return reject("`KILL` has neither `expect` nor `parameters`", "remove them");
        }
        if self.done_when.is_some() && self.expect.is_some() {
            return reject("`expect` and `done_when` exclude each other", "remove `expect`");
        }
        Ok(())
    }
}

impl RequiredPermissions for MysqlQuery {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::call(|params| Endpoint::Url(params.url.clone())),
        Requirement::manual("the privileges that the statement needs"),
    ];
}

impl Parameters for MysqlQuery {
    metadata!(estimate = HumanDuration::secs(1));

    fn effect(&self) -> EffectKind {
        if self.makes_change() { EffectKind::Call } else { EffectKind::Verify }
    }

    fn repeat(&self) -> Repeat {
        if self.sessions_to_end().is_some() { Repeat::AtLeastOnce } else { Repeat::ByObservation }
    }

    fn target(&self) -> String {
        describe(&self.url)
    }

    fn touches(&self) -> Vec<Touch> {
        if self.makes_change() { vec![database(ResourceKind::Mysql, &self.url)] } else { Vec::new() }
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        match pointer {
            "/url" => Some(Syntax::Url),
            "/statement" | "/done_when" => Some(Syntax::Sql),
            _ => None,
        }
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_urls(report, at, &self.url, None, self.ca_file.as_deref());
        if let Err((message, fix)) = self.validate() {
            report.error("bad_statement", &at.key("statement"), message, fix);
        }
    }
}

fn describe(url: &SecretText) -> String {
    format!("MySQL at {}", display_url(url))
}

fn check_urls(
    report: &mut Report<'_>,
    at: &Path,
    url: &SecretText,
    source: Option<&SecretText>,
    ca_file: Option<&std::path::Path>,
) {
    let mut fields = Fields::new(report, at);
    fields.url("url", url, URL_SCHEMES).file("ca_file", ca_file);
    if let Some(source) = source {
        let (message, fix) = ("a server cannot replicate from itself", "name the other one");
        fields.url("source", source, URL_SCHEMES).error_if(url == source, "same", "source", message, fix);
    }
}

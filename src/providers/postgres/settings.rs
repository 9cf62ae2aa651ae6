//! Parameters of `postgres.promote`, `postgres.sql`, `postgres.verify_write` and `postgres.fence`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::agent::client::AgentAddress;
use crate::postgres::client::early_session;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::{display_url, validate_service};
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::action::touches::{database, server};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::secret_validators;
use crate::sdk::config::validators::{validate_file, validate_nonzero};
use crate::sdk::config::values::secret::SecretText;
use crate::sdk::traits::EarlyLogin;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Repeat, ResourceKind, Syntax, Touch};

/// The schemes of a PostgreSQL URL.
pub(super) const URL_SCHEMES: &[&str] = &["postgresql", "postgres"];

/// `postgres.promote` promotes a standby. Done when the server is not in recovery and has committed a write.
///
/// With `system_identifier`, a server of another cluster is refused. So is a server that Patroni, CloudNativePG, repmgr
/// or pg_auto_failover manages, and the message names the way to promote it.
///
/// If the role is a superuser, the server also stores the epoch (`ALTER SYSTEM SET failoverd.epoch_7` for epoch 7, in
/// place of older ones), and refuses a promotion with an older epoch. Other roles cannot store it. They promote the
/// server anyway, and the evidence of the step says so.
/// <https://www.postgresql.org/docs/current/functions-admin.html#FUNCTIONS-RECOVERY-CONTROL>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresPromote {
    /// URL of the standby: `postgresql://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// System identifier that the standby must have (`SELECT system_identifier FROM pg_control_system()`). A server of
    /// another cluster is refused.
    pub system_identifier: Option<String>,
    /// New value of `synchronous_standby_names`, set before the promotion. With `""`, commits wait for no standby. By
    /// default the setting is not changed: if it was copied from the old primary, it may name standbys that this server
    /// never has, and every commit would hang. Needs a superuser.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub synchronous_standby_names: Option<String>,
    /// Whether to lift the fence that `postgres.fence` may have set while this server was a primary (default: false).
    /// Commits then keep waiting for standbys that still stream from it. Needs a superuser.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lift_fence: bool,
    /// Name of the promoted service, for the guard "one promotion per service and epoch" (default: `postgres`).
    pub service: Option<String>,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<std::path::PathBuf>,
}

impl RequiredPermissions for PostgresPromote {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual(
            "`EXECUTE` on `pg_promote(boolean, integer)`, and on `pg_control_system()` with `system_identifier`",
        ),
        Requirement::call(|params| Endpoint::Postgres(params.url.clone())),
    ];
}

impl Parameters for PostgresPromote {
    metadata!(effect = EffectKind::Promote, estimate = HumanDuration::secs(5));

    fn service(&self) -> Option<String> {
        Some(self.service.clone().unwrap_or_else(|| "postgres".into()))
    }

    fn early_login(&self) -> Option<EarlyLogin> {
        early_session::early_login(&self.url, self.ca_file.as_deref())
    }

    fn target(&self) -> String {
        format!("PostgreSQL at {}", display_url(&self.url))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![server(ResourceKind::Postgres, &self.url)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        secret_validators::validate_url(report, &at.key("url"), &self.url, URL_SCHEMES);
        validate_service(report, at, self.service.as_deref());
        validate_file(report, &at.key("ca_file"), self.ca_file.as_deref());
    }
}

/// `postgres.sql` runs one statement, or several in one transaction.
///
/// With `read_only = true` (the default) it checks a condition. Done when the answer matches `expect`, `at_least`,
/// `at_most` and `rows`. Until then the query is repeated, for as long as the step has time. Allowed are SELECT, WITH,
/// VALUES, TABLE, SHOW and EXPLAIN, in a READ ONLY transaction. Functions that have side effects even there
/// (`pg_promote()`, `nextval()`, `pg_terminate_backend()`) are refused.
///
/// With `read_only = false` it makes a change. Done when the transaction is committed. If the answer does not match,
/// the transaction is rolled back and the step fails. Statements that cannot run in a transaction (VACUUM, CREATE
/// DATABASE) are refused. If the outcome is unknown, for example after a crash, the change is repeated only if
/// `done_when` shows that it was not made, or if `idempotent = true`. Otherwise the run stops and pages.
///
/// The answer is written to the journal, so do not query secrets.
/// <https://www.postgresql.org/docs/current/sql-commands.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresSql {
    /// URL of the server: `postgresql://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// SQL statement, or a list of statements that run in one transaction.
    pub statement: Statements,
    /// Values for `$1`, `$2` and so on in the statements: `[{ param = "who" }, 5]` (default: none). The server takes
    /// each as the type that its place needs. Only for SELECT, INSERT, UPDATE, DELETE, MERGE and VALUES.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parameters: Vec<serde_json::Value>,
    /// Whether the statements only read (default: true).
    #[serde(default = "yes")]
    pub read_only: bool,
    /// Expected value of the first column of the first row, as text: `"0"`, `"t"`.
    pub expect: Option<String>,
    /// Minimum value of the first column of the first row, as a number.
    pub at_least: Option<f64>,
    /// Maximum value of the first column of the first row, as a number.
    pub at_most: Option<f64>,
    /// Number of rows that the last statement must return. If it returns none, the number of rows that it must change.
    pub rows: Option<u64>,
    /// Query whose first column is true if the change was made. For `read_only = false`.
    pub done_when: Option<String>,
    /// Whether the change can safely be made twice (default: false). For `read_only = false`.
    #[serde(default)]
    pub idempotent: bool,
    /// Time after which the server cancels a statement (default: 30s).
    #[serde(default = "half_a_minute")]
    pub statement_timeout: HumanDuration,
    /// Maximum time that a statement waits for a lock (default: 5s).
    #[serde(default = "five_seconds")]
    pub lock_timeout: HumanDuration,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<std::path::PathBuf>,
}

/// One statement, or several.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Statements {
    /// One.
    One(String),
    /// Several, in one transaction.
    Several(Vec<String>),
}

impl Statements {
    /// Returns the statements as a slice.
    pub fn all(&self) -> &[String] {
        match self {
            Self::One(statement) => std::slice::from_ref(statement),
            Self::Several(statements) => statements,
        }
    }
}

/// Returns the first keyword of a statement in upper case, skipping leading comments.
fn first_keyword(statement: &str) -> String {
    let mut rest = statement.trim_start_matches(|c: char| c.is_whitespace() || c == '(' || c == ';');
    loop {
        let after = if let Some(comment) = rest.strip_prefix("--") {
            comment.split_once('\n').map_or("", |(_, after)| after)
        } else if let Some(comment) = rest.strip_prefix("/*") {
            comment.split_once("*/").map_or("", |(_, after)| after)
        } else {
            return rest.chars().take_while(char::is_ascii_alphabetic).collect::<String>().to_uppercase();
        };
        rest = after.trim_start_matches(|c: char| c.is_whitespace() || c == '(' || c == ';');
    }
}

/// Functions that a READ ONLY transaction allows although they change the server or other sessions.
const SIDE_EFFECT_FUNCTIONS: [&str; 24] = [
    "pg_promote",
    "pg_terminate_backend",
    "pg_cancel_backend",
    "pg_reload_conf",
    "pg_rotate_logfile",
    "pg_switch_wal",
    "pg_wal_replay_pause",
    "pg_wal_replay_resume",
    "pg_create_restore_point",
    "pg_create_physical_replication_slot",
    "pg_create_logical_replication_slot",
    "pg_drop_replication_slot",
    "pg_replication_slot_advance",
    "pg_logical_emit_message",
    "pg_logical_slot_get_changes",
    "pg_backup_start",
    "pg_backup_stop",
    "pg_start_backup",
    "pg_stop_backup",
    "pg_advisory_lock",
    "nextval",
    "setval",
    "dblink",
    "lo_export",
];

impl PostgresSql {
    /// Validates the statements. Also called when the action is built, since nothing else prevents a read-only step
    /// from making changes.
    pub fn validate(&self) -> Result<(), (String, &'static str)> {
        let statements = self.statement.all();
        if statements.is_empty() {
            return Err(("there is no statement".into(), "write one"));
        }
        for statement in statements {
            let keyword = first_keyword(statement);
            match keyword.as_str() {
                "" => return Err(("a statement is empty".into(), "write it, or take it out")),
                "BEGIN" | "START" | "COMMIT" | "END" | "ROLLBACK" | "ABORT" | "SAVEPOINT" | "RELEASE" => {
                    return Err((
                        format!("{keyword} controls the transaction, but failoverd runs all statements in one"),
                        "remove it",
                    ));
                }
                "SELECT" | "WITH" | "VALUES" | "TABLE" | "SHOW" | "EXPLAIN" => {}
                _ if self.read_only => {
                    return Err((
                        format!("{keyword} is not read-only"),
                        "set `read_only = false`, and `done_when` or `idempotent` if it may be repeated",
                    ));
                }
                _ => {}
            }
            let text = statement.to_lowercase();
            let side_effect = SIDE_EFFECT_FUNCTIONS.iter().find(|name| text.contains(**name));
            if let Some(name) = side_effect
                && self.read_only
            {
                return Err((
                    format!("`{name}` changes the server, also in a transaction that is READ ONLY"),
                    "set `read_only = false`, and `done_when` or `idempotent` if it may be repeated",
                ));
            }
        }
        if self.parameters.iter().any(|value| value.is_array() || value.is_object() || value.is_null()) {
            return Err(("a value of `parameters` is not a string, number or boolean".into(), "write it as a text"));
        }
        if self.read_only && (self.done_when.is_some() || self.idempotent) {
            return Err((
                "`done_when` and `idempotent` are for changes, and this step is read-only".into(),
                "leave them out, or set `read_only = false`",
            ));
        }
        if self.done_when.as_deref().is_some_and(|query| !matches!(first_keyword(query).as_str(), "SELECT" | "WITH")) {
            return Err(("`done_when` is not a query".into(), "write it as `SELECT …`"));
        }
        Ok(())
    }

    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[Output {
        name: "value",
        meaning: "the first column of the first row with `read_only = true`, at most 1,000 characters; empty if there is no row",
        sample: "1",
    }];
}

impl RequiredPermissions for PostgresSql {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual("what the statements need"),
        Requirement::call(|params| Endpoint::Postgres(params.url.clone())),
    ];
}

impl Parameters for PostgresSql {
    metadata!(estimate = HumanDuration::secs(1));

    fn effect(&self) -> EffectKind {
        if self.read_only { EffectKind::Verify } else { EffectKind::Call }
    }

    fn repeat(&self) -> Repeat {
        match self {
            Self { read_only: true, .. } | Self { done_when: Some(_), .. } => Repeat::ByObservation,
            Self { idempotent: true, .. } => Repeat::AtLeastOnce,
            _ => Repeat::Never,
        }
    }

    fn target(&self) -> String {
        let verb = if self.read_only { "asked of" } else { "run at" };
        let mut keywords = self.statement.all().iter().map(|statement| first_keyword(statement));
        let first = keywords.next().unwrap_or_default();
        let others = keywords.count();
        let others = if others == 0 { String::new() } else { format!(" and {others} more") };
        format!("{first}{others}, {verb} PostgreSQL at {}", display_url(&self.url))
    }

    fn touches(&self) -> Vec<Touch> {
        if self.read_only { Vec::new() } else { vec![database(ResourceKind::Postgres, &self.url)] }
    }

    fn outputs(&self) -> &'static [Output] {
        // The result of a mutating statement is lost after a crash.
        if self.read_only { Self::OUTPUTS } else { &[] }
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        match pointer {
            "/url" => Some(Syntax::Url),
            "/done_when" => Some(Syntax::Sql),
            _ => pointer.starts_with("/statement").then_some(Syntax::Sql),
        }
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_connection(report, at, &self.url, self.ca_file.as_deref());
        validate_nonzero(report, &at.key("statement_timeout"), Some(self.statement_timeout));
        validate_nonzero(report, &at.key("lock_timeout"), Some(self.lock_timeout));
        if let Err((message, fix)) = self.validate() {
            report.error("bad_statement", &at.key("statement"), message, fix);
        }
    }
}

/// `postgres.verify_write` waits until the server accepts writes. Done when the server is not in recovery, and a write
/// was committed and read back as committed.
///
/// The write is a logical message in the WAL and leaves nothing in any schema. With `table`, a row is also inserted
/// there, read back, and rolled back.
/// <https://www.postgresql.org/docs/current/functions-admin.html#FUNCTIONS-REPLICATION>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresVerifyWrite {
    /// URL of the server: `postgresql://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// Table that must accept a row: `table` or `schema.table`. Case-sensitive.
    pub table: Option<String>,
    /// Values of the row by column, written as in a quoted SQL literal (`timestamp = "now"`). Other columns get their
    /// defaults.
    #[serde(default)]
    pub row: BTreeMap<String, String>,
    /// System identifier that the server must have.
    pub system_identifier: Option<String>,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<std::path::PathBuf>,
}

impl RequiredPermissions for PostgresVerifyWrite {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual("`EXECUTE` on `pg_logical_emit_message`, and `INSERT` and `SELECT` on the table"),
        Requirement::call(|params| Endpoint::Postgres(params.url.clone())),
    ];
}

impl Parameters for PostgresVerifyWrite {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(1));

    fn target(&self) -> String {
        format!("writes at PostgreSQL at {}", display_url(&self.url))
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_connection(report, at, &self.url, self.ca_file.as_deref());
        if let Some(table) = &self.table {
            check_table_name(report, &at.key("table"), table);
        } else if !self.row.is_empty() {
            report.error("empty", &at.key("row"), "there is a row and no table for it", "write `table`, too");
        }
    }
}

/// `postgres.fence` makes the old primary refuse writes, before a standby is promoted in its place. It sets
/// `default_transaction_read_only = on` for the whole server and ends all older client sessions. Replication continues,
/// so that the standby still receives what was committed. Done when a write in a new session was refused for this
/// reason and no older session is left. The refusal is the evidence.
///
/// A server that cannot be reached is not fenced: it may come back and accept writes. Fence it in another way, by its
/// network or its power. A server in recovery is refused: it is a standby, and would refuse writes after its promotion.
/// If a role or database turns `default_transaction_read_only` off, the fence would not apply to it. The action is
/// then refused, and the message names the role or database.
///
/// A server that Patroni, CloudNativePG, repmgr or pg_auto_failover manages is refused, because its manager can promote
/// another one. So is a server with `allow_alter_system = off`.
///
/// The fence makes every new transaction read-only, unless its session asks for writes. Any user can do that
/// (`SET transaction_read_only = off`), and so can a driver (`setReadOnly(false)`). Superusers can lift the fence. To
/// stop them too, block the network. Writes without a client session also continue: prepared transactions (the evidence
/// counts them), logical subscriptions and background workers (`pg_cron`).
///
/// With `allow_standby` or `agent`, as in a declared service, a superuser also sets `synchronous_standby_names` to a
/// standby that does not exist. A session that asks for writes then gets no acknowledgement, unless it turns
/// `synchronous_commit` off or cancels its commit. Lift that fence with an undo, or with `lift_fence` of
/// `postgres.promote`.
///
/// The databases still accept connections. `ALLOW_CONNECTIONS` and `CONNECT` are stored in the catalog, so the standby
/// would receive them and accept no connections after its promotion.
///
/// The setting survives a restart of the server. An undo resets it. A superuser also stores the epoch
/// (`failoverd.epoch_7` for epoch 7). This keeps a daemon with an older epoch from reloading the settings and ending
/// sessions.
/// <https://www.postgresql.org/docs/current/runtime-config-client.html#GUC-DEFAULT-TRANSACTION-READ-ONLY>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresFence {
    /// URL of the old primary: `postgresql://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// System identifier that the server must have. A server of another cluster is refused.
    pub system_identifier: Option<String>,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<std::path::PathBuf>,
    /// Whether a server in recovery counts as fenced (default: false). It is left unchanged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_standby: bool,
    /// Agent on the server's machine. It then restarts the server in recovery, where nobody can write. Without
    /// `allow_standby`, the step waits for that. The agent also fences a server that is stopped or hangs. If it does
    /// not answer, the server is fenced by SQL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<AgentAddress>,
}

impl RequiredPermissions for PostgresFence {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual(
            "a superuser; or, from PostgreSQL 15, `GRANT ALTER SYSTEM ON PARAMETER default_transaction_read_only`, `EXECUTE` on `pg_reload_conf()`, `pg_signal_backend` and `pg_read_all_stats`",
        ),
        Requirement::call(|params| Endpoint::Postgres(params.url.clone())),
    ];
}

impl Parameters for PostgresFence {
    metadata!(effect = EffectKind::Fence, estimate = HumanDuration::secs(3));

    fn target(&self) -> String {
        format!("PostgreSQL at {}", display_url(&self.url))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![server(ResourceKind::Postgres, &self.url)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_connection(report, at, &self.url, self.ca_file.as_deref());
        if let Some(agent) = &self.agent {
            agent.check(&at.key("agent"), report);
        }
    }
}

/// Validates the keys `url` and `ca_file`.
pub(super) fn check_connection(
    report: &mut Report<'_>,
    at: &Path,
    url: &SecretText,
    ca_file: Option<&std::path::Path>,
) {
    Fields::new(report, at).url("url", url, URL_SCHEMES).file("ca_file", ca_file);
}

/// Validates a name of the form `table` or `schema.table`.
pub(crate) fn check_table_name(report: &mut Report<'_>, at: &Path, name: &str) {
    if !is_table_name(name) {
        report.error(
            "bad_table",
            at,
            format!("`{name}` is not the name of a table"),
            "write `table` or `schema.table`, with capitals as they are and without quotes",
        );
    }
}

/// True if the name is one identifier, or two separated by a dot.
pub(super) fn is_table_name(name: &str) -> bool {
    let parts: Vec<&str> = name.split('.').collect();
    let is_valid = |part: &&str| {
        !part.is_empty() && part.len() <= 63 && !part.contains(|c: char| c.is_control() || c == '"' || c == '\'')
    };
    parts.len() <= 2 && parts.iter().all(is_valid)
}

fn yes() -> bool {
    true
}

fn half_a_minute() -> HumanDuration {
    HumanDuration::secs(30)
}

fn five_seconds() -> HumanDuration {
    HumanDuration::secs(5)
}

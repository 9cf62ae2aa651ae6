//! Parameters of `postgres.follow`, `postgres.restore` and `postgres.compare_counts`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::settings::{URL_SCHEMES, check_connection, check_table_name, is_table_name};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::display_url;
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::action::touches::{database, file, server};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_at_least_one, validate_not_empty};
use crate::sdk::config::values::secret::SecretText;
use crate::sdk::retention::{FILE, TAKEN};
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, ResourceKind, Touch, parse_time};

/// `postgres.follow` brings the old primary back as a standby of the new one, after the failover. Done when it streams
/// from the new primary.
///
/// failoverd must run on the machine of the old primary, as root or as the owner of the data directory. It starts the
/// PostgreSQL programs as that owner. The old server must be stopped: the action is refused while a process of
/// `postmaster.pid` is alive.
///
/// First, `pg_rewind` removes the changes that the new primary does not have. It also writes `standby.signal` and
/// `primary_conninfo`, with the password of `source` in `postgresql.auto.conf`, as `pg_basebackup -R` does. Then the
/// server is started, and the replication slot that the new primary read from as a standby is dropped. The rewind needs
/// a checkpoint on the new primary: a role with `pg_checkpoint` requests one, and any other waits for the next.
///
/// Transactions that the new primary never received are lost. If a rewind is impossible (neither `wal_log_hints` nor
/// checksums are on, or WAL is missing), the action is refused, unless `on_diverged = "base_backup"`. It then makes a
/// new copy next to the data directory, and keeps the old directory as `….failoverd-old`. This needs space for both,
/// and a data directory that can be renamed: not a mount point, and without other tablespaces.
///
/// A server on a twin timeline (promoted separately, to the same timeline number) cannot be rewound by `pg_rewind`, and
/// neither can a standby that has log of its own. These are always replaced by a new copy, whatever `on_diverged` says.
/// Such a standby is stopped first. The old directory is kept.
///
/// If no standby of `synchronous_standby_names` follows the server, the setting is cleared: every commit would hang
/// after its next promotion. Set it again when the server is a primary with that standby.
///
/// Without `start`, `pg_ctl` starts the server as a child process of failoverd. Under systemd, the server then stops
/// together with the unit of failoverd. If systemd manages PostgreSQL, set
/// `start = ["systemctl", "start", "postgresql@15-main"]`.
/// <https://www.postgresql.org/docs/current/app-pgrewind.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresFollow {
    /// URL of the old primary, used once it runs again: `postgresql://…`. If it contains a password, use a secret
    /// reference: `{ file = "…" }`.
    pub url: SecretText,
    /// URL of the new primary: `postgresql://…`. Only this form of URL is accepted. The standby will connect to its
    /// host. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub source: SecretText,
    /// Data directory of the old primary.
    pub data_directory: PathBuf,
    /// Directory of `pg_rewind` and `pg_ctl`: `/usr/lib/postgresql/15/bin`.
    pub bin_directory: PathBuf,
    /// Directory of `postgresql.conf`, if it is not the data directory. On Debian: `/etc/postgresql/15/main`.
    pub config_directory: Option<PathBuf>,
    /// Physical replication slot on the new primary. It must exist.
    pub slot: Option<String>,
    /// What to do if `pg_rewind` fails: `refuse` (default) or `base_backup`.
    #[serde(default)]
    pub on_diverged: OnDiverged,
    /// Program that starts the server, and its arguments. Runs without a shell (default: `pg_ctl start`).
    #[serde(default)]
    pub start: Vec<String>,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<PathBuf>,
}

/// What happens where the old primary cannot be rewound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnDiverged {
    /// Nothing: a person decides.
    #[default]
    Refuse,
    /// A new copy of the new primary takes its place.
    BaseBackup,
}

impl RequiredPermissions for PostgresFollow {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual(
            "PostgreSQL 13 or later, and of `source` a user with REPLICATION and the right to rewind (superuser, or the functions that the page names)",
        ),
        Requirement::call(|params| Endpoint::Postgres(params.url.clone())),
    ];
}

impl Parameters for PostgresFollow {
    metadata!(works = true, effect = EffectKind::Call, estimate = HumanDuration::secs(60));

    fn target(&self) -> String {
        format!("{} as a standby of PostgreSQL at {}", self.data_directory.display(), display_url(&self.source))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![server(ResourceKind::Postgres, &self.url), file(&self.data_directory)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        Fields::new(report, at)
            .url("url", &self.url, URL_SCHEMES)
            .url("source", &self.source, URL_SCHEMES)
            .file("ca_file", self.ca_file.as_deref());
        let dirs = [("data_directory", Some(&self.data_directory)), ("bin_directory", Some(&self.bin_directory))];
        for (key, dir) in dirs.into_iter().chain([("config_directory", self.config_directory.as_ref())]) {
            check_absolute(report, &at.key(key), dir);
        }
        let slot = self.slot.as_deref().unwrap_or("x");
        if slot.is_empty() || !slot.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_') {
            let message = format!("`{slot}` is not the name of a slot");
            report.error("bad_slot", &at.key("slot"), message, "write lower-case letters, digits and `_`");
        }
        if let Some(program) = self.start.first() {
            validate_not_empty(report, &at.key("start").index(0), program);
        }
    }
}

/// `postgres.restore` restores a dump that `pg_dump` made. Done when the restore has ended without an error. A dump that
/// was packed with gzip is first unpacked next to itself, which needs the space.
///
/// The dump is first read to its end. One that is cut off, or has the data of no table, is refused.
///
/// The database must exist. It must have no user tables, unless `clean = true`. The dump is restored into a new database
/// on the same server, which takes the other's name when it is complete. One that had tables is kept as
/// `NAME_before_TIME`. Where such a swap is not possible, the dump is restored in place, and live data is first dumped
/// beside `daemon.state`. The roles of a dump of `postgres.dump` are created where they are missing.
///
/// With `tables`, these are restored into a temporary database and copied as by `postgres.restore_rows`: with `clean`,
/// in its mode `replace`.
///
/// Prefer dumps in the custom format (`pg_dump --format=custom`), which `pg_restore` restores. A plain dump (`.sql`,
/// `.sql.gz`) is restored with `psql`, always whole, in one transaction and into an empty database: `clean`, `tables` and
/// `no_owner` are refused, and `jobs` has no effect. `psql` runs whatever the file says, so restore only plain dumps that
/// you trust. A plain dump with large objects ends its transaction in the middle. If such a restore fails in place,
/// empty the database before the next attempt.
///
/// The comment of the database (`COMMENT ON DATABASE`) gets a line for each step of a run, which says whether the
/// restore has begun or ended. Other text in the comment stays. After a crash, this line decides. If the restore ended,
/// the step is done. If it has begun and a session of it is still open, the step waits. If there is no such session, the
/// restore is repeated, and what the first attempt left is dropped. Dumps do not contain this comment, except those made
/// with `--create`.
/// <https://www.postgresql.org/docs/current/app-pgrestore.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresRestore {
    /// URL of the database to restore into: `postgresql://…/database`. Only this form of URL is accepted. If it
    /// contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// Path of the dump on this machine, often a file that an earlier step downloaded.
    pub dump: PathBuf,
    /// Tables to restore: `table` or `schema.table` (default: all of the dump).
    #[serde(default)]
    pub tables: Vec<String>,
    /// Whether to replace what the database holds (default: false). Needs an `approval` step before it.
    #[serde(default)]
    pub clean: bool,
    /// Whether to delete what `clean` replaces, instead of keeping it. Without `clean`, whether undoing the step deletes
    /// what it has restored. Default: false, and true in a drill.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discard: bool,
    /// Number of connections that restore in parallel. If it fails in place in an empty database, a part stays there.
    pub jobs: Option<u32>,
    /// Whether to leave out owners and grants, so that everything belongs to the user of `url` (default: false).
    #[serde(default)]
    pub no_owner: bool,
    /// Directory of `pg_restore` and `psql` (default: `/usr/bin`).
    #[serde(default = "usr_bin")]
    pub bin_directory: PathBuf,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<PathBuf>,
}

impl PostgresRestore {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[
        Output { name: "tables", meaning: "the number of tables in the database after the restore", sample: "12" },
        SUMMARY,
        TAKEN,
        FILE,
    ];
}

pub(crate) const SUMMARY: Output = Output {
    name: "summary",
    meaning: "what was restored from where, and where the replaced data is kept",
    sample: "restored shop.dump, a dump of shop from 2026-11-01 03:30:00",
};

impl RequiredPermissions for PostgresRestore {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual(
            "to own the database, `CREATEDB`, the roles that own the dump's objects (or `CREATEROLE`, or `no_owner`), and a `pg_restore` (`psql` for a plain dump) of the server's major version",
        ),
        Requirement::call(|params| Endpoint::Postgres(params.url.clone())),
    ];
}

impl Parameters for PostgresRestore {
    metadata!(
        works = true,
        makes = true,
        effect = EffectKind::Call,
        estimate = HumanDuration::secs(600),
        outputs = Self::OUTPUTS
    );

    fn needs_approval(&self) -> bool {
        self.clean
    }

    fn target(&self) -> String {
        format!("{} into PostgreSQL at {}", self.dump.display(), display_url(&self.url))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![database(ResourceKind::Postgres, &self.url)]
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_connection(report, at, &self.url, self.ca_file.as_deref());
        validate_at_least_one(report, &at.key("jobs"), self.jobs);
        check_absolute(report, &at.key("dump"), Some(&self.dump));
        check_absolute(report, &at.key("bin_directory"), Some(&self.bin_directory));
        for (index, table) in self.tables.iter().enumerate() {
            check_table_name(report, &at.key("tables").index(index), table);
        }
    }
}

/// `postgres.compare_counts` waits until tables have the expected numbers of rows. The numbers are in `against`, or in
/// a file: one of `[counts]`, which the daemon keeps up to date, or one that you write (`{"companies": 1000, "filings":
/// 52000}`). Done when each table is within the tolerance. The evidence lists each table.
///
/// All tables are counted in one snapshot. Counting reads each table completely. At most 200 tables are allowed.
/// <https://www.postgresql.org/docs/current/functions-aggregate.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresCompareCounts {
    /// URL of the database: `postgresql://…/database`. If it contains a password, use a secret reference:
    /// `{ file = "…" }`.
    pub url: SecretText,
    /// Expected number of rows by table: `table` or `schema.table`. Give either this or `file`.
    #[serde(default)]
    pub against: BTreeMap<String, u64>,
    /// Path of a file on this machine with the expected numbers of rows. Give either this or `against`.
    pub file: Option<PathBuf>,
    /// Use the newest counts of `file` from before this time, such as the last moment before a damage
    /// (`2026-02-05T10:14:00Z`; default: `latest`).
    pub before: Option<String>,
    /// Maximum age of the newest counts in `file`. Older ones are refused.
    pub max_age: Option<HumanDuration>,
    /// Allowed difference, in percent of the expected number of rows (default: 0).
    #[serde(default)]
    pub tolerance_percent: f64,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<PathBuf>,
}

/// Maximum number of tables that are counted.
pub(super) const MAX_TABLES: usize = 200;

impl PostgresCompareCounts {
    /// Validates a set of expected counts.
    ///
    /// # Errors
    /// Returns the message and the fix.
    pub fn validate_counts(counts: &BTreeMap<String, u64>) -> Result<(), (String, &'static str)> {
        if counts.is_empty() {
            return Err(("there is no table to count".into(), "name at least one with its rows"));
        }
        if counts.len() > MAX_TABLES {
            return Err((format!("{} tables are too many", counts.len()), "name at most 200: those that matter"));
        }
        match counts.keys().find(|name| !is_table_name(name)) {
            Some(name) => {
                Err((format!("`{name}` is not the name of a table"), "write `table` or `schema.table`, without quotes"))
            }
            None => Ok(()),
        }
    }

    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[Output {
        name: "differences",
        meaning: "the tables that differ within the tolerance, with both counts; `none` if all are equal",
        sample: "none",
    }];
}

impl RequiredPermissions for PostgresCompareCounts {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual("`SELECT` on the tables"),
        Requirement::call(|params| Endpoint::Postgres(params.url.clone())),
    ];
}

impl Parameters for PostgresCompareCounts {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(10), outputs = Self::OUTPUTS);

    fn target(&self) -> String {
        format!("rows at PostgreSQL at {}", display_url(&self.url))
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_connection(report, at, &self.url, self.ca_file.as_deref());
        if report.overlaps_broken(&at.key("against")) {
            // The parse error in `against` has already been reported.
        } else if self.against.is_empty() == self.file.is_none() {
            let message = "set exactly one of `against` and `file`";
            report.error("not_exactly_one", &at.key("against"), message, "write the one or the other");
        } else if self.file.is_none()
            && let Err((message, fix)) = Self::validate_counts(&self.against)
        {
            report.error("bad_counts", &at.key("against"), message, fix);
        }
        let before = self.before.as_deref().unwrap_or("latest");
        if before != "latest" && parse_time(before).is_err() {
            let message = format!("{before:?} is not a point in time");
            report.error("bad_time", &at.key("before"), message, "write it like `2026-02-05T10:14:00Z`, or `latest`");
        }
        if !(0.0..=100.0).contains(&self.tolerance_percent) {
            let message = format!("{} is not a tolerance", self.tolerance_percent);
            report.error("bad_tolerance", &at.key("tolerance_percent"), message, "write a number from 0 to 100");
        }
    }
}

/// Requires an absolute path, because the daemon's working directory is not that of the configuration's author.
pub(crate) fn check_absolute(report: &mut Report<'_>, at: &Path, path: Option<&PathBuf>) {
    if let Some(path) = path.filter(|path| !path.is_absolute()) {
        report.error("not_absolute", at, format!("`{}` is not an absolute path", path.display()), "begin with `/`");
    }
}

pub(super) fn usr_bin() -> PathBuf {
    "/usr/bin".into()
}

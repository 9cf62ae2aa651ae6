//! Parameters of `postgres.dump`, `postgres.restore_point_in_time`, `postgres.restore_rows` and
//! `postgres.compare_live`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::postgres::data_settings::{MAX_TABLES, SUMMARY, check_absolute, usr_bin};
use crate::postgres::settings::{URL_SCHEMES, check_connection, check_table_name};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::display_url;
use crate::sdk::action::requirements::{Endpoint, RequiredPermissions, Requirement};
use crate::sdk::action::touches::{database, file};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{validate_nonzero, validate_not_empty};
use crate::sdk::config::values::secret::SecretText;
use crate::sdk::retention::{KEPT, TAKEN};
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, ResourceKind, Syntax, Touch, parse_time};

/// `postgres.dump` writes a dump in the custom format to a directory on this machine. Done when the dump has been read
/// to its end and has the data of a table. A fenced former primary is refused, and so is a standby that has stalled.
///
/// The server's roles are appended to the dump, with the hashes of their passwords if the login can read them.
///
/// The file is `DATABASE.RUN.STEP.dump`, and the link `DATABASE.latest` points to the newest. Only the user of failoverd
/// can read them. The systemd unit must allow writing there (`BindPaths=`). Undoing the step keeps the dump.
/// <https://www.postgresql.org/docs/current/app-pgdump.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresDump {
    /// URL of the database: `postgresql://…/database`. Only this form of URL is accepted. If it contains a password,
    /// use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// Absolute path of the directory. It must exist. Give each server and each `keep` its own.
    pub directory: PathBuf,
    /// How long the dumps that failoverd wrote there of this database are kept (default: forever). The newest three
    /// always stay, and so does the newest that has passed a drill.
    pub keep: Option<HumanDuration>,
    /// Directory of `pg_dump` and `pg_restore` (default: `/usr/bin`).
    #[serde(default = "usr_bin")]
    pub bin_directory: PathBuf,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<PathBuf>,
}

impl PostgresDump {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] =
        &[Output { name: "path", meaning: "the path of the dump", sample: "/var/lib/failoverd/sample.dump" }, KEPT];
}

impl RequiredPermissions for PostgresDump {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual("`pg_read_all_data`, and a `pg_dump` of the server's major version"),
        Requirement::call(|params| Endpoint::Postgres(params.url.clone())),
    ];
}

impl Parameters for PostgresDump {
    metadata!(
        works = true,
        makes = true,
        effect = EffectKind::Call,
        estimate = HumanDuration::secs(600),
        outputs = Self::OUTPUTS
    );

    fn target(&self) -> String {
        format!("a dump of PostgreSQL at {} in {}", display_url(&self.url), self.directory.display())
    }

    fn touches(&self) -> Vec<Touch> {
        vec![file(&self.directory)]
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        Some(if pointer == "/url" { Syntax::Url } else { Syntax::Path })
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_connection(report, at, &self.url, self.ca_file.as_deref());
        check_absolute(report, &at.key("directory"), Some(&self.directory));
        validate_nonzero(report, &at.key("keep"), self.keep);
        check_absolute(report, &at.key("bin_directory"), Some(&self.bin_directory));
    }
}

/// `postgres.restore_point_in_time` starts a server on this machine with the data as it was at a point in time, from a
/// base backup and a WAL archive. Done when the recovery has reached that time. It fails if the archive ends earlier.
///
/// The server is for reading, as with `postgres.restore_rows` or `postgres.dump`. It has a socket in its data directory
/// and no TCP port. It uses none of the backup's settings, so it archives nothing and starts no subscription. The base
/// backup and the archive are only read. Backups with tablespaces and incremental ones are refused, and a recovery stops
/// where a tablespace is created.
///
/// The server is a child process of failoverd, and runs as the owner of the directory around `data_directory`, who must
/// be able to read the backup and the archive. The server is stopped and its data deleted when a drill ends,
/// or another run is aborted, unless that has sent clients to it. After a successful run, do that yourself.
/// <https://www.postgresql.org/docs/current/continuous-archiving.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresRestorePointInTime {
    /// Directory that `pg_basebackup` wrote, with its `backup_manifest`: plain, `base.tar` or `base.tar.gz`. For a
    /// directory of such backups, the newest from before `time` is used.
    pub base_backup: PathBuf,
    /// Directory of the archived WAL files, which may be packed with gzip (`….gz`).
    pub wal_archive: PathBuf,
    /// The last moment before the damage: `2026-02-05T10:14:00Z`.
    pub time: String,
    /// Data directory of the new server. It must not exist.
    pub data_directory: PathBuf,
    /// Directory of `pg_ctl`, in the major version of the backup: `/usr/lib/postgresql/15/bin`.
    pub bin_directory: PathBuf,
    /// Database in the output `url`.
    pub database: String,
    /// Role in the output `url` (default: `postgres`).
    #[serde(default = "postgres")]
    pub user: String,
}

/// `postgres.restore_point_in_time` with the keys that its released type lacks.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PostgresRecovery {
    #[serde(flatten)]
    pub(super) released: PostgresRestorePointInTime,
    /// URL of the live server, whose timeline the recovery follows (default: that of the `postgres.compare_live` or
    /// `postgres.restore_rows` step that reads the copy). Without one that answers, it follows the newest in the archive.
    pub(super) live: Option<SecretText>,
    /// PEM file of certificate authorities to trust for `live`, instead of those of the system.
    pub(super) ca_file: Option<PathBuf>,
}

fn postgres() -> String {
    "postgres".into()
}

impl PostgresRestorePointInTime {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[
        Output {
            name: "url",
            meaning: "the URL of the recovered database",
            sample: "postgresql://postgres@%2Fsample/shop",
        },
        TAKEN,
    ];
}

impl RequiredPermissions for PostgresRestorePointInTime {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::manual("the server programs of PostgreSQL 13 or later on this machine, and space for the data")];
}

impl Parameters for PostgresRestorePointInTime {
    metadata!(
        works = true,
        makes = true,
        effect = EffectKind::Call,
        estimate = HumanDuration::secs(900),
        outputs = Self::OUTPUTS
    );

    fn target(&self) -> String {
        format!("{} as of {} in {}", self.base_backup.display(), self.time, self.data_directory.display())
    }

    fn touches(&self) -> Vec<Touch> {
        vec![file(&self.data_directory)]
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        (!["/time", "/database", "/user"].contains(&pointer)).then_some(Syntax::Path)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        for (key, path) in [
            ("base_backup", &self.base_backup),
            ("wal_archive", &self.wal_archive),
            ("data_directory", &self.data_directory),
            ("bin_directory", &self.bin_directory),
        ] {
            check_absolute(report, &at.key(key), Some(path));
        }
        validate_not_empty(report, &at.key("database"), &self.database);
        if parse_time(&self.time).is_err() {
            let message = format!("{:?} is not a point in time", self.time);
            report.error("bad_time", &at.key("time"), message, "write it like `2026-02-05T10:14:00Z`");
        }
    }
}

/// `postgres.restore_rows` copies tables, or the rows that match a condition, from a restored copy into the live
/// database. Done when its one transaction is committed, which the comment of the database records.
///
/// Rows are matched by their primary key. Definitions stay as they are, triggers do not fire, foreign keys are checked,
/// and sequences never go back. A dropped table or partition is created as the copy defines it. Writes to the tables
/// wait while the rows are merged. Rows that are changed or deleted are first saved beside `daemon.state`.
/// The result counts the rows that still differ, and names the tables whose references a deletion may have cleared.
///
/// It is refused if the copy has no such rows, or if a foreign key would change or delete other rows.
/// <https://www.postgresql.org/docs/current/sql-copy.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresRestoreRows {
    /// URL of the live database. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// URL of the restored copy: `postgresql://…/database`. Only this form of URL is accepted.
    pub source: SecretText,
    /// Tables to copy from, in any order: `table` or `schema.table`. A partitioned table includes its partitions.
    pub tables: Vec<String>,
    /// SQL condition for the rows of each table: `tenant_id = 7` (default: all rows).
    #[serde(rename = "where")]
    pub condition: Option<String>,
    /// What happens to live rows: `missing` (default) leaves them, `overwrite` gives them the values of the copy, and
    /// `replace` also deletes those that the copy lacks. The last two need an `approval` step before them.
    #[serde(default)]
    pub mode: RowMode,
    /// Directory of `pg_dump`, which reads the definition of a dropped table (default: `/usr/bin`).
    #[serde(default = "usr_bin")]
    pub bin_directory: PathBuf,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<PathBuf>,
}

/// What happens to the rows that the live table has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RowMode {
    /// They stay, and only missing rows are inserted.
    #[default]
    Missing,
    /// Those that the copy has too get its values.
    Overwrite,
    /// The others are deleted as well.
    Replace,
}

impl PostgresRestoreRows {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[SUMMARY];
}

impl RequiredPermissions for PostgresRestoreRows {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual("to own the live database and the tables, and `SELECT` on the copy"),
        Requirement::call(|params| Endpoint::Postgres(params.url.clone())),
    ];
}

impl Parameters for PostgresRestoreRows {
    metadata!(
        works = true,
        makes = true,
        effect = EffectKind::Call,
        estimate = HumanDuration::secs(120),
        outputs = Self::OUTPUTS
    );

    fn target(&self) -> String {
        format!("rows of {} into PostgreSQL at {}", self.tables.join(", "), display_url(&self.url))
    }

    fn touches(&self) -> Vec<Touch> {
        vec![database(ResourceKind::Postgres, &self.url)]
    }

    fn needs_approval(&self) -> bool {
        self.mode != RowMode::Missing
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        match pointer {
            "/url" | "/source" => Some(Syntax::Url),
            "/where" => Some(Syntax::Sql),
            _ => None,
        }
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_connection(report, at, &self.url, self.ca_file.as_deref());
        Fields::new(report, at).url("source", &self.source, URL_SCHEMES);
        check_absolute(report, &at.key("bin_directory"), Some(&self.bin_directory));
        if !(1..=MAX_TABLES).contains(&self.tables.len()) {
            let message = format!("{} tables cannot be copied", self.tables.len());
            report.error("bad_table", &at.key("tables"), message, format!("name 1 to {MAX_TABLES}"));
        }
        for (index, table) in self.tables.iter().enumerate() {
            check_table_name(report, &at.key("tables").index(index), table);
        }
    }
}

/// `postgres.compare_live` lists the tables and rows of a restored copy beside those of the live database, for an
/// approval. It fails if the live database has rows, and the copy has none or shares no table with it.
///
/// It counts for about 3 seconds, smallest tables first, and takes the server's estimates for the rest. A live database
/// that does not answer is no failure.
/// <https://www.postgresql.org/docs/current/catalog-pg-class.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PostgresCompareLive {
    /// URL of the restored copy. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// URL of the live database.
    pub live: SecretText,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<PathBuf>,
}

impl PostgresCompareLive {
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[Output {
        name: "summary",
        meaning: "the tables and rows of both, and the tables that differ most",
        sample: "The copy has 2 tables with 1500 rows, the live database 2 tables with 1500 rows",
    }];
}

impl RequiredPermissions for PostgresCompareLive {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual("`SELECT` on the tables, for exact numbers"),
        Requirement::call(|params| Endpoint::Postgres(params.url.clone())),
    ];
}

impl Parameters for PostgresCompareLive {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(5), outputs = Self::OUTPUTS);

    fn target(&self) -> String {
        format!("rows at PostgreSQL at {}, beside the live ones", display_url(&self.url))
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        ["/url", "/live"].contains(&pointer).then_some(Syntax::Url)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_connection(report, at, &self.url, self.ca_file.as_deref());
        Fields::new(report, at).url("live", &self.live, URL_SCHEMES);
    }
}

//! Parameters of `postgres.restore_copy`, `postgres.remove_copy`, `postgres.compare_rows` and `postgres.return_rows`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::live::LiveDatabase;
use super::table_list::{self, ALL_TABLES};
use crate::postgres::data_settings::{SUMMARY, check_absolute};
use crate::postgres::settings::check_table_name;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::action::touches::database;
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::fields::Fields;
use crate::sdk::config::path::Path;
use crate::sdk::config::secret_validators::validate_reference;
use crate::sdk::retention::TAKEN;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, ResourceKind, Syntax, Touch, parse_time};

pub(super) const LATEST: &str = "latest";
/// The placeholders of `restore`.
pub(super) const DIRECTORY: &str = "{directory}";
pub(super) const TABLESPACES_DIRECTORY: &str = "{tablespaces}";
pub(super) const TIME: &str = "{time}";
/// A socket's path has at most 107 bytes. The copy's own directory and the socket's name take 40.
const MAX_DIRECTORY_BYTES: usize = 65;

/// `postgres.restore_copy` restores the live database as it was at a point in time, into a server on this machine that
/// belongs to the run. Done when the recovery has reached that time, and `check` has passed.
///
/// First it commits on the live server, switches its WAL and waits for the archive. The copy is a job. It uses none of the
/// backup's settings, has no TCP port, and ends before less than 256 MiB are free. It is removed when the run ends in any
/// way. `[services.NAME.backup]` generates this step.
/// <https://www.postgresql.org/docs/current/continuous-archiving.html>
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PostgresRestoreCopy {
    /// The live database, with the login of a superuser.
    pub(super) live: LiveDatabase,
    /// Point in time, such as `2026-02-05T10:14:00Z`, or `latest`.
    pub(super) time: String,
    /// Directory in which the copy gets one of its own.
    pub(super) directory: PathBuf,
    /// Program and arguments that restore a base backup from before `{time}` into the empty `{directory}`, and any
    /// tablespaces below `{tablespaces}`. Give either this or `base_backup`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) restore: Vec<String>,
    /// Directory that `pg_basebackup` wrote, or a directory of those. The newest from before `time` is used.
    pub(super) base_backup: Option<PathBuf>,
    /// Directory of the archived WAL files, which may be packed with gzip.
    pub(super) wal_archive: Option<PathBuf>,
    /// PostgreSQL's `restore_command`, in place of `wal_archive` (default: the one that `restore` has written).
    pub(super) restore_command: Option<String>,
    /// Environment of `restore` and `restore_command`. A value may be a secret reference.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) env: BTreeMap<String, SecretText>,
    /// Directory of `postgres` (default: that of Debian's or Red Hat's packages for the live server's version).
    pub(super) bin_directory: Option<PathBuf>,
    /// Query that the copy must answer with true, or with a number above zero (default: it must have a table).
    pub(super) check: Option<String>,
}

impl PostgresRestoreCopy {
    pub(crate) const OUTPUTS: &'static [Output] = &[
        Output { name: "url", meaning: "the URL of the copy", sample: "postgresql://postgres@%2Fsample/shop" },
        TAKEN,
    ];

    fn check_source(&self, at: &Path, report: &mut Report<'_>) {
        if self.restore.is_empty() == self.base_backup.is_none() {
            let fix = "write `restore = [\"/usr/bin/pgbackrest\", …]`, or `base_backup` and `wal_archive`";
            report.error("which_backup", at, "one of `restore` and `base_backup` says what is restored", fix);
        }
        if self.base_backup.is_some() && self.wal_archive.is_none() && self.restore_command.is_none() {
            report.error("missing_key", at, "a base backup needs the archived WAL", "add `wal_archive`");
        }
        let Some(program) = self.restore.first() else { return };
        check_absolute(report, &at.key("restore").index(0), Some(&program.into()));
        if !self.restore.iter().any(|word| word.contains(DIRECTORY)) {
            let message = format!("without {DIRECTORY}, this command may restore over the live server");
            report.error("missing_placeholder", &at.key("restore"), message, "add it, as in `--pg1-path={directory}`");
        }
    }
}

impl RequiredPermissions for PostgresRestoreCopy {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual("the server programs of PostgreSQL 13 or later on this machine, and to read the backups"),
        Requirement::calls(|params| params.live.endpoints()),
    ];
}

impl Parameters for PostgresRestoreCopy {
    metadata!(
        works = true,
        makes = true,
        effect = EffectKind::Call,
        estimate = HumanDuration::secs(900),
        outputs = Self::OUTPUTS
    );

    fn target(&self) -> String {
        format!("a copy as of {} in {}", self.time, self.directory.display())
    }

    /// Each run has a directory of its own.
    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        self.live.validate(&at.key("live"), report);
        self.check_source(at, report);
        for (key, path) in [
            ("directory", Some(&self.directory)),
            ("base_backup", self.base_backup.as_ref()),
            ("wal_archive", self.wal_archive.as_ref()),
            ("bin_directory", self.bin_directory.as_ref()),
        ] {
            check_absolute(report, &at.key(key), path);
        }
        // Tools write it into settings and shell commands.
        let is_plain = |text: &str| text.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c));
        if !self.directory.to_str().is_some_and(|text| is_plain(text) && text.len() <= MAX_DIRECTORY_BYTES) {
            let fix = format!("use at most {MAX_DIRECTORY_BYTES} letters, digits and `/._-`");
            report.error("bad_path", &at.key("directory"), "this cannot be the directory of a copy", fix);
        }
        for (name, value) in &self.env {
            if let SecretText::Reference(secret) = value {
                validate_reference(report, &at.key("env").key(name), secret);
            }
        }
        if self.time != LATEST && parse_time(&self.time).is_err() {
            let message = format!("{:?} is not a point in time", self.time);
            report.error("bad_time", &at.key("time"), message, "write it like `2026-02-05T10:14:00Z`, or `latest`");
        }
    }
}

/// `postgres.remove_copy` stops and deletes the copy of a `postgres.restore_copy`, before the run ends.
/// <https://www.postgresql.org/docs/current/server-shutdown.html>
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PostgresRemoveCopy {
    /// Name of the step that has made the copy.
    pub(super) of: String,
}

impl RequiredPermissions for PostgresRemoveCopy {
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::manual("to write to the directory of the copy")];
}

impl Parameters for PostgresRemoveCopy {
    metadata!(works = true, effect = EffectKind::Call, estimate = HumanDuration::secs(10));

    fn target(&self) -> String {
        format!("the copy of step {}", self.of)
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        Fields::new(report, at).not_empty("of", &self.of);
    }
}

/// `postgres.compare_rows` counts for each table the rows that are missing, changed and new since a copy. Rows are matched
/// by their primary key.
///
/// The live server reads each table once. The work is done in the copy, which gets a temporary table and a role, so it
/// must be one that is thrown away. `[services.NAME.backup]` generates this step.
/// <https://www.postgresql.org/docs/current/sql-copy.html>
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PostgresCompareRows {
    /// The live database.
    pub(super) live: LiveDatabase,
    /// URL of the copy.
    pub(super) source: SecretText,
    /// Tables, separated by commas, or `*` for all.
    pub(super) tables: String,
    /// SQL condition for the rows of each table (default: all rows). Only the copy evaluates it, as a user that can only
    /// read. New rows are then not counted.
    #[serde(rename = "where", skip_serializing_if = "Option::is_none")]
    pub(super) condition: Option<String>,
    /// Whether it fails if no row is missing or changed (default: false).
    #[serde(default)]
    pub(super) must_differ: bool,
}

impl PostgresCompareRows {
    pub(crate) const OUTPUTS: &'static [Output] = &[Output {
        name: "summary",
        meaning: "the counts of each table",
        sample: "public.orders: 500 missing, 2 changed, 31 new",
    }];
}

impl RequiredPermissions for PostgresCompareRows {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::manual("`SELECT` on the tables"), Requirement::calls(|params| params.live.endpoints())];
}

fn check_tables(tables: &str, at: &Path, report: &mut Report<'_>) {
    table_list::names(tables).iter().for_each(|name| check_table_name(report, &at.key("tables"), name));
}

fn syntax_of_rows(pointer: &str) -> Option<Syntax> {
    match pointer {
        "/live/url" | "/source" => Some(Syntax::Url),
        "/where" => Some(Syntax::Sql),
        _ => None,
    }
}

impl Parameters for PostgresCompareRows {
    metadata!(effect = EffectKind::Verify, estimate = HumanDuration::secs(60), outputs = Self::OUTPUTS);

    fn target(&self) -> String {
        format!("rows of {} beside those of {}", self.tables, self.live.describe())
    }

    fn touches(&self) -> Vec<Touch> {
        Vec::new()
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        syntax_of_rows(pointer)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        self.live.validate(&at.key("live"), report);
        check_tables(&self.tables, at, report);
    }
}

/// `postgres.return_rows` is `postgres.restore_rows` for a copy that is thrown away afterwards. Done when its one
/// transaction is committed.
///
/// Only the copy evaluates `where`, as a user that can only read, and errors quote no values of rows.
/// `[services.NAME.backup]` generates this step.
/// <https://www.postgresql.org/docs/current/sql-copy.html>
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PostgresReturnRows {
    /// The live database.
    pub(super) live: LiveDatabase,
    /// URL of the copy.
    pub(super) source: SecretText,
    /// Tables, separated by commas.
    pub(super) tables: String,
    /// SQL condition for the rows of each table (default: all rows).
    #[serde(rename = "where")]
    pub(super) condition: Option<String>,
    /// Whether changed rows get the values of the copy too, which reverts their later updates (default: false).
    #[serde(default)]
    pub(super) overwrite: bool,
    /// Directory of `pg_dump`, which reads the definition of a dropped table (default: that of the live server's
    /// version, or else `/usr/bin`).
    pub(super) bin_directory: Option<PathBuf>,
}

impl PostgresReturnRows {
    pub(crate) const OUTPUTS: &'static [Output] = &[SUMMARY];
}

impl RequiredPermissions for PostgresReturnRows {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::manual("to own the live database and the tables"),
        Requirement::calls(|params| params.live.endpoints()),
    ];
}

impl Parameters for PostgresReturnRows {
    metadata!(
        works = true,
        makes = true,
        effect = EffectKind::Call,
        estimate = HumanDuration::secs(120),
        outputs = Self::OUTPUTS
    );

    fn target(&self) -> String {
        format!("rows of {} into {}", self.tables, self.live.describe())
    }

    fn touches(&self) -> Vec<Touch> {
        self.live.url.iter().map(|url| database(ResourceKind::Postgres, url)).collect()
    }

    fn needs_approval(&self) -> bool {
        self.overwrite
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        syntax_of_rows(pointer)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        self.live.validate(&at.key("live"), report);
        check_tables(&self.tables, at, report);
        check_absolute(report, &at.key("bin_directory"), self.bin_directory.as_ref());
        if self.tables == ALL_TABLES {
            report.error("bad_table", &at.key("tables"), "rows return only to tables that are named", "name them");
        }
    }
}

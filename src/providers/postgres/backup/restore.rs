//! `postgres.restore`.
//!
//! It proves that the dump is complete, writes the step's marker, restores, and marks the restore as finished. After a
//! crash at any point, the marker determines what to do: see [`Progress`]. Live data changes only in one transaction,
//! and is kept.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::archive::{Archive, modified_time};
use super::progress::{Progress, count_tables, mark_begun, mark_result, marker_key};
use super::restore_marker::RestoreMarker;
use super::rows::{Request, Transfer};
use super::settings::RowMode;
use super::side::{SideDatabase, check_may_create, obstacle_to_swap};
use super::tools::{PendingFile, Tools, arguments, replaced_path};
use crate::postgres::client::dump::{Dump, DumpFormat};
use crate::postgres::client::{Session, connect};
use crate::postgres::{PostgresRestore, epoch};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline, run_blocking, single_output};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::retention::TAKEN;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ParameterError, TryAction};
use kernel::model::{Applied, Observed, Verified};

/// Selects the keys and indexes that partitions inherit, deepest first, as a dump lists them.
const PARTITION_INDEXES_QUERY: &str = "
    SELECT coalesce('CONSTRAINT ' || nspname || ' ' || t.relname || ' ' || conname, 'INDEX ' || nspname || ' ' || i.relname)
    FROM pg_class i JOIN pg_namespace n ON n.oid = i.relnamespace
        LEFT JOIN pg_constraint ON conindid = i.oid AND contype <> 'f' LEFT JOIN pg_class t ON t.oid = conrelid
    WHERE i.relispartition AND i.relkind IN ('i', 'I')
    ORDER BY (SELECT count(*) FROM pg_partition_ancestors(i.oid)) DESC";

/// Restores a dump.
pub(crate) struct Restore {
    params: PostgresRestore,
    clients: Arc<Clients>,
}

/// What the database holds before an attempt.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Destination {
    Empty,
    /// An emptied former primary, which an earlier switch has fenced.
    EmptyAndFenced,
    /// Only what an earlier attempt of this step has restored.
    Leftovers,
    Live,
}

impl Restore {
    pub(crate) fn new(params: PostgresRestore, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        let is_valid = |name: &String| crate::postgres::settings::is_table_name(name);
        match params.tables.iter().find(|name| !is_valid(name)) {
            Some(name) => Err(ParameterError::invalid(name, "the name of a table")),
            None if params.jobs == Some(0) => Err(ParameterError::Constraint("`jobs` must be at least 1")),
            None => Ok(Self { params, clients }),
        }
    }

    /// Opens a session. None is kept while a program runs, which may take hours.
    async fn connect(&self, context: &ActionContext) -> Result<Session, Failure> {
        connect(&self.params.url, self.params.ca_file.as_deref(), call_deadline(context, READ_TIMEOUT)).await
    }

    fn tools<'a>(&'a self, context: &'a ActionContext) -> Result<Tools<'a>, Failure> {
        Tools::new(context, &self.params.url, &self.params.bin_directory)
    }

    /// Returns the dump's format, and fails if it does not support the step's options.
    fn check_format(&self) -> Result<DumpFormat, Failure> {
        let (params, dump) = (&self.params, Dump::detect_file(&self.params.dump)?);
        if dump.form == DumpFormat::Plain && (params.clean || params.no_owner || !params.tables.is_empty()) {
            return Err(Failure::refused(format!(
                "the dump {} is a plain one, of which `clean`, `no_owner` and `tables` can leave out or drop nothing: make \
                 it with `pg_dump --format=custom`, or restore all of it into an empty database",
                params.dump.display()
            )));
        }
        Ok(dump.form)
    }

    async fn check_can_start(
        &self,
        context: &ActionContext,
        session: &Session,
        progress: &Progress,
    ) -> Result<Destination, Failure> {
        progress.check_idle()?;
        let (form, tables) = (self.check_format()?, count_tables(context, session).await?);
        if !self.params.tables.is_empty() {
            check_may_create(session, call_deadline(context, READ_TIMEOUT)).await?;
        }
        let destination = match (progress, form) {
            (Progress::Interrupted { .. }, DumpFormat::Custom) if !self.params.clean => Destination::Leftovers,
            _ if tables == 0 => Destination::Empty,
            _ if self.params.clean => Destination::Live,
            // A failed plain restore is rolled back, unless the dump has large objects, which commit the transaction
            // midway.
            (Progress::Interrupted { last_error }, _) => {
                return Err(Failure::refused(format!(
                    "a part of the dump was restored, and a plain one cannot be restored over it: empty the database, \
                     then try again{}{last_error}",
                    if last_error.is_empty() { "" } else { "; the last try: " }
                )));
            }
            _ => {
                return Err(Failure::refused(format!(
                    "restore target exists already: it has {tables} tables; restore into an empty database{}",
                    if form == DumpFormat::Custom { ", or set `clean = true` to replace what it holds" } else { "" }
                )));
            }
        };
        check_writable(context, session, destination).await
    }

    /// Restores the dump, records that, and returns the summary.
    async fn restore(&self, tools: &Tools<'_>, archive: &Archive, destination: Destination) -> ActionResult<String> {
        if !self.params.tables.is_empty() {
            return self.restore_aside(tools, archive).await;
        }
        let mut summary = format!("restored {}", archive.describe());
        if destination == Destination::Live {
            let obstacle = obstacle_to_swap(&self.connect(tools.context).await?, archive, tools.deadline).await?;
            // Without the dump's grants, clients depend on those of the live schemas.
            let obstacle = obstacle.or_else(|| self.params.no_owner.then(|| "`no_owner` is set".to_owned()));
            let Some(obstacle) = obstacle else { return self.restore_aside(tools, archive).await };
            summary.push_str(&format!("; in place, as {obstacle}"));
            if !self.params.discard {
                summary.push_str(&format!("; what it replaced is kept in {}", self.save_live(tools).await?.display()));
            }
            self.replace_in_place(tools, archive, None).await?;
        } else if archive.form == DumpFormat::Plain {
            run_plain(tools, archive).await?;
        } else if self.params.clean || destination == Destination::Leftovers {
            self.replace_in_place(tools, archive, self.params.jobs).await?;
        } else {
            self.pg_restore(tools, archive, self.params.jobs, &[]).await?;
        }
        if destination != Destination::Live && archive.form == DumpFormat::Custom {
            // The data is there, so a person decides whether the application can do without them.
            if let Err(error) = self.restore_properties(tools, archive).await {
                let reason = error.into_failure()?.reason;
                summary.push_str(&format!("; the settings and rights of the database are NOT restored: {reason}"));
            }
        }
        self.record(tools.context, Ok(&summary)).await.map_err(|error| error.after_change("it was restored"))?;
        Ok(summary)
    }

    /// Gives the database the settings and rights of the one that was dumped, such as its `search_path`. `pg_restore`
    /// writes them only with `--create`, and only for the original's name.
    async fn restore_properties(&self, tools: &Tools<'_>, archive: &Archive) -> ActionResult<()> {
        let with_file = |words: &[&str]| [arguments(words), vec!["--".into(), archive.file().into()]].concat();
        let entries = tools.read("pg_restore", with_file(&["--create", "--list"])).await?;
        let is_property = |line: &&str| {
            line.contains(" DATABASE PROPERTIES - ") || (line.contains(" ACL - DATABASE ") && !self.params.no_owner)
        };
        let entries: Vec<&str> = entries.lines().filter(is_property).collect();
        if entries.is_empty() {
            return Ok(());
        }
        let session = self.connect(tools.context).await?;
        if archive.contents.database != Some(session.query_value("SELECT current_database()", tools.deadline).await?) {
            return Err(ActionError::refused("it has another name"));
        }
        let (list, _) =
            PendingFile::create(replaced_path(tools.context, &self.clients, "list")?, tools.deadline).await?;
        tokio::fs::write(&list.partial, entries.join("\n")).await.map_err(|error| list.failure(&error))?;
        let options = ["--create", "--file=-", "--use-list", &list.partial.to_string_lossy()];
        let script = tools.read("pg_restore", with_file(&options)).await?;
        let permit = tools.context.acquire_permit()?;
        session.execute(permit, &after_creation(&script), tools.deadline).await?;
        Ok(())
    }

    /// Drops what the dump holds, and restores it. `pg_restore` drops in the reverse order of its list, and fails at the
    /// key of a partition unless that of its table has gone before.
    async fn replace_in_place(&self, tools: &Tools<'_>, archive: &Archive, jobs: Option<u32>) -> ActionResult<()> {
        let inherited =
            self.connect(tools.context).await?.query_column(PARTITION_INDEXES_QUERY, tools.deadline).await?;
        if inherited.is_empty() {
            return self.pg_restore(tools, archive, jobs, &["--clean", "--if-exists"]).await;
        }
        let (list, _) =
            PendingFile::create(replaced_path(tools.context, &self.clients, "list")?, tools.deadline).await?;
        let written = tokio::fs::write(&list.partial, archive.contents.with_indexes_first(&inherited)).await;
        written.map_err(|error| list.failure(&error))?;
        self.pg_restore(
            tools,
            archive,
            jobs,
            &["--clean", "--if-exists", "--use-list", &list.partial.to_string_lossy()],
        )
        .await
    }

    async fn save_live(&self, tools: &Tools<'_>) -> ActionResult<PathBuf> {
        let (file, _) =
            PendingFile::create(replaced_path(tools.context, &self.clients, "dump")?, tools.deadline).await?;
        let explain = |failure: Failure| Failure {
            reason: format!("the live database cannot be saved, which `discard = true` would skip: {}", failure.reason),
            ..failure
        };
        tools.dump_to(&file).await.map_err(|error| error.map_failure(explain))?;
        Ok(file.finish(tools.deadline).await?)
    }

    async fn restore_aside(&self, tools: &Tools<'_>, archive: &Archive) -> ActionResult<String> {
        let context = tools.context;
        let side = SideDatabase::create(context, &self.connect(context).await?, tools.deadline).await?;
        let tools = self.tools(context)?.in_database(&side.name);
        let result = if self.params.tables.is_empty() {
            self.replace_database(&tools, archive, &side).await
        } else {
            self.replace_tables(&tools, archive, &side).await
        };
        if let Err(error) = async { side.remove(context, &self.connect(context).await?).await }.await {
            tracing::warn!(database = side.name, %error, "the temporary database of a restore is left: drop it");
        }
        result
    }

    async fn replace_database(
        &self,
        tools: &Tools<'_>,
        archive: &Archive,
        side: &SideDatabase,
    ) -> ActionResult<String> {
        self.pg_restore(tools, archive, self.params.jobs, &[]).await?;
        // Clients would otherwise meet tables without statistics.
        let copy = self.connect(tools.context).await?.open_database(&side.name, tools.deadline).await?;
        copy.query("SET statement_timeout = 0; ANALYZE", tools.deadline).await?;
        drop(copy);
        side.swap(tools.context, self.connect(tools.context).await?, &archive.describe(), self.params.discard).await
    }

    /// Restores all definitions aside, with the rows of the named tables only, and copies these rows.
    async fn replace_tables(&self, tools: &Tools<'_>, archive: &Archive, side: &SideDatabase) -> ActionResult<String> {
        let Tools { context, deadline, .. } = *tools;
        let options = ["--schema-only", "--no-subscriptions", "--no-publications"];
        self.pg_restore(tools, archive, Some(1), &options).await?;
        let request = Request {
            source: archive.describe(),
            tables: &self.params.tables,
            condition: None,
            mode: if self.params.clean { RowMode::Replace } else { RowMode::Missing },
            save_to: (!self.params.discard).then(|| replaced_path(context, &self.clients, "sql")).transpose()?,
        };
        let live = self.connect(context).await?;
        let copy = live.open_database(&side.name, deadline).await?;
        let transfer = Transfer::prepare(tools, &copy, &live, request).await?;
        transfer.prepare_for_loading(context, &copy, deadline).await?;
        drop((live, copy));

        // `pg_restore` takes every named table from every named schema, so it runs once for each schema.
        let mut by_schema: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (kind, schema, name) in transfer.data_entries() {
            if !archive.contents.has(&format!("{kind} {schema} {name} ")) && kind == "TABLE DATA" {
                return Err(ActionError::refused(format!("the dump was taken without the rows of {schema}.{name}")));
            }
            by_schema
                .entry(schema)
                .or_insert_with(|| vec!["--data-only", "--schema", schema])
                .extend(["--table", name]);
        }
        for options in by_schema.values() {
            self.pg_restore(tools, archive, self.params.jobs, options).await?;
        }
        let live = self.connect(context).await?;
        transfer.run(context, live.open_database(&side.name, deadline).await?, live, deadline).await
    }

    async fn pg_restore(
        &self,
        tools: &Tools<'_>,
        archive: &Archive,
        jobs: Option<u32>,
        options: &[&str],
    ) -> ActionResult<()> {
        let mut arguments = tools.connected(options);
        arguments.push(jobs.map_or_else(|| "--single-transaction".into(), |jobs| format!("--jobs={jobs}").into()));
        if self.params.no_owner {
            arguments.extend(["--no-owner", "--no-privileges"].map(Into::into));
        }
        arguments.extend(["--exit-on-error".into(), "--".into(), archive.file().into()]);
        tools.run("pg_restore", arguments).await
    }

    async fn record(&self, context: &ActionContext, result: Result<&str, &str>) -> ActionResult<()> {
        mark_result(context, &self.connect(context).await?, result).await
    }
}

/// Returns the SQL of a script from the point where it connects to the database that it has created.
fn after_creation(script: &str) -> String {
    let is_for_psql = |line: &str| {
        ["\\connect ", "\\encoding ", "\\restrict ", "\\unrestrict "].iter().any(|word| line.starts_with(word))
    };
    let lines = script.lines().skip_while(|line| !line.starts_with("\\connect "));
    lines.filter(|line| !is_for_psql(line)).collect::<Vec<_>>().join("\n")
}

/// Runs a plain dump. Its objects cannot be dropped for another attempt, so the marker is finished in its transaction.
/// <https://www.postgresql.org/docs/current/app-psql.html>
async fn run_plain(tools: &Tools<'_>, archive: &Archive) -> ActionResult<()> {
    let finish = RestoreMarker::finish_statement(&marker_key(tools.context), tools.context.epoch.0);
    let mut arguments = tools.connected(&[
        "--no-psqlrc",
        "--quiet",
        "--output=/dev/null",
        "--single-transaction",
        "--set=ON_ERROR_STOP=1",
    ]);
    arguments.extend(["--file".into(), archive.file().into(), "--command".into(), finish.into()]);
    tools.run("psql", arguments).await
}

/// Refuses a read-only server, unless failoverd has fenced it and it has no data left that the fence protects.
async fn check_writable(
    context: &ActionContext,
    session: &Session,
    destination: Destination,
) -> Result<Destination, Failure> {
    let deadline = call_deadline(context, READ_TIMEOUT);
    if session.query_value("SHOW default_transaction_read_only", deadline).await? == "off" {
        return Ok(destination);
    }
    let sql = format!(
        "SELECT FROM ({}) marks WHERE newest > 0 AND current_setting('synchronous_standby_names') = '' AND NOT EXISTS \
         (SELECT FROM pg_database WHERE NOT datistemplate AND datname NOT IN ('postgres', current_database()))",
        epoch::NEWEST_EPOCH_QUERY
    );
    if destination == Destination::Empty && session.query(&sql, deadline).await.is_ok_and(|found| found.returned > 0) {
        let maintenance = session.open_database("postgres", deadline).await?;
        if count_tables(context, &maintenance).await? == 0 {
            return Ok(Destination::EmptyAndFenced);
        }
    }
    Err(Failure::refused(
        "the server is read-only, as after a fence; if no client may still write to it by mistake, run `ALTER SYSTEM \
         RESET default_transaction_read_only` and `SELECT pg_reload_conf()`",
    ))
}

async fn lift_fence(context: &ActionContext, session: &Session) -> ActionResult<()> {
    let deadline = call_deadline(context, WRITE_TIMEOUT);
    let guard = epoch::record(context, session, deadline).await?;
    let permit = context.acquire_permit()?;
    session.execute(permit, "ALTER SYSTEM RESET default_transaction_read_only", deadline).await?;
    guard.call_guarded(context, session, "pg_reload_conf()", deadline).await?;
    while session.query_value("SHOW default_transaction_read_only", deadline).await? == "on" {
        if std::time::Instant::now() >= deadline {
            return Err(ActionError::refused("the server stays read-only: something else than the fence sets that"));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

impl TryAction for Restore {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let session = self.connect(context).await?;
        let progress = Progress::fetch(context, &session).await?;
        if progress.check_idle().is_ok() {
            self.check_can_start(context, &session, &progress).await?;
        }
        Ok(progress.into_observed())
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let tools = self.tools(context)?;
        let archive = Archive::open(&tools, &self.params.dump).await?;
        let session = self.connect(context).await?;
        let destination = self.check_can_start(context, &session, &Progress::fetch(context, &session).await?).await?;
        if destination == Destination::EmptyAndFenced {
            lift_fence(context, &session).await?;
        }
        mark_begun(context, &session).await?;
        drop(session);
        let error = match self.restore(&tools, &archive, destination).await {
            Ok(evidence) => return Ok(Applied::Accepted { evidence }),
            Err(error) => error,
        };
        // The connection may have been lost after the commit.
        if let Ok(Verified::Yes { evidence, .. }) = self.try_verify(context).await {
            return Ok(Applied::Accepted { evidence });
        }
        if let ActionError::NotSent(failure) = &error {
            // If recording fails too, the outcome still carries the reason.
            let _recorded = self.record(context, Err(&failure.reason)).await;
        }
        Err(error)
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let session = self.connect(context).await?;
        let progress = Progress::fetch(context, &session).await?;
        let mut outputs = single_output("tables", &count_tables(context, &session).await?.to_string());
        let path = self.params.dump.clone();
        let taken =
            run_blocking(call_deadline(context, READ_TIMEOUT), move || modified_time(&path)).await.ok().flatten();
        outputs.insert(TAKEN.name.into(), taken.map_or_else(|| "unknown".into(), |taken| format!("{taken:.0}")));
        Ok(progress.into_verified(outputs))
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}

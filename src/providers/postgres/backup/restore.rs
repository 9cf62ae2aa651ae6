//! `postgres.restore`.
//!
//! It proves that the dump is complete, writes the step's marker, restores into a new database, and puts that to use in
//! the transaction that marks the restore as finished. After a crash at any point, the marker determines what to do: see
//! [`Progress`].

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::archive::{Archive, modified_time};
use super::copy::{Replaced, create_successor, is_refusal, replace_database, replace_tables};
use super::in_place;
use super::loader::Loader;
use super::progress::{Progress, count_tables, mark_begun, mark_result};
use super::properties::DumpedProperties;
use super::side::{SideDatabase, check_may_create, obstacle_to_swap};
use super::tools::Tools;
use super::versions::compare_versions;
use crate::postgres::client::dump::{Dump, DumpFormat};
use crate::postgres::client::{Session, connect};
use crate::postgres::configuration::lines;
use crate::postgres::{PostgresRestore, epoch};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline, run_blocking, single_output};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::retention::{FILE, TAKEN};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ParameterError, ReadyContext, TryAction};
use model::execution::step::DISPOSABLE;
use model::{Applied, Finding, Observed, Verified};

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
    /// What an earlier attempt of this step may have restored in place.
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
            _ if tables == 0 => Destination::Empty,
            _ if self.params.clean => Destination::Live,
            (Progress::Interrupted { .. }, DumpFormat::Custom) => Destination::Leftovers,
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

    /// True if the restored database is deleted when the step is undone, as after a drill.
    fn is_temporary(&self) -> bool {
        self.params.discard && !self.params.clean && self.params.tables.is_empty()
    }

    /// Restores the dump, records that, and returns the summary.
    async fn restore(&self, loader: &Loader<'_>, destination: Destination, is_repeat: bool) -> ActionResult<String> {
        let context = loader.tools.context;
        let side = SideDatabase::beside(&loader.connect().await?, loader.tools.deadline).await?;
        let result = if self.params.tables.is_empty() {
            self.restore_all(loader, &side, destination, is_repeat).await
        } else {
            let notes = self.create_roles(loader, false).await?;
            replace_tables(loader, &side, [vec![loader.archive.describe()], notes].concat().join("; ")).await
        };
        remove_or_warn(context, &side, loader.connect().await).await;
        result
    }

    async fn restore_all(
        &self,
        loader: &Loader<'_>,
        side: &SideDatabase,
        destination: Destination,
        is_repeat: bool,
    ) -> ActionResult<String> {
        let (Loader { archive, tools, .. }, is_live) = (loader, destination == Destination::Live);
        let mut obstacle = match destination {
            Destination::Leftovers => Some("an earlier attempt has left a part".to_owned()),
            _ => obstacle_to_swap(&loader.connect().await?, archive, tools.deadline).await?,
        };
        let mut notes = vec![format!("restored {}", archive.describe())];
        notes.extend(self.create_roles(loader, !is_live && !self.params.discard).await?);
        // A live database keeps its own, which are newer.
        let properties = match is_live {
            true => DumpedProperties::default(),
            false => DumpedProperties::read(tools, archive, self.params.no_owner).await?,
        };
        if obstacle.is_none() {
            match create_successor(loader, side, properties.locale.as_deref()).await {
                Ok(note) => notes.extend(note),
                Err(error) if is_refusal(&error) => obstacle = Some(format!("no new database can be used: {error}")),
                Err(error) => return Err(error),
            }
        }
        let Some(obstacle) = obstacle else {
            let replaced = match (is_live, self.params.discard) {
                (true, false) => Replaced::Kept,
                (true, true) => Replaced::Discarded,
                _ if self.is_temporary() => Replaced::SetAside,
                _ => Replaced::Empty,
            };
            return replace_database(loader, side, &properties, replaced, notes).await;
        };

        notes.push(format!("in place, as {obstacle}"));
        if is_live && !self.params.discard {
            notes.push(format!("what it replaced is kept in {}", in_place::save_live(loader).await?.display()));
        }
        let loaded = match archive.form {
            DumpFormat::Custom if is_live => in_place::replace(loader, None).await,
            DumpFormat::Custom if is_repeat || self.params.clean || self.params.discard => {
                in_place::replace(loader, self.params.jobs).await
            }
            _ => in_place::fill(loader).await,
        };
        let explain = |failure: Failure| Failure {
            reason: format!("{}; it was restored in place, as {obstacle}", failure.reason),
            ..failure
        };
        loaded.map_err(|error| error.map_failure(explain))?;
        let finish = async {
            let session = loader.connect().await?;
            let name = session.query_value("SELECT current_database()", tools.deadline).await?;
            notes.extend(properties.apply(tools, &session, &name).await?);
            let summary = notes.join("; ");
            mark_result(tools.context, &session, Ok(&summary)).await.map(|()| summary)
        };
        finish.await.map_err(|error| error.after_change("it was restored"))
    }

    async fn create_roles(&self, loader: &Loader<'_>, is_replacement: bool) -> ActionResult<Vec<String>> {
        let Some(roles) = loader.archive.roles.as_ref().filter(|_| !self.params.no_owner) else {
            return Ok(Vec::new());
        };
        let Tools { context, deadline, .. } = loader.tools;
        roles.create_missing(context, &loader.connect().await?, is_replacement, deadline).await
    }

    async fn record(&self, context: &ActionContext, result: Result<&str, &str>) -> ActionResult<()> {
        mark_result(context, &self.connect(context).await?, result).await
    }
}

/// Drops a temporary database. If that fails, the step has still done its work.
async fn remove_or_warn(context: &ActionContext, side: &SideDatabase, server: Result<Session, Failure>) {
    if let Err(error) = async { side.remove(context, &server?).await }.await {
        tracing::warn!(database = side.name, %error, "the temporary database of a restore is left: drop it");
    }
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
    session.execute(permit, &format!("ALTER SYSTEM RESET {}", lines::READ_ONLY.name()), deadline).await?;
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
        Ok(match progress.into_observed() {
            Observed::NotDone { evidence, .. } if self.is_temporary() => {
                Observed::NotDone { evidence, before: DISPOSABLE.into() }
            }
            // Whoever decides to replace live data needs to know by what.
            Observed::NotDone { mut evidence, before } if self.params.clean => {
                if let Some(dump) = Archive::preview(&self.tools(context)?, &self.params.dump).await {
                    evidence = format!("{evidence}; it would restore {dump}");
                }
                Observed::NotDone { evidence, before }
            }
            observed => observed,
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let tools = self.tools(context)?;
        let archive = Archive::open(&tools, &self.params.dump).await?;
        let session = self.connect(context).await?;
        let progress = Progress::fetch(context, &session).await?;
        let destination = self.check_can_start(context, &session, &progress).await?;
        if destination == Destination::EmptyAndFenced {
            lift_fence(context, &session).await?;
        }
        mark_begun(context, &session).await?;
        drop(session);
        let loader = Loader { params: &self.params, clients: &self.clients, archive: &archive, tools };
        let error = match self.restore(&loader, destination, matches!(progress, Progress::Interrupted { .. })).await {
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
        let read = move || modified_time(&path).zip(std::fs::canonicalize(&path).ok());
        let found = run_blocking(call_deadline(context, READ_TIMEOUT), read).await.ok().flatten();
        let (taken, file) = found.map_or_else(
            || ("unknown".into(), "unknown".into()),
            |(taken, path)| (format!("{taken:.0}"), path.file_name().unwrap_or_default().display().to_string()),
        );
        outputs.extend([(TAKEN.name.into(), taken), (FILE.name.into(), file)]);
        Ok(progress.into_verified(outputs))
    }

    /// Puts the empty database back and drops the restored one, or empties one that was restored in place.
    async fn try_compensate(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        if !self.is_temporary() {
            return Err(ActionError::refused("a restore cannot be undone"));
        }
        let (live, deadline) = (self.connect(context).await?, call_deadline(context, WRITE_TIMEOUT));
        let empty = SideDatabase::emptied_by(&live, deadline).await?;
        let progress = Progress::fetch(context, &live).await?;
        if matches!(progress, Progress::Finished { .. }) && empty.exists(&live, deadline).await? {
            empty.swap(context, live, None, "SELECT").await?;
            remove_or_warn(context, &empty, self.connect(context).await).await;
        } else if matches!(progress, Progress::NotStarted) || count_tables(context, &live).await? == 0 {
            remove_or_warn(context, &SideDatabase::beside(&live, deadline).await?, Ok(live)).await;
        } else {
            in_place::delete_data(context, &live, deadline).await?;
        }
        let done = if let Progress::Finished { summary, .. } = progress { summary } else { "not restored".into() };
        Ok(Applied::Accepted { evidence: format!("{done}; the database is empty again") })
    }

    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let ReadyContext { context, subject, .. } = ready;
        let observed = self.try_observe(context).await.unwrap_or_else(ActionError::into_observed);
        let mut findings = vec![Finding::from_observed(subject, observed)];
        // `psql` sends a plain dump as it is.
        if let Ok(server) = self.connect(context).await
            && !matches!(self.check_format(), Ok(DumpFormat::Plain))
        {
            let versions = async { compare_versions(&self.tools(context)?, &server, "pg_restore", subject).await };
            findings.push(
                versions.await.unwrap_or_else(|failure| Finding::from_observed(subject, failure.into_observed())),
            );
        }
        Ok(findings)
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}

//! Saves and rebuilds a MariaDB server through a dump, since MariaDB cannot clone itself. [`super::definitions`] writes
//! the definitions and the accounts, [`super::snapshot`] the rows, and `mariadb` loads them.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::fs;
use tokio::io::{AsyncWrite, AsyncWriteExt, BufWriter};
use tokio::process::Command;

use super::definitions::Definitions;
use super::exchange::unless_silent;
use super::manifest::Manifest;
use super::programs::{CLIENT, command, finish};
use super::snapshot::{Output, Snapshot, is_worth_repeating};
use crate::mysql::client::{Session, quote, quote_identifier, setup};
use crate::mysql::server::events::{self, Events};
use crate::mysql::server::gtid::Gtids;
use crate::mysql::server::variables::Variable;
use crate::sdk::action::progress;
use crate::sdk::action::progress::CopyMeter;
use crate::sdk::failure::{Failure, one_line};
use crate::sdk::host::process::Running;
use crate::sdk::rejoin::room::RESERVE_BYTES;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};

const USER_SCHEMAS: &str = "SELECT SCHEMA_NAME FROM information_schema.SCHEMATA \
    WHERE SCHEMA_NAME NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')";
/// `mariadb-dump` ends at such a view. The server opens a view only for a column such as `TABLE_ROWS`.
const INVALID_VIEWS: &str = "SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME), TABLE_ROWS FROM information_schema.TABLES \
    WHERE TABLE_TYPE = 'VIEW' AND TABLE_COMMENT LIKE '%references invalid%' \
    AND TABLE_SCHEMA NOT IN ('sys', 'information_schema', 'performance_schema')";
/// Selects a row if the owner's limit could cut a result of `mariadb-dump` short. That program sets its own SQL mode, time
/// zone and timeouts, but cannot be told to lift this.
const LIMITS_QUERY: &str = "SELECT @@global.sql_select_limit FROM DUAL WHERE @@global.sql_select_limit < 18446744073709551615 \
    AND @@global.sql_select_limit < (SELECT COUNT(*) FROM information_schema.COLUMNS) + (SELECT COUNT(*) FROM mysql.proc) \
    + (SELECT SUM(TABLE_ROWS) FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'mysql')";
const SIZE_QUERY: &str = "SELECT SUM(DATA_LENGTH) AS bytes FROM information_schema.TABLES";
/// An empty schema that exists while the server's data is being replaced.
pub(super) const INCOMPLETE_MARKER: &str = "failoverd_incomplete_copy";
/// Progress is reported in steps of this size.
const PROGRESS_MIB: u64 = 8;
/// Free space is checked after so many bytes.
const CHUNK_BYTES: usize = 1 << 20;
/// A copy that has met a change of the schema starts anew, after a pause for the rest of that migration.
const MAX_COPIES: u32 = 3;
const PAUSE_BETWEEN_COPIES: Duration = Duration::from_secs(5);

/// Fails if a view would end the dump of a source.
pub(crate) async fn check_views(source: &mut Session) -> Result<(), Failure> {
    let Some(view) = source.query(INVALID_VIEWS).await?.pop() else { return Ok(()) };
    Err(Failure::refused(format!(
        "the view {} is invalid, so the primary cannot be copied; repair or drop it",
        view.first()
    )))
}

/// Fails if `mariadb-dump` would leave out definitions or accounts without an error.
pub(crate) async fn check_limits(server: &mut Session) -> Result<(), Failure> {
    let Some(limit) = server.query(LIMITS_QUERY).await?.pop() else { return Ok(()) };
    Err(Failure::refused(format!(
        "{} has sql_select_limit = {}, so a dump could be incomplete; run `SET GLOBAL sql_select_limit = DEFAULT` there",
        server.address.host,
        limit.first()
    )))
}

/// Returns roughly the size of a dump.
pub(crate) async fn estimate_bytes(server: &mut Session) -> Result<u64, Failure> {
    Ok(server.query(SIZE_QUERY).await?.pop().unwrap_or_default().number("bytes"))
}

/// Dumps all of the source but its rows, to find what would end the copy while the server still has its data.
pub(crate) async fn rehearse(source: &Session) -> Result<(), Failure> {
    let result = Definitions::read(source, &[]).await;
    result.map(drop).map_err(|error| Failure::refused(format!("the primary cannot be copied: {error}")))
}

/// A file or a loader that takes a dump, and reports its progress.
struct Transfer<'a, W> {
    sink: &'a mut W,
    /// The directory that must keep free space.
    disk: Option<&'a Path>,
    expected_bytes: u64,
    total: u64,
    report_at_mib: u64,
    meter: CopyMeter,
}

impl<'a, W> Transfer<'a, W> {
    fn new(sink: &'a mut W, disk: Option<&'a Path>, expected_bytes: u64) -> Self {
        Self { sink, disk, expected_bytes, total: 0, report_at_mib: 0, meter: CopyMeter::start() }
    }
}

impl<W: AsyncWrite + Unpin> Output for Transfer<'_, W> {
    async fn write(&mut self, statements: &[u8]) -> io::Result<()> {
        for chunk in statements.chunks(CHUNK_BYTES) {
            if let Some(directory) = self.disk {
                let space = rustix::fs::statvfs(directory)?;
                if space.f_bavail.saturating_mul(space.f_frsize) < RESERVE_BYTES {
                    return Err(io::Error::other("less than 256 MiB would be left free"));
                }
            }
            unless_silent(self.sink.write_all(chunk)).await?;
            self.total += chunk.len() as u64;
            if self.total >> 20 >= self.report_at_mib {
                let phase = if self.disk.is_some() { "saving its data" } else { "copying the source" };
                progress::report(&format!("{phase}: {}", self.meter.describe(self.total, self.expected_bytes)));
                self.report_at_mib = (self.total >> 20) + PROGRESS_MIB;
            }
        }
        Ok(())
    }
}

/// Dumps a server, and returns the position of its snapshot and what the dump must hold.
async fn dump(
    server: &Session,
    ignored_views: &[String],
    mut transfer: Transfer<'_, impl AsyncWrite + Unpin>,
) -> io::Result<(Gtids, Manifest)> {
    let mut snapshot = Snapshot::take(server).await?;
    let definitions = snapshot.with_its_schema(Definitions::read(server, ignored_views)).await?;
    for view in ignored_views {
        transfer.write(format!("-- Left out, because it is invalid: the view {}\n", one_line(view)).as_bytes()).await?;
    }
    // The statements of `mariadb-dump` change some of the settings, so they are made again for the rows.
    for part in [setup::loader().as_bytes(), &definitions.before_rows, setup::loader().as_bytes()] {
        transfer.write(part).await?;
    }
    let rows_at = transfer.total;
    let tables = snapshot.write_rows(&mut transfer).await?;
    let (position, catalog) = (snapshot.position.clone(), std::mem::take(&mut snapshot.catalog));
    drop(snapshot);
    transfer.write(&definitions.after_rows).await?;
    let note = format!("-- SET GLOBAL gtid_slave_pos={};\n", quote(&position.last_per_domain()));
    transfer.write(note.as_bytes()).await?;
    unless_silent(transfer.sink.flush()).await?;
    Ok((position, Manifest { catalog, tables, rows_at, total_bytes: transfer.total }))
}

/// A dump on the daemon's machine that was read back.
pub(crate) struct SavedDump {
    pub(crate) path: PathBuf,
    manifest: Manifest,
}

/// Dumps a fenced server to a file on the daemon's machine that only its owner can read.
pub(crate) async fn save(
    context: &ActionContext,
    server: &mut Session,
    directory: Option<&Path>,
    name: &str,
) -> ActionResult<SavedDump> {
    let directory = directory.ok_or_else(|| Failure::refused("there is no directory for them"))?;
    let (path, partial) = (directory.join(format!("{name}.sql")), directory.join(format!("{name}.sql.partial")));
    // Nobody can repair a view on a fenced server, and it holds no rows.
    let views: Vec<String> = server.query(INVALID_VIEWS).await?.iter().map(|row| row.first().to_owned()).collect();
    check_limits(server).await?;
    let expected_bytes = estimate_bytes(server).await?;
    let write = async {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).await?;
        let file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&partial).await?;
        let mut file = BufWriter::new(file);
        let (_, mut manifest) = dump(server, &views, Transfer::new(&mut file, Some(directory), expected_bytes)).await?;
        file.get_ref().sync_all().await?;
        manifest.catalog.remove_views(&views);
        manifest.check_saved(&partial, server).await?;
        fs::rename(&partial, &path).await?;
        fs::File::open(directory).await?.sync_all().await?;
        Ok(manifest)
    };
    let write = context.acquire_permit()?.spend(write);
    let result: io::Result<Manifest> = write.await;
    match result {
        Ok(manifest) => Ok(SavedDump { path, manifest }),
        Err(error) => {
            let _absent = fs::remove_file(&partial).await;
            Err(Failure::refused(one_line(&format!("cannot write {}: {error}", path.display()))).into())
        }
    }
}

/// Drops the user's schemas, and marks the server as incomplete. Like the dump, this must not reach the binary log.
async fn clear(context: &ActionContext, server: &mut Session) -> ActionResult<()> {
    // The session then waits for the whole copy.
    let mut sql = format!("{}; {}", setup::FOR_LOCAL_CHANGES, setup::FOR_LONG_WAIT);
    sql += &format!("; CREATE DATABASE IF NOT EXISTS {INCOMPLETE_MARKER}");
    let schemas = server.query(USER_SCHEMAS).await?;
    for schema in schemas.iter().filter(|schema| schema.first() != INCOMPLETE_MARKER) {
        sql += &format!("; DROP DATABASE {}", quote_identifier(schema.first()));
    }
    server.execute(context, &sql).await
}

fn loader(server: &Session, input: Stdio) -> Result<Command, Failure> {
    let mut loader = command(CLIENT, server)?;
    loader.args(["--binary-mode", "--max-allowed-packet=1G", &format!("--init-command={}", setup::FOR_IDLE_LOADER)]);
    loader.stdin(input).stdout(Stdio::null());
    Ok(loader)
}

/// Loads the saved dump again.
async fn restore(context: &ActionContext, server: &mut Session, saved: &SavedDump) -> ActionResult<()> {
    progress::report("loading its former data again");
    let file = fs::File::open(&saved.path).await.map_err(|error| Failure::refused(error.to_string()))?;
    let mut loader = loader(server, file.into_std().await.into())?;
    clear(context, server).await?;
    let load = context.acquire_permit()?.spend(async move {
        finish(Running::start(&mut loader)?, CLIENT).await?;
        saved.manifest.check_loaded(server).await
    });
    let result: io::Result<()> = load.await;
    Ok(result.map_err(|error| Failure::refused(error.to_string()))?)
}

/// Suspends the events that a dump has brought, and starts the scheduler again.
async fn settle_events(context: &ActionContext, server: &mut Session, was_scheduler_on: bool) -> ActionResult<()> {
    Events::fetch(server).await?.suspend(context, server).await?;
    if was_scheduler_on {
        server.execute(context, &Variable::EventScheduler.set("ON")).await?;
    }
    Ok(())
}

/// Clears the server, loads a dump of `source`, and reads it back. The inner result is that of the transfer.
async fn load(context: &ActionContext, server: &mut Session, source: &mut Session) -> ActionResult<io::Result<Gtids>> {
    let (mut loader, expected_bytes) = (loader(server, Stdio::piped())?, estimate_bytes(source).await?);
    clear(context, server).await?;
    let load = async move {
        let mut program = Running::start(&mut loader)?;
        let mut input = BufWriter::new(program.child.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?);
        // The loader ends when `input` is dropped. Its error explains a broken pipe.
        let feed = async move {
            match dump(source, &[], Transfer::new(&mut input, None, expected_bytes)).await {
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
                position => Ok(position),
            }
        };
        let (position, manifest) = tokio::try_join!(feed, finish(program, CLIENT))?.0?;
        manifest.check_loaded(server).await?;
        Ok(position)
    };
    let load = context.acquire_permit()?.spend(load);
    Ok(load.await)
}

/// Replaces the data of a fenced server with that of `source`, which had `known` before. The server's GTIDs are
/// replaced last. If the copy fails, the server gets the dump `saved` back.
pub(crate) async fn copy(
    context: &ActionContext,
    server: &mut Session,
    source: &mut Session,
    known: &Gtids,
    saved: Option<&SavedDump>,
) -> ActionResult<()> {
    let was_scheduler_on = events::is_scheduler_on(server).await?;
    if was_scheduler_on {
        server.execute(context, &Variable::EventScheduler.set("OFF")).await?;
    }
    // The source's session is idle during each transfer.
    source.query(setup::FOR_LONG_WAIT).await?;
    let mut result = load(context, server, source).await?;
    for _ in 1..MAX_COPIES {
        let Some(error) = result.as_ref().err().filter(|error| is_worth_repeating(error)) else { break };
        progress::report(&one_line(&format!("the copy starts anew, because {error}")));
        tokio::time::sleep(PAUSE_BETWEEN_COPIES).await;
        result = load(context, server, source).await?;
    }
    let unmark = format!("SET SESSION sql_log_bin = 0; DROP DATABASE {INCOMPLETE_MARKER}");
    let position = match result {
        Ok(position) => position,
        Err(error) => {
            let mut reason = one_line(&format!("the copy of the source failed: {error}"));
            let mut has_own_data = false;
            if let Some(saved) = saved {
                match restore(context, server, saved).await {
                    Ok(()) => has_own_data = true,
                    Err(error) => reason += &format!("; its own data could not be loaded again: {error}"),
                }
            }
            let mut settled = settle_events(context, server, was_scheduler_on).await;
            if has_own_data && settled.is_ok() {
                settled = server.execute(context, &unmark).await;
                reason += "; the server has its own data again";
            }
            if let Err(error) = settled {
                reason += &format!("; it stays marked as incomplete: {error}");
            }
            // Each copy reads all of the live primary, so the step does not repeat it.
            return Err(ActionError::refused(reason));
        }
    };
    Events::fetch(server).await?.disable_waiting(context, server).await?;
    let (state, position) = (quote(&known.union(&position).last_per_server()), quote(&position.last_per_domain()));
    let sql = format!("RESET MASTER; SET GLOBAL gtid_binlog_state = {state}; SET GLOBAL gtid_slave_pos = {position}");
    settle_events(context, server, was_scheduler_on).await?;
    server.execute(context, &format!("{sql}; {unmark}")).await
}

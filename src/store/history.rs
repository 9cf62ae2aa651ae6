//! Probe history, stored next to the state database in a file that may be lost at any time.
//!
//! Its owner writes it in batches, and nothing waits for those writes. It is synced only at its own checkpoints, so a
//! power failure loses the last few minutes and journal writes are not slowed down.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::{Connection, OpenFlags, params};

use super::schema;
use kernel::model::detection::histogram::Bucket;
use kernel::model::{CauseKind, Health, SampleRun, WallTime};

/// SQLite application ID of a history file: "hist" in ASCII.
const APPLICATION_ID: i32 = 0x6869_7374;
/// Free disk space reserved for the journal, which shares the disk and takes priority.
const JOURNAL_RESERVE_BYTES: u64 = 64 << 20;
/// When the file is too large, the oldest one in this many sample runs are evicted.
const EVICTION_DIVISOR: u32 = 10;
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

const SCHEMA: &str = "
CREATE TABLE stretch (
    id     INTEGER PRIMARY KEY,
    probe  TEXT    NOT NULL,
    began  INTEGER NOT NULL,
    ended  INTEGER NOT NULL,
    health TEXT    NOT NULL,
    cause  TEXT,
    looks  INTEGER NOT NULL,
    took   TEXT    NOT NULL
) STRICT;
CREATE INDEX stretch_ended ON stretch (ended);
CREATE VIEW log AS
    SELECT strftime('%Y-%m-%dT%H:%M:%fZ', began / 1000.0, 'unixepoch') AS began,
           strftime('%Y-%m-%dT%H:%M:%fZ', ended / 1000.0, 'unixepoch') AS ended,
           probe, health, cause, looks
    FROM stretch ORDER BY id;
";

/// An error opening, reading or writing the probe history.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the history {path}: {reason}")]
pub struct HistoryError {
    path: String,
    reason: String,
    kind: ErrorKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ErrorKind {
    /// The file is corrupt, or is not a history.
    Damaged,
    /// Another program holds a lock on it.
    Locked,
    Other,
}

impl HistoryError {
    fn new(path: &Path, reason: impl Into<String>) -> Self {
        Self { path: path.display().to_string(), reason: reason.into(), kind: ErrorKind::Other }
    }

    fn from_sqlite(path: &Path, error: &rusqlite::Error) -> Self {
        use rusqlite::ErrorCode::{DatabaseBusy, DatabaseCorrupt, DatabaseLocked, NotADatabase};
        let kind = match error.sqlite_error_code() {
            Some(DatabaseCorrupt | NotADatabase) => ErrorKind::Damaged,
            Some(DatabaseBusy | DatabaseLocked) => ErrorKind::Locked,
            _ => ErrorKind::Other,
        };
        Self { kind, ..Self::new(path, describe(error)) }
    }

    /// True if the operation can succeed once another program has released the file.
    pub(crate) fn is_locked(&self) -> bool {
        self.kind == ErrorKind::Locked
    }
}

/// Returns the path of the history file next to a state database.
pub fn history_path(state: &Path) -> PathBuf {
    schema::with_suffix(state, ".history")
}

/// The probe history of one daemon. Allows one writer and concurrent readers.
pub struct HistoryFile {
    connection: Connection,
    path: PathBuf,
    retention: Duration,
    max_bytes: u64,
    /// Offset that turns this process's sample run numbers into row IDs.
    id_offset: i64,
}

impl HistoryFile {
    /// Opens or creates the history. A corrupt or foreign file is moved aside, because nothing depends on it.
    /// `retention` bounds the age of a sample run and `max_bytes` their total size.
    ///
    /// # Errors
    /// Returns [`HistoryError`] if no usable file exists and none can be created.
    pub fn open(path: &Path, retention: Duration, max_bytes: u64) -> Result<Self, HistoryError> {
        let opened = open_connection(path).or_else(|error| {
            if error.kind != ErrorKind::Damaged {
                return Err(error);
            }
            tracing::warn!(%error, "the history cannot be used: it is moved aside, and a new one is started");
            fs::rename(path, schema::with_suffix(path, ".damaged")).map_err(|error| create_error(path, &error))?;
            for suffix in ["-wal", "-shm"] {
                drop(fs::remove_file(schema::with_suffix(path, suffix)));
            }
            open_connection(path)
        });
        let to_error = |error: rusqlite::Error| HistoryError::from_sqlite(path, &error);
        let connection = opened?;
        let id_offset =
            connection.query_row("SELECT coalesce(max(id), 0) FROM stretch", [], |row| row.get(0)).map_err(to_error)?;
        Ok(Self { connection, path: path.to_owned(), retention, max_bytes, id_offset })
    }

    /// Stores the sample runs, replacing earlier versions of them, and evicts data beyond the age and size limits.
    ///
    /// # Errors
    /// Returns [`HistoryError`] on failure, in which case nothing from this batch is stored.
    pub fn store(&mut self, runs: &[SampleRun], now: WallTime) -> Result<(), HistoryError> {
        let path = self.path.clone();
        let to_error = |error: rusqlite::Error| HistoryError::from_sqlite(&path, &error);
        if let Ok(stats) = rustix::fs::statvfs(path.parent().unwrap_or(Path::new("/")))
            && stats.f_bavail.saturating_mul(stats.f_frsize) < JOURNAL_RESERVE_BYTES
        {
            return Err(HistoryError::new(
                &path,
                "the disk is nearly full, and the rest is reserved for the journal; make room",
            ));
        }
        let transaction = self.connection.transaction().map_err(to_error)?;
        for run in runs {
            let id = self.id_offset.saturating_add(schema::to_sql_int(run.number));
            let mut insert = transaction
                .prepare_cached("INSERT OR REPLACE INTO stretch VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)")
                .map_err(to_error)?;
            let SampleRun { probe, from, to, health, cause, looks: checks, took: latencies, .. } = run;
            let cause = cause.map(CauseKind::as_str);
            insert
                .execute(params![
                    id,
                    probe.as_str(),
                    from.0,
                    to.0,
                    health.to_string(),
                    cause,
                    checks,
                    encode_latencies(latencies)
                ])
                .map_err(to_error)?;
        }
        transaction.execute("DELETE FROM stretch WHERE ended < ?1", [now.minus(self.retention).0]).map_err(to_error)?;
        transaction.commit().map_err(to_error)?;
        self.enforce_size_limit().map_err(to_error)
    }

    fn enforce_size_limit(&self) -> rusqlite::Result<()> {
        let pragma = |name| self.connection.pragma_query_value(None, name, |row| row.get::<_, i64>(0));
        let size = |pages: i64, page_size: i64| u64::try_from(pages.saturating_mul(page_size)).unwrap_or_default();
        let page_size = pragma("page_size")?;
        // Evict a tenth per call. If that is not enough, the next call evicts more.
        if size(pragma("page_count")? - pragma("freelist_count")?, page_size) > self.max_bytes {
            self.connection.execute(
                "DELETE FROM stretch WHERE id IN (SELECT id FROM stretch ORDER BY ended LIMIT
                 (SELECT count(*) / ?1 + 1 FROM stretch))",
                [EVICTION_DIVISOR],
            )?;
        }
        if pragma("freelist_count")? > 0 {
            // Each step frees one page.
            let mut vacuum = self.connection.prepare("PRAGMA incremental_vacuum")?;
            let mut steps = vacuum.query([])?;
            while steps.next()?.is_some() {}
        }
        Ok(())
    }
}

/// Reads the sample runs that overlap a time window, oldest first.
pub fn read_history(path: &Path, from: Option<i64>, to: Option<i64>) -> Result<Vec<SampleRun>, HistoryError> {
    if !path.exists() {
        let reason =
            "there is no such file; it is kept by a daemon that runs with this state, unless history.keep is 0s";
        return Err(HistoryError::new(path, reason));
    }
    let to_error = |error: rusqlite::Error| HistoryError::from_sqlite(path, &error);
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(path, flags).map_err(to_error)?;
    connection.busy_timeout(BUSY_TIMEOUT).map_err(to_error)?;
    check_application_id(&connection, path)?;
    let mut statement = connection
        .prepare("SELECT id, probe, began, ended, health, cause, looks, took FROM stretch WHERE ended >= ?1 AND began <= ?2 ORDER BY began")
        .map_err(to_error)?;
    let rows = statement.query_map([from.unwrap_or(0), to.unwrap_or(i64::MAX)], |row| {
        let text = |index| row.get::<_, Option<String>>(index).map(Option::unwrap_or_default);
        let health = text(4)?;
        let run = SampleRun {
            number: u64::try_from(row.get::<_, i64>(0)?).unwrap_or_default(),
            probe: text(1)?.into(),
            from: WallTime(row.get(2)?),
            to: WallTime(row.get(3)?),
            health: parse_variant(&health).unwrap_or(Health::Unknown),
            cause: parse_variant(&text(5)?),
            looks: row.get(6)?,
            took: decode_latencies(&text(7)?),
        };
        Ok((run, parse_variant::<Health>(&health).is_some()))
    });
    let mut runs = Vec::new();
    for row in rows.map_err(to_error)? {
        let (run, is_valid) = row.map_err(to_error)?;
        if !is_valid {
            return Err(HistoryError::new(path, format!("row {} has an invalid health", run.number)));
        }
        runs.push(run);
    }
    Ok(runs)
}

fn open_connection(path: &Path) -> Result<Connection, HistoryError> {
    let to_error = |error: rusqlite::Error| HistoryError::from_sqlite(path, &error);
    let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    match created {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(create_error(path, &error)),
    }
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(path, flags).map_err(to_error)?;
    connection.busy_timeout(BUSY_TIMEOUT).map_err(to_error)?;
    if fs::metadata(path).is_ok_and(|stats| stats.len() == 0) {
        connection.pragma_update(None, "auto_vacuum", "INCREMENTAL").map_err(to_error)?;
        connection.pragma_update(None, "application_id", APPLICATION_ID).map_err(to_error)?;
        connection.execute_batch(SCHEMA).map_err(to_error)?;
    }
    check_application_id(&connection, path)?;
    connection.pragma_update_and_check(None, "journal_mode", "wal", |_| Ok(())).map_err(to_error)?;
    connection.pragma_update(None, "synchronous", "NORMAL").map_err(to_error)?;
    connection.pragma_update_and_check(None, "journal_size_limit", 4 << 20, |_| Ok(())).map_err(to_error)?;
    Ok(connection)
}

fn check_application_id(connection: &Connection, path: &Path) -> Result<(), HistoryError> {
    let application_id: rusqlite::Result<i32> = connection.pragma_query_value(None, "application_id", |row| row.get(0));
    match application_id {
        Ok(APPLICATION_ID) => Ok(()),
        Ok(_) => Err(HistoryError {
            kind: ErrorKind::Damaged,
            ..HistoryError::new(path, "this is not a history of failoverd")
        }),
        Err(error) => Err(HistoryError::from_sqlite(path, &error)),
    }
}

fn create_error(path: &Path, error: &io::Error) -> HistoryError {
    HistoryError::new(path, format!("it cannot be created: {error}"))
}

/// Describes a SQLite error. The advice never asks for a restore, because the history is disposable.
fn describe(error: &rusqlite::Error) -> String {
    match error.sqlite_error_code() {
        Some(rusqlite::ErrorCode::DiskFull) => format!("no space is left ({error}); make room"),
        Some(rusqlite::ErrorCode::DatabaseCorrupt | rusqlite::ErrorCode::NotADatabase) => {
            format!("it is damaged ({error}); remove it, and a new one is created at the next start")
        }
        _ => error.to_string(),
    }
}

fn parse_variant<T: serde::de::DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_value(serde_json::Value::String(text.to_owned())).ok()
}

/// Encodes latency buckets and their counts, as in `12:40 17:2`.
fn encode_latencies(latencies: &[(Bucket, u32)]) -> String {
    let encode_pair = |(bucket, count): &(Bucket, u32)| format!("{}:{count}", bucket.index());
    latencies.iter().map(encode_pair).collect::<Vec<_>>().join(" ")
}

fn decode_latencies(text: &str) -> Vec<(Bucket, u32)> {
    let decode_pair = |pair: &str| {
        let (index, count) = pair.split_once(':')?;
        Some((Bucket::from_index(index.parse().ok()?)?, count.parse().ok()?))
    };
    text.split_whitespace().filter_map(decode_pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MILLIS: i64 = 86_400_000;

    fn sample_run(number: u64, from: i64, checks: u32) -> SampleRun {
        SampleRun {
            number,
            probe: "api".into(),
            from: WallTime(from),
            to: WallTime(from + 1000),
            health: Health::Down,
            cause: Some(CauseKind::Timeout),
            looks: checks,
            took: vec![
                (Bucket::from_duration(Duration::from_millis(10)), 1),
                (Bucket::from_duration(Duration::from_secs(1)), checks - 1),
            ],
        }
    }

    fn open_history(path: &Path, max_bytes: u64) -> HistoryFile {
        HistoryFile::open(path, Duration::from_secs(30 * 86_400), max_bytes).expect("a history")
    }

    fn read_all(path: &Path) -> Vec<SampleRun> {
        read_history(path, None, None).expect("readable")
    }

    #[test]
    fn stored_runs_round_trip_and_update_in_place() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("state.db.history");
        let mut file = open_history(&path, 1 << 20);
        file.store(&[sample_run(1, 1000, 5), sample_run(2, 3000, 2)], WallTime(5000)).expect("kept");
        file.store(&[sample_run(2, 3000, 9)], WallTime(5000)).expect("kept");
        assert_eq!(read_all(&path), [sample_run(1, 1000, 5), sample_run(2, 3000, 9)]);
        assert_eq!(read_history(&path, Some(2500), Some(9000)).expect("readable").len(), 1);
        drop(file);
        // A new process restarts its numbering but does not overwrite earlier rows.
        open_history(&path, 1 << 20).store(&[sample_run(1, 9000, 3)], WallTime(9000)).expect("kept");
        let checks: Vec<u32> = read_all(&path).iter().map(|run| run.looks).collect();
        assert_eq!(checks, [5, 9, 3]);
    }

    #[test]
    fn expired_runs_are_deleted() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("h");
        let mut file = open_history(&path, 1 << 20);
        file.store(&[sample_run(1, 0, 5), sample_run(2, 10 * DAY_MILLIS, 6)], WallTime(29 * DAY_MILLIS)).expect("kept");
        assert_eq!(read_all(&path).len(), 2);
        file.store(&[], WallTime(31 * DAY_MILLIS)).expect("kept");
        assert_eq!(read_all(&path), [sample_run(2, 10 * DAY_MILLIS, 6)]);
    }

    #[test]
    fn file_stays_within_size_limit() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("h");
        let mut file = open_history(&path, 256 << 10);
        for batch in 0..200_u64 {
            let batch: Vec<SampleRun> = (0..100)
                .map(|index| batch * 100 + index)
                .map(|index| sample_run(index + 1, index as i64 * 1000, 3))
                .collect();
            file.store(&batch, WallTime(0)).expect("kept");
        }
        drop(file);
        let size = fs::metadata(&path).expect("a file").len();
        assert!(size <= (256 << 10) + (64 << 10), "{size}");
        let remaining = read_all(&path);
        assert!(remaining.len() > 1000, "{}", remaining.len());
        assert_eq!(remaining.last().map(|run| run.number), Some(20_000), "the oldest goes first");
    }

    #[test]
    fn corrupt_or_foreign_file_is_moved_aside() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("h");
        fs::write(&path, "this is no database, however long it is ".repeat(200)).expect("written");
        open_history(&path, 1 << 20).store(&[sample_run(1, 0, 5)], WallTime(0)).expect("kept");
        assert_eq!(read_all(&path).len(), 1);
        assert!(dir.path().join("h.damaged").exists());
        let missing_path = dir.path().join("gone/h");
        let reason = HistoryFile::open(&missing_path, ONE_DAY, 1).err().expect("nowhere").to_string();
        assert!(reason.contains("cannot be created"), "{reason}");
        let reason = read_history(&missing_path, None, None).expect_err("nowhere").to_string();
        assert!(reason.contains("there is no such file"), "{reason}");
    }

    const ONE_DAY: Duration = Duration::from_secs(86_400);
}

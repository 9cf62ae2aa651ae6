//! Creates, opens and validates the SQLite database file, and explains its errors to the operator.

use std::fs::{self, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::wal::CheckpointMode;
use rusqlite::{Connection, ErrorCode, OpenFlags};

use kernel::model::JournalFormat;
use providers::sdk::traits::JournalError;

/// SQLite application ID of a state database: "fail" in ASCII.
const APPLICATION_ID: i32 = 0x6661_696c;

/// Schema version of a newly created database.
const INITIAL_VERSION: i64 = 1;
/// Schema version set by the first record that an older release cannot read
/// ([`kernel::journal::state::grants::Grants::needs_concurrent_runs`]).
const VERSION_CONCURRENT_RUNS: i64 = 2;
/// Schema version of a database whose oldest records are archived.
pub(super) const VERSION_ARCHIVE: i64 = 3;
/// Schema version set by the first record that skips epochs.
const VERSION_SKIPPED_EPOCHS: i64 = 4;
/// Schema version set by the first record in journal format 4.
const VERSION_TYPED_RECORDS: i64 = 5;
/// The newest schema version that this release can read.
const MAX_VERSION: i64 = VERSION_TYPED_RECORDS;
/// The database is vacuumed at startup if its free pages exceed both this number and its used pages.
const VACUUM_MIN_FREE_PAGES: i64 = 10_000;

/// Maximum time that another process (a `sqlite3` shell, a backup) may block a write.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);

/// File systems on which neither SQLite's WAL nor a lock is reliable: a client that loses its connection to the server
/// silently loses its locks.
const NETWORK_FILE_SYSTEMS: [(u32, &str); 6] = [
    (0x0000_6969, "NFS"),
    (0xff53_4d42, "CIFS"),
    (0xfe53_4d42, "SMB"),
    (0x0000_517b, "SMB"),
    (0x00c3_6400, "Ceph"),
    (0x5346_414f, "AFS"),
];

const SCHEMA: &str = "
CREATE TABLE meta (key TEXT PRIMARY KEY NOT NULL, value TEXT NOT NULL) STRICT;
CREATE TABLE journal (
    seq      INTEGER PRIMARY KEY CHECK (seq > 0),
    at       INTEGER NOT NULL,
    entry    TEXT    NOT NULL,
    checksum TEXT    NOT NULL
) STRICT;
CREATE TABLE outbox (
    id       INTEGER PRIMARY KEY AUTOINCREMENT,
    route    TEXT    NOT NULL,
    notice   TEXT    NOT NULL,
    attempts INTEGER NOT NULL DEFAULT 0,
    given_up INTEGER NOT NULL DEFAULT 0,
    reason   TEXT
) STRICT;
CREATE INDEX outbox_pending ON outbox (id) WHERE given_up = 0;
CREATE VIEW log AS
    SELECT seq,
           strftime('%Y-%m-%dT%H:%M:%fZ', at / 1000.0, 'unixepoch') AS time,
           json_extract(entry, '$.kind') AS kind,
           json_remove(entry, '$.kind') AS entry
    FROM journal ORDER BY seq;
";

/// Tables added after the first version, which older releases ignore. They are created if missing.
const ADDED_TABLES: &str = "
CREATE TABLE IF NOT EXISTS outbox_handed_over (
    id   INTEGER PRIMARY KEY NOT NULL,
    copy INTEGER NOT NULL
) STRICT;
CREATE TABLE IF NOT EXISTS outbox_threads (
    route    TEXT NOT NULL,
    incident TEXT NOT NULL,
    thread   TEXT NOT NULL,
    PRIMARY KEY (route, incident)
) STRICT;
CREATE TABLE IF NOT EXISTS outbox_alerts (
    route  TEXT NOT NULL,
    key    TEXT NOT NULL,
    notice TEXT NOT NULL,
    PRIMARY KEY (route, key)
) STRICT;
";

/// Appends a suffix to a path: `state.db` → `state.db-wal`.
pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

pub(super) fn open_error(path: &Path, reason: impl Into<String>) -> JournalError {
    JournalError::Open { path: path.display().to_string(), reason: reason.into() }
}

/// Resolves the database path to its canonical form, so that two daemons given different names for one file contend for
/// the same lock.
pub(super) fn resolve_path(path: &Path) -> Result<PathBuf, JournalError> {
    let user = rustix::process::geteuid().as_raw();
    let name = path
        .file_name()
        .ok_or_else(|| open_error(path, "this does not name a file; write sqlite:/DIRECTORY/state.db"))?;
    let parent = match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => Path::new("/"),
    };
    let directory = parent.canonicalize().map_err(|error| {
        let directory = parent.display();
        open_error(path, match error.kind() {
            io::ErrorKind::NotFound => format!(
                "the directory {directory} does not exist; create it (`install -d -m 0700 -o USER {directory}`), or let systemd do so with StateDirectory=failoverd"
            ),
            _ => format!("the directory {directory} cannot be reached by uid {user}: {error}"),
        })
    })?;
    if !directory.is_dir() {
        return Err(open_error(path, format!("{} is not a directory", directory.display())));
    }
    let resolved = directory.join(name);
    match fs::metadata(&resolved) {
        Ok(metadata) if metadata.is_dir() => {
            Err(open_error(path, "this is a directory; name a file in it, for example state.db"))
        }
        Ok(metadata) if !metadata.is_file() => Err(open_error(path, "this is not a plain file")),
        Ok(_) => resolved.canonicalize().map_err(|error| open_error(path, error.to_string())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(resolved),
        Err(error) => Err(open_error(path, format!("it cannot be reached by uid {user}: {error}"))),
    }
}

/// Refuses network file systems.
pub(super) fn require_local(path: &Path) -> Result<(), JournalError> {
    let directory = path.parent().unwrap_or(Path::new("/"));
    // If statfs fails, the lock and the database will report a better error.
    let Ok(stats) = rustix::fs::statfs(directory) else { return Ok(()) };
    // The magic numbers are 32 bits wide. The field is wider and signed on some platforms.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let magic = stats.f_type as u32;
    match NETWORK_FILE_SYSTEMS.iter().find(|(network_magic, _)| *network_magic == magic) {
        None => Ok(()),
        Some((_, name)) => Err(open_error(
            path,
            format!(
                "{} is on {name}, a network file system, where locks may be lost unnoticed; put the state on a local disk or a block volume (EBS, not EFS)",
                directory.display()
            ),
        )),
    }
}

/// Creates an empty database. The caller must hold the lock. The file gets its final name only when complete, so an
/// empty or partial file under that name was never written by failoverd.
pub(super) fn create(path: &Path) -> Result<(), JournalError> {
    let wal = with_suffix(path, "-wal");
    if wal.exists() {
        return Err(open_error(
            path,
            format!(
                "the database is gone, but {} is there, which holds a part of it; restore the database, or remove both",
                wal.display()
            ),
        ));
    }
    let temp_path = with_suffix(path, ".new");
    let create_error = |error: &dyn std::fmt::Display| open_error(path, format!("cannot create it: {error}"));
    for leftover in [temp_path.clone(), with_suffix(&temp_path, "-journal")] {
        match fs::remove_file(&leftover) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(create_error(&error)),
            _ => {}
        }
    }
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&temp_path)
        .map_err(|error| create_error(&error))?;
    let initialized = (|| {
        let mut connection = Connection::open_with_flags(&temp_path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
        connection.pragma_update(None, "application_id", APPLICATION_ID)?;
        let transaction = connection.transaction()?;
        transaction.execute_batch(SCHEMA)?;
        transaction.execute("INSERT INTO meta VALUES ('schema', ?1)", [INITIAL_VERSION.to_string()])?;
        transaction.execute(
            "INSERT INTO meta VALUES ('created_by', ?1)",
            [concat!("failoverd ", env!("CARGO_PKG_VERSION"))],
        )?;
        transaction.commit()?;
        connection.close().map_err(|(_, error)| error)
    })();
    initialized.map_err(|error: rusqlite::Error| create_error(&describe(&error)))?;
    fs::rename(&temp_path, path).map_err(|error| create_error(&error))?;
    // The rename is durable only after the directory is synced.
    let directory = fs::File::open(path.parent().unwrap_or(Path::new("/"))).map_err(|error| create_error(&error))?;
    directory.sync_all().map_err(|error| create_error(&error))
}

/// Opens an existing database for writing and validates it. The caller must hold the lock.
pub(super) fn open(path: &Path) -> Result<Connection, JournalError> {
    let to_error = |error: rusqlite::Error| open_error(path, describe(&error));
    restrict_permissions(path)?;
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(path, flags).map_err(to_error)?;
    connection.busy_timeout(BUSY_TIMEOUT).map_err(to_error)?;
    check_version(&connection, path)?;
    if connection.is_readonly("main").map_err(to_error)? {
        let user = rustix::process::geteuid().as_raw();
        return Err(open_error(
            path,
            format!("it is read-only for uid {user}; give it to the user that runs failoverd (chown), mode 0600"),
        ));
    }
    let mode: String =
        connection.pragma_update_and_check(None, "journal_mode", "wal", |row| row.get(0)).map_err(to_error)?;
    if !mode.eq_ignore_ascii_case("wal") {
        return Err(open_error(
            path,
            format!(
                "the write-ahead log cannot be used here (journal_mode is {mode}); does the file system support shared memory?"
            ),
        ));
    }
    connection.pragma_update(None, "synchronous", "FULL").map_err(to_error)?;
    connection.pragma_update(None, "foreign_keys", true).map_err(to_error)?;
    connection.pragma_update(None, "trusted_schema", false).map_err(to_error)?;
    // SQLite discards the errors of automatic checkpoints, so we checkpoint ourselves and check the result.
    connection.pragma_update(None, "wal_autocheckpoint", 0).map_err(to_error)?;
    check_integrity(&connection, path)?;
    connection.execute_batch(ADDED_TABLES).map_err(to_error)?;
    // Unsynced data from a killed process is readable from the page cache but may be lost in a power failure. Force it
    // to disk before any decision depends on it.
    connection.wal_checkpoint_v2(Some(c"main"), CheckpointMode::FULL).map_err(to_error)?;
    Ok(connection)
}

/// Raises the schema version, so that an older release reports a version mismatch instead of an illegal record.
pub(super) fn raise_version(connection: &Connection, version: i64) -> rusqlite::Result<()> {
    let sql = "UPDATE meta SET value = ?1 WHERE key = 'schema' AND CAST(value AS INTEGER) < ?2";
    connection.prepare_cached(sql)?.execute(rusqlite::params![version.to_string(), version]).map(drop)
}

/// Returns the oldest schema version whose readers know this journal format.
pub(super) fn version_for(format: JournalFormat) -> i64 {
    match format {
        JournalFormat::SerialRuns => INITIAL_VERSION,
        JournalFormat::ConcurrentRuns => VERSION_CONCURRENT_RUNS,
        JournalFormat::SkippedEpochs => VERSION_SKIPPED_EPOCHS,
        _ => VERSION_TYPED_RECORDS,
    }
}

/// Reclaims the space that archived records occupied. The cost is proportional to the remaining data.
pub(super) fn vacuum_if_sparse(connection: &Connection) -> rusqlite::Result<()> {
    let pages = |name| connection.pragma_query_value::<i64, _>(None, name, |row| row.get(0));
    let (free_pages, total_pages) = (pages("freelist_count")?, pages("page_count")?);
    if free_pages > VACUUM_MIN_FREE_PAGES && free_pages * 2 > total_pages {
        connection.execute_batch("VACUUM")?;
        connection.wal_checkpoint_v2(Some(c"main"), CheckpointMode::TRUNCATE)?;
    }
    Ok(())
}

/// Opens an existing database read-only.
pub(super) fn open_read_only(path: &Path) -> Result<Connection, JournalError> {
    if !path.exists() {
        return Err(open_error(path, "there is no such file; has the daemon ever run with this state?"));
    }
    let to_error = |error: rusqlite::Error| {
        let hint = match error.sqlite_error_code() {
            Some(ErrorCode::CannotOpen | ErrorCode::ReadOnly | ErrorCode::PermissionDenied) => {
                "; run this as root or as the daemon's user, or copy the file and its -wal to where you may write"
            }
            _ => "",
        };
        open_error(path, format!("{}{hint}", describe(&error)))
    };
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let mut connection = Connection::open_with_flags(path, flags).map_err(to_error)?;
    // SQLite reads the WAL next to the file and creates it if it is missing. On read-only media that is impossible and
    // also unnecessary, because nothing else can write there. <https://www.sqlite.org/wal.html#read_only_databases>
    let readable = connection.query_row("SELECT count(*) FROM sqlite_master", [], |_| Ok(()));
    let has_no_wal = !with_suffix(path, "-wal").exists();
    if let Some(ErrorCode::CannotOpen | ErrorCode::ReadOnly) =
        readable.err().and_then(|error| error.sqlite_error_code())
        && has_no_wal
        && let Ok(mut uri) = url::Url::from_file_path(path)
    {
        uri.set_query(Some("immutable=1"));
        let flags = flags | OpenFlags::SQLITE_OPEN_URI;
        connection = Connection::open_with_flags(uri.as_str(), flags).map_err(to_error)?;
    }
    connection.busy_timeout(BUSY_TIMEOUT).map_err(to_error)?;
    check_version(&connection, path)?;
    Ok(connection)
}

/// Restricts the file to its owner, because it records every change and every operator. Rejects an empty file.
fn restrict_permissions(path: &Path) -> Result<(), JournalError> {
    let metadata = fs::metadata(path).map_err(|error| open_error(path, error.to_string()))?;
    if metadata.len() == 0 {
        return Err(open_error(
            path,
            "it is empty, which failoverd never leaves behind; restore it, or remove it to start afresh (this resets epochs and cool-downs)",
        ));
    }
    let open_to_others = metadata.permissions().mode() & 0o077 != 0;
    if open_to_others && metadata.uid() == rustix::process::geteuid().as_raw() {
        fs::set_permissions(path, Permissions::from_mode(0o600))
            .map_err(|error| open_error(path, format!("cannot set its mode to 0600: {error}")))?;
    }
    Ok(())
}

/// Checks that the database belongs to failoverd and has a supported schema version.
fn check_version(connection: &Connection, path: &Path) -> Result<(), JournalError> {
    let to_error = |error: rusqlite::Error| open_error(path, describe(&error));
    let application_id: i32 =
        connection.pragma_query_value(None, "application_id", |row| row.get(0)).map_err(to_error)?;
    if application_id != APPLICATION_ID {
        return Err(open_error(
            path,
            "it is not failoverd's: a database of another program, or no database; name another file in daemon.state",
        ));
    }
    let version: String = connection
        .query_row("SELECT value FROM meta WHERE key = 'schema'", [], |row| row.get(0))
        .map_err(|error| open_error(path, format!("its schema version cannot be read: {}", describe(&error))))?;
    match version.parse::<i64>() {
        Ok(INITIAL_VERSION..=MAX_VERSION) => Ok(()),
        Ok(newer) if newer > MAX_VERSION => Err(open_error(
            path,
            format!(
                "it was written by a newer failoverd (schema {newer}; failoverd {} knows schema {MAX_VERSION}); install that version again",
                env!("CARGO_PKG_VERSION")
            ),
        )),
        _ => Err(open_error(path, format!("its schema version is {version:?}, which no failoverd ever wrote"))),
    }
}

fn check_integrity(connection: &Connection, path: &Path) -> Result<(), JournalError> {
    let to_error = |error: rusqlite::Error| open_error(path, describe(&error));
    let mut statement = connection.prepare("PRAGMA quick_check(3)").map_err(to_error)?;
    let problems: Vec<String> =
        statement.query_map([], |row| row.get(0)).and_then(Iterator::collect).map_err(to_error)?;
    if problems.len() == 1 && problems[0] == "ok" {
        return Ok(());
    }
    Err(open_error(path, format!("it is damaged ({}); {RESTORE_HINT}", problems.join("; "))))
}

const RESTORE_HINT: &str = "restore it from a backup; an empty journal would grant old epochs again, so move it away only when no run can be under way";

/// Describes a SQLite error for the operator, with a remedy.
pub(super) fn describe(error: &rusqlite::Error) -> String {
    match error.sqlite_error_code() {
        Some(ErrorCode::DiskFull) => format!("no space is left ({error}); make room, then start failoverd again"),
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => {
            format!("another process keeps it locked ({error}); is a sqlite3 shell or a backup open on it?")
        }
        Some(ErrorCode::SystemIoFailure) => {
            let code = error.sqlite_error().map_or(0, |error| error.extended_code.get());
            format!("the disk or the file system failed ({error}, code {code}); check the kernel's log")
        }
        Some(ErrorCode::NotADatabase) => "it is not a SQLite database; name another file in daemon.state".to_owned(),
        Some(ErrorCode::DatabaseCorrupt) => format!("it is damaged ({error}); {RESTORE_HINT}"),
        Some(ErrorCode::CannotOpen | ErrorCode::PermissionDenied | ErrorCode::ReadOnly) => {
            let user = rustix::process::geteuid().as_raw();
            format!("it, or its directory, cannot be opened for writing by uid {user} ({error})")
        }
        _ => error.to_string(),
    }
}

/// Converts a sequence number or an epoch to SQLite's integer type, saturating.
pub(super) fn to_sql_int(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

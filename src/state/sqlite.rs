//! The embedded store: one file, one writer.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use rusqlite::wal::CheckpointMode;
use rusqlite::{Connection, ErrorCode, TransactionBehavior, params};

use super::archive;
use super::archivist::Archivist;
use super::chain::{self, Row, Tail};
use super::crash;
use super::lock::{Lock, SameFile};
use super::outbox::{self, SqliteOutbox};
use super::schema;
use crate::ports::{Addressed, Authority, Denied, Journal, JournalError, Outbox};
use kernel::journal::grants::Grants;
use kernel::journal::ledger::Ledger;
use kernel::model::{Epoch, Record, WallTime};

/// So many commits may wait in the write-ahead log before they are moved into the database: about
/// a megabyte, moved in a few milliseconds.
const COMMITS_PER_CHECKPOINT: u32 = 200;

/// A state that this process owns.
pub struct SqliteState {
    shared: Arc<Shared>,
}

/// A state that is ours, and was not read yet.
pub struct Claimed {
    lock: Lock,
    connection: Connection,
    path: PathBuf,
}

impl Claimed {
    /// Takes the state at `path` into possession, and creates it where there is none. Blocks on the disk.
    ///
    /// # Errors
    /// [`JournalError::Held`] where another process owns it, [`JournalError::Open`] where it cannot
    /// be used (with what to do).
    pub fn new(path: &Path) -> Result<Self, JournalError> {
        let path = schema::locate(path)?;
        schema::require_local(&path)?;
        let lock = Lock::take(&path)?;
        if !path.exists() {
            schema::create(&path)?;
        }
        let connection = schema::open(&path)?;
        if let Err(error) = schema::shrink(&connection) {
            tracing::warn!(state = %path.display(), "unused space is not given back: {}", schema::describe(&error));
        }
        Ok(Self { lock, connection, path })
    }

    /// What the records came to that are in the archive, and when the last of them was written: [`Claimed::read`]
    /// begins behind them.
    ///
    /// # Errors
    /// [`JournalError::Corrupt`] where that is not what was written.
    pub fn base(&self) -> Result<(Ledger, Option<WallTime>), JournalError> {
        let base = archive::base(&self.connection, &self.path.display().to_string())?;
        Ok((base.ledger, base.at))
    }

    /// Verifies all that is not in the archive, and hands each record on. Blocks for as long as that takes.
    ///
    /// # Errors
    /// [`JournalError::Corrupt`] where a record is not what was written.
    pub fn read(self, mut each: impl FnMut(Record)) -> Result<SqliteState, JournalError> {
        let Self { lock, connection, path } = self;
        let shown = path.display().to_string();
        let (tail, mut grants) = archive::end(&connection, &shown)?;
        let tail = chain::rows(&connection, &shown, (tail, u64::MAX), |record, _| {
            grants.apply(&record.entry);
            each(record);
        })?;
        let same = |path: &Path| SameFile::of(path).map_err(|error| schema::refuse(path, error.to_string()));
        let files = vec![same(&path)?, same(&schema::beside(&path, "-wal"))?];
        let highest = AtomicU64::new(tail.highest.0);
        let store = Mutex::new(Store { connection, tail, commits: 0, appends: 0 });
        let (doubt, grants) = (OnceLock::new(), Mutex::new(grants));
        Ok(SqliteState { shared: Arc::new(Shared { store, doubt, highest, grants, files, lock, path, shown }) })
    }
}

impl SqliteState {
    /// Takes the state at `path` into possession and verifies it, at once.
    ///
    /// # Errors
    /// As for [`Claimed::new`] and [`Claimed::read`].
    pub fn open(path: &Path) -> Result<Self, JournalError> {
        Claimed::new(path)?.read(drop)
    }

    /// Who held the state before and did not leave in order (crash, power failure, `kill -9`).
    pub fn left_behind(&self) -> Option<&str> {
        self.shared.lock.left_behind.as_deref()
    }

    /// What moves its old records away.
    pub fn archivist(&self) -> Archivist {
        Archivist::new(Arc::clone(&self.shared))
    }

    /// The file, by its one absolute name.
    pub fn path(&self) -> &Path {
        &self.shared.path
    }

    /// The three handles. The state is given back when the last of them is dropped.
    pub fn split(self) -> (SqliteJournal, SqliteOutbox, SqliteAuthority) {
        let shared = self.shared;
        (
            SqliteJournal { shared: Arc::clone(&shared) },
            SqliteOutbox { shared: Arc::clone(&shared) },
            SqliteAuthority { shared },
        )
    }
}

/// What the handles share.
pub(super) struct Shared {
    /// Declared before `lock`: the database is closed before the lock is given back.
    store: Mutex<Store>,
    /// Why nothing may be written or called any more. Set once, never cleared.
    doubt: OnceLock<String>,
    /// The highest epoch that is durably granted. Apart from `store`, so that a permit never waits
    /// for a disk.
    highest: AtomicU64,
    /// Which epochs may call; apart from `store` too.
    grants: Mutex<Grants>,
    /// The database and its log: the names must go on meaning the files that we write to.
    files: Vec<SameFile>,
    lock: Lock,
    pub(super) path: PathBuf,
    shown: String,
}

pub(super) struct Store {
    pub(super) connection: Connection,
    tail: Tail,
    commits: u32,
    appends: u64,
}

impl Shared {
    /// Why the store is in doubt; looks at the files too.
    fn in_doubt(&self) -> Option<String> {
        if self.doubt.get().is_none()
            && let Some(why) = self.files.iter().chain([&self.lock.identity]).find_map(SameFile::changed)
        {
            self.doubt_for(&why);
        }
        self.doubt.get().cloned()
    }

    fn doubt_for(&self, why: &str) {
        if self.doubt.set(why.to_owned()).is_ok() {
            tracing::error!(state = %self.shown, why, "the state store is in doubt: nothing more is written or started");
        }
    }

    /// Writes by `write`, once: any error puts the store in doubt for good.
    pub(super) fn write<T>(
        &self,
        write: impl FnOnce(&mut Store) -> Result<T, JournalError>,
    ) -> Result<T, JournalError> {
        if let Some(why) = self.in_doubt() {
            return Err(self.write_error(format!("nothing is written any more since: {why}")));
        }
        let mut store = self.store.lock().unwrap_or_else(PoisonError::into_inner);
        let written = write(&mut store).inspect_err(|error| self.doubt_for(&error.to_string()))?;
        store.commits += 1;
        if store.commits >= COMMITS_PER_CHECKPOINT {
            store.commits = 0;
            // What was written is on disk whatever happens here; only what comes next is refused.
            if let Err(error) = store.connection.wal_checkpoint_v2(Some(c"main"), CheckpointMode::PASSIVE)
                && !is_of_another_checkpoint(&error)
            {
                self.doubt_for(&format!("a checkpoint failed: {}", schema::describe(&error)));
            }
        }
        Ok(written)
    }

    /// Writes what can as well be written another time: a full disk, or somebody else's lock, is no reason for doubt.
    pub(super) fn write_at_leisure<T>(
        &self,
        write: impl FnOnce(&mut Connection) -> rusqlite::Result<T>,
    ) -> Result<T, JournalError> {
        if let Some(why) = self.in_doubt() {
            return Err(self.write_error(format!("nothing is written any more since: {why}")));
        }
        let mut store = self.store.lock().unwrap_or_else(PoisonError::into_inner);
        store.commits += 1;
        write(&mut store.connection).map_err(|error| {
            let told = schema::describe(&error);
            let passes = [ErrorCode::DiskFull, ErrorCode::DatabaseBusy, ErrorCode::DatabaseLocked];
            if !error.sqlite_error_code().is_some_and(|code| passes.contains(&code)) {
                self.doubt_for(&told);
            }
            self.write_error(told)
        })
    }

    /// Reads by `read`.
    pub(super) fn read<T>(&self, read: impl FnOnce(&Store) -> Result<T, JournalError>) -> Result<T, JournalError> {
        read(&self.store.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn write_error(&self, reason: impl Into<String>) -> JournalError {
        JournalError::Write { path: self.shown.clone(), reason: reason.into() }
    }

    pub(super) fn outbox_unreadable(&self, reason: &str) -> JournalError {
        JournalError::Open { path: self.shown.clone(), reason: format!("the outbox cannot be read: {reason}") }
    }

    pub(super) fn corrupt(&self, seq: u64, reason: impl Into<String>) -> JournalError {
        JournalError::Corrupt { path: self.shown.clone(), seq, reason: reason.into() }
    }

    fn append(&self, store: &mut Store, records: &[Record], notices: &[Addressed]) -> Result<(), JournalError> {
        store.appends += 1;
        let append = store.appends;
        let notices = self.texts(notices)?;
        let (rows, tail) = self.follow(&store.tail, records)?;
        let failed = |error: rusqlite::Error| self.write_error(schema::describe(&error));
        crash::point(format_args!("append:{append}:before"));
        rows.iter().for_each(|row| crash::point(format_args!("before:{}", kind(row))));
        // Immediate: whoever else writes is met here, before anything is written.
        let transaction = store.connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(failed)?;
        self.expect_tail(&transaction, &store.tail)?;
        {
            let mut insert = transaction
                .prepare_cached("INSERT INTO journal (seq, at, entry, checksum) VALUES (?1, ?2, ?3, ?4)")
                .map_err(failed)?;
            for row in &rows {
                insert.execute(params![row.seq, row.at, row.entry, row.checksum]).map_err(failed)?;
            }
        }
        let mut grants = self.grants.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut is_newer = false;
        for record in records {
            is_newer |= grants.is_of_second_format(&record.entry);
            grants.apply(&record.entry);
        }
        if is_newer {
            schema::raise(&transaction, schema::SIDE_BY_SIDE).map_err(failed)?;
        }
        outbox::insert(&transaction, &notices).map_err(failed)?;
        transaction.commit().map_err(failed)?;
        self.highest.store(tail.highest.0, Ordering::SeqCst);
        *self.grants.lock().unwrap_or_else(PoisonError::into_inner) = grants;
        store.tail = tail;
        rows.iter().for_each(|row| crash::point(format_args!("after:{}", kind(row))));
        crash::point(format_args!("append:{append}:after"));
        Ok(())
    }

    fn follow(&self, tail: &Tail, records: &[Record]) -> Result<(Vec<Row>, Tail), JournalError> {
        let mut tail = tail.clone();
        let mut rows = Vec::with_capacity(records.len());
        for record in records {
            let (row, next) = tail
                .follow(record)
                .map_err(|reason| self.write_error(format!("record {} was refused: {reason}", record.seq)))?;
            rows.push(row);
            tail = next;
        }
        Ok((rows, tail))
    }

    /// The journal on disk must end where we left it: nobody else may have written to it.
    fn expect_tail(&self, connection: &Connection, tail: &Tail) -> Result<(), JournalError> {
        let last: Option<(i64, String)> = {
            let failed = |error: rusqlite::Error| self.write_error(schema::describe(&error));
            let mut statement = connection
                .prepare_cached("SELECT seq, checksum FROM journal ORDER BY seq DESC LIMIT 1")
                .map_err(failed)?;
            let mut rows = statement.query([]).map_err(failed)?;
            match rows.next().map_err(failed)? {
                Some(row) => Some((row.get(0).map_err(failed)?, row.get(1).map_err(failed)?)),
                None => None,
            }
        };
        let ends = match &last {
            Some((seq, checksum)) => u64::try_from(*seq) == Ok(tail.seq) && *checksum == tail.checksum,
            None => tail.seq == 0,
        };
        if ends { Ok(()) } else { Err(self.corrupt(tail.seq, "it was changed by another process while we ran")) }
    }
}

/// Whoever else checkpoints (a backup, a shell) does our work; any other failure is the disk's.
/// (`SQLITE_BUSY` of <https://www.sqlite.org/c3ref/wal_checkpoint_v2.html>.)
pub(super) fn is_of_another_checkpoint(error: &rusqlite::Error) -> bool {
    error.sqlite_error_code() == Some(rusqlite::ErrorCode::DatabaseBusy)
}

/// The kind of a row's entry, as the crash points call it: serde writes the tag first.
fn kind(row: &Row) -> &str {
    row.entry.strip_prefix("{\"kind\":\"").and_then(|rest| rest.split('"').next()).unwrap_or("unknown")
}

/// The journal of an embedded store.
pub struct SqliteJournal {
    pub(super) shared: Arc<Shared>,
}

impl SqliteJournal {
    /// Where it ends.
    pub(super) fn tail(&self) -> Tail {
        self.shared.store.lock().unwrap_or_else(PoisonError::into_inner).tail.clone()
    }

    /// The same journal once more, to be read.
    pub(super) fn reader(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }

    /// These rows, also from the archive.
    pub(super) fn rows(&self, part: std::ops::RangeInclusive<u64>) -> Result<Vec<Row>, JournalError> {
        let mut rows = Vec::new();
        self.shared.read(|store| {
            chain::walk_rows(&store.connection, &self.shared.shown, part, |_, row| rows.push(row.clone()))
        })?;
        Ok(rows)
    }
}

impl Journal for SqliteJournal {
    fn sound(&self) -> Result<(), JournalError> {
        self.shared.in_doubt().map_or(Ok(()), |why| Err(self.shared.write_error(why)))
    }

    fn newest(&self) -> Option<(u64, String)> {
        let store = self.shared.store.lock().unwrap_or_else(PoisonError::into_inner);
        (store.tail.seq > 0).then(|| (store.tail.seq, store.tail.checksum.clone()))
    }

    fn append(&mut self, records: &[Record]) -> Result<(), JournalError> {
        if records.is_empty() {
            return Ok(());
        }
        self.shared.write(|store| self.shared.append(store, records, &[]))
    }

    /// In one transaction: the outbox is in the same file.
    fn append_and_tell(
        &mut self,
        records: &[Record],
        notices: &[Addressed],
        _outbox: &Mutex<dyn Outbox>,
    ) -> Result<(), JournalError> {
        if records.is_empty() && notices.is_empty() {
            return Ok(());
        }
        self.shared.write(|store| self.shared.append(store, records, notices))
    }

    fn replay(&mut self) -> Result<Vec<Record>, JournalError> {
        self.shared.read(|store| {
            let mut records = Vec::new();
            let tail = chain::walk(&store.connection, &self.shared.shown, |record, _| records.push(record))?;
            if tail == store.tail {
                Ok(records)
            } else {
                Err(self.shared.corrupt(tail.seq, "the journal was changed by another process while we ran"))
            }
        })
    }
}

/// Who may call, for a daemon that is alone: the newest epoch of each service in its own journal, as long as
/// the store is beyond doubt and still ours.
#[derive(Clone)]
pub struct SqliteAuthority {
    shared: Arc<Shared>,
}

impl SqliteAuthority {
    /// Why the store is in doubt, where it is.
    pub fn in_doubt(&self) -> Option<String> {
        self.shared.in_doubt()
    }

    /// The highest epoch that is durably granted; 0 where none is.
    pub fn highest(&self) -> Epoch {
        Epoch(self.shared.highest.load(Ordering::SeqCst))
    }
}

impl Authority for SqliteAuthority {
    fn permit(&self, epoch: Epoch) -> Result<(), Denied> {
        if let Some(why) = self.in_doubt() {
            return Err(Denied::StoreInDoubt(why));
        }
        let highest = self.highest();
        if epoch > highest || epoch == Epoch(0) {
            // S2: an epoch that is not in the journal was granted by nobody.
            return Err(Denied::StoreInDoubt(format!("epoch {epoch} is not granted in the journal")));
        }
        if self.shared.grants.lock().unwrap_or_else(PoisonError::into_inner).may_call(epoch) {
            Ok(())
        } else {
            Err(Denied::Overtaken { ours: epoch, highest })
        }
    }
}

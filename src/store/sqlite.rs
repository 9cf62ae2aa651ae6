//! The embedded SQLite store: one file, one writer.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use rusqlite::{Connection, TransactionBehavior, params};

use super::archive;
use super::archiver::Archiver;
use super::chain::{self, Row, Tail};
use super::crash;
use super::lock::{FileIdentity, Lock};
use super::outbox::{self, SqliteOutbox};
use super::shared::{Shared, Store};
use super::{read, reserve, schema};
use crate::store::journal::JournalStore;
use crate::sync::lock;
use kernel::journal::state::ledger::Ledger;
use kernel::model::{Epoch, JournalFormat, JournalRecord, WallTime};
use providers::sdk::traits::{AddressedNotice, Authority, Denied, JournalError, Outbox};

/// A SQLite store that this process owns.
pub struct SqliteState {
    shared: Arc<Shared>,
}

/// A store that this process has locked but not yet read.
pub struct LockedStore {
    lock: Lock,
    connection: Connection,
    path: PathBuf,
}

impl LockedStore {
    /// Locks the database at `path`, creating it if necessary. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns [`JournalError::Held`] if another process owns it, or [`JournalError::Open`], with a remedy, if it is
    /// unusable.
    pub fn new(path: &Path) -> Result<Self, JournalError> {
        let path = schema::resolve_path(path)?;
        schema::require_local(&path)?;
        let lock = Lock::acquire(&path)?;
        if !path.exists() {
            schema::create(&path)?;
        }
        let connection = schema::open(&path)?;
        if let Err(error) = schema::vacuum_if_sparse(&connection) {
            tracing::warn!(state = %path.display(), "unused space is not given back: {}", schema::describe(&error));
        }
        Ok(Self { lock, connection, path })
    }

    /// Returns the ledger of the archived records and the time of the last of them. [`LockedStore::verify`] continues
    /// from there.
    ///
    /// # Errors
    /// Returns [`JournalError::Corrupt`] if the stored snapshot was altered.
    pub fn archived_ledger(&self) -> Result<(Ledger, Option<WallTime>), JournalError> {
        let snapshot = archive::read_snapshot(&self.connection, &self.path.display().to_string())?;
        Ok((snapshot.ledger, snapshot.at))
    }

    /// Verifies all unarchived records and calls `visit` with each. Blocks until done.
    ///
    /// # Errors
    /// Returns [`JournalError::Corrupt`] if a record was altered.
    #[doc(hidden)]
    pub fn verify(self, mut visit: impl FnMut(JournalRecord)) -> Result<SqliteState, JournalError> {
        let Self { lock, connection, path } = self;
        let display_path = path.display().to_string();
        let (tail, mut grants) = archive::read_tail(&connection, &display_path)?;
        let tail = chain::scan_rows(&connection, &display_path, tail, u64::MAX, |record, _| {
            grants.track(&record.entry);
            visit(record);
        })?;
        let identify =
            |path: &Path| FileIdentity::from_path(path).map_err(|error| schema::open_error(path, error.to_string()));
        let files = vec![identify(&path)?, identify(&schema::with_suffix(&path, "-wal"))?];
        reserve::allocate(&schema::with_suffix(&path, "-wal"));
        let highest = AtomicU64::new(tail.highest_epoch.0);
        let store = Mutex::new(Store { connection, tail, commits: 0, appends: 0 });
        let (doubt, grants) = (OnceLock::new(), Mutex::new(grants));
        Ok(SqliteState {
            shared: Arc::new(Shared { store, doubt, highest_epoch: highest, grants, files, lock, path, display_path }),
        })
    }
}

impl SqliteState {
    /// Locks and verifies the database at `path` in one step.
    ///
    /// # Errors
    /// Same as [`LockedStore::new`] and [`LockedStore::verify`].
    pub fn open(path: &Path) -> Result<Self, JournalError> {
        LockedStore::new(path)?.verify(drop)
    }

    /// Returns the previous owner if it did not shut down cleanly (crash, power failure, `kill -9`).
    pub fn unclean_holder(&self) -> Option<&str> {
        self.shared.lock.unclean_holder.as_deref()
    }

    /// Returns a handle for archiving old records.
    pub fn archiver(&self) -> Archiver {
        Archiver::new(Arc::clone(&self.shared))
    }

    /// Returns the canonical path of the database.
    pub fn path(&self) -> &Path {
        &self.shared.path
    }

    /// Splits the store into its three handles. The lock is released when the last one is dropped.
    pub fn split(self) -> (SqliteJournal, SqliteOutbox, SqliteAuthority) {
        let shared = self.shared;
        (
            SqliteJournal { shared: Arc::clone(&shared) },
            SqliteOutbox { shared: Arc::clone(&shared) },
            SqliteAuthority { shared },
        )
    }
}

/// Returns the kind of a row's entry, for crash point names. Relies on serde writing the tag first.
fn entry_kind(row: &Row) -> &str {
    row.entry.strip_prefix("{\"kind\":\"").and_then(|rest| rest.split('"').next()).unwrap_or("unknown")
}

/// The journal of an embedded store.
pub struct SqliteJournal {
    pub(super) shared: Arc<Shared>,
}

impl SqliteJournal {
    /// Returns the end of the chain.
    pub(super) fn tail(&self) -> Tail {
        lock(&self.shared.store).tail.clone()
    }

    /// Returns a second handle to the same journal, for reading.
    pub(super) fn reader(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }

    /// Reads the rows in `range`, including archived ones.
    pub(super) fn read_rows(&self, range: std::ops::RangeInclusive<u64>) -> Result<Vec<Row>, JournalError> {
        let mut rows = Vec::new();
        self.shared.read(|store| {
            read::walk_rows(&store.connection, &self.shared.display_path, range, |_, row| rows.push(row.clone()))
        })?;
        Ok(rows)
    }
}

impl Shared {
    fn append(
        &self,
        store: &mut Store,
        records: &[JournalRecord],
        notices: &[AddressedNotice],
    ) -> Result<(), JournalError> {
        store.appends += 1;
        let append_number = store.appends;
        let notices = self.serialize_notices(notices)?;
        let (rows, tail) = self.encode_rows(&store.tail, records)?;
        let to_error = |error: rusqlite::Error| self.write_error(schema::describe(&error));
        crash::point(format_args!("append:{append_number}:before"));
        rows.iter().for_each(|row| crash::point(format_args!("before:{}", entry_kind(row))));
        // An immediate transaction detects a competing writer before anything is written.
        let transaction =
            store.connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(to_error)?;
        self.expect_tail(&transaction, &store.tail)?;
        {
            let mut insert = transaction
                .prepare_cached("INSERT INTO journal (seq, at, entry, checksum) VALUES (?1, ?2, ?3, ?4)")
                .map_err(to_error)?;
            for row in &rows {
                insert.execute(params![row.seq, row.at, row.entry, row.checksum]).map_err(to_error)?;
            }
        }
        let mut grants = lock(&self.grants).clone();
        let mut format = JournalFormat::SerialRuns;
        for record in records {
            if grants.needs_concurrent_runs(&record.entry) {
                format = format.max(JournalFormat::ConcurrentRuns);
            }
            format = format.max(record.format());
            grants.track(&record.entry);
        }
        schema::raise_version(&transaction, schema::version_for(format)).map_err(to_error)?;
        outbox::insert(&transaction, &notices).map_err(to_error)?;
        transaction.commit().map_err(to_error)?;
        self.highest_epoch.store(tail.highest_epoch.0, Ordering::SeqCst);
        *lock(&self.grants) = grants;
        store.tail = tail;
        rows.iter().for_each(|row| crash::point(format_args!("after:{}", entry_kind(row))));
        crash::point(format_args!("append:{append_number}:after"));
        Ok(())
    }

    fn encode_rows(&self, tail: &Tail, records: &[JournalRecord]) -> Result<(Vec<Row>, Tail), JournalError> {
        let mut tail = tail.clone();
        let mut rows = Vec::with_capacity(records.len());
        for record in records {
            let (row, next) = tail
                .append(record)
                .map_err(|reason| self.write_error(format!("record {} was refused: {reason}", record.seq)))?;
            rows.push(row);
            tail = next;
        }
        Ok((rows, tail))
    }

    /// Checks that the journal on disk ends where we left it, because no other process may write to it.
    fn expect_tail(&self, connection: &Connection, tail: &Tail) -> Result<(), JournalError> {
        let last: Option<(i64, String)> = {
            let to_error = |error: rusqlite::Error| self.write_error(schema::describe(&error));
            let mut statement = connection
                .prepare_cached("SELECT seq, checksum FROM journal ORDER BY seq DESC LIMIT 1")
                .map_err(to_error)?;
            let mut rows = statement.query([]).map_err(to_error)?;
            match rows.next().map_err(to_error)? {
                Some(row) => Some((row.get(0).map_err(to_error)?, row.get(1).map_err(to_error)?)),
                None => None,
            }
        };
        let is_expected = match &last {
            Some((seq, checksum)) => u64::try_from(*seq) == Ok(tail.seq) && *checksum == tail.checksum,
            None => tail.seq == 0,
        };
        if is_expected {
            Ok(())
        } else {
            Err(self.corrupt(tail.seq, "another process changed it while the daemon ran"))
        }
    }
}

impl JournalStore for SqliteJournal {
    fn sound(&self) -> Result<(), JournalError> {
        self.shared.in_doubt().map_or(Ok(()), |reason| Err(self.shared.write_error(reason)))
    }

    fn newest(&self) -> Option<(u64, String)> {
        let store = lock(&self.shared.store);
        (store.tail.seq > 0).then(|| (store.tail.seq, store.tail.checksum.clone()))
    }

    fn append(&mut self, records: &[JournalRecord]) -> Result<(), JournalError> {
        if records.is_empty() {
            return Ok(());
        }
        self.shared.write(|store| self.shared.append(store, records, &[]))
    }

    /// Uses one transaction, because the outbox is in the same database.
    fn append_and_tell(
        &mut self,
        records: &[JournalRecord],
        notices: &[AddressedNotice],
        _outbox: &Mutex<dyn Outbox>,
    ) -> Result<(), JournalError> {
        if records.is_empty() && notices.is_empty() {
            return Ok(());
        }
        self.shared.write(|store| self.shared.append(store, records, notices))
    }

    fn replay(&mut self) -> Result<Vec<JournalRecord>, JournalError> {
        self.shared.read(|store| {
            let mut records = Vec::new();
            let tail = read::walk(&store.connection, &self.shared.display_path, |record, _| records.push(record))?;
            if tail == store.tail {
                Ok(records)
            } else {
                Err(self.shared.corrupt(tail.seq, "another process changed the journal while the daemon ran"))
            }
        })
    }
}

/// The authority of a single daemon. Permits calls under each service's newest epoch in the journal, as long as the
/// store is not in doubt and this process still owns it.
#[derive(Clone)]
pub struct SqliteAuthority {
    shared: Arc<Shared>,
}

impl SqliteAuthority {
    /// Returns the reason if the store is in doubt.
    pub fn in_doubt(&self) -> Option<String> {
        self.shared.in_doubt()
    }

    /// Returns the highest durably granted epoch, or 0 if there is none.
    pub fn highest_epoch(&self) -> Epoch {
        Epoch(self.shared.highest_epoch.load(Ordering::SeqCst))
    }
}

impl Authority for SqliteAuthority {
    fn permit(&self, epoch: Epoch) -> Result<(), Denied> {
        if let Some(reason) = self.in_doubt() {
            return Err(Denied::StoreInDoubt(reason));
        }
        let highest = self.highest_epoch();
        if epoch > highest || epoch == Epoch(0) {
            // S2: an epoch that is not in the journal was never granted.
            return Err(Denied::StoreInDoubt(format!("epoch {epoch} is not granted in the journal")));
        }
        if lock(&self.shared.grants).may_call(epoch) { Ok(()) } else { Err(Denied::Overtaken { ours: epoch, highest }) }
    }
}

//! The connection and state that the handles of an embedded store share, and the rules that put the store in doubt.

use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, OnceLock};

use rusqlite::wal::CheckpointMode;
use rusqlite::{Connection, ErrorCode};

use super::chain::Tail;
use super::lock::{FileIdentity, Lock};
use super::schema;
use crate::sync::lock;
use kernel::journal::state::grants::Grants;
use providers::sdk::traits::JournalError;

/// Number of commits between WAL checkpoints. That is about a megabyte, which takes a few milliseconds to checkpoint.
const COMMITS_PER_CHECKPOINT: u32 = 200;

/// State shared by the handles.
pub(super) struct Shared {
    /// Declared before `lock`, so that the database is closed before the lock is released.
    pub(super) store: Mutex<Store>,
    /// The reason why writes and calls are refused. Set once, never cleared.
    pub(super) doubt: OnceLock<String>,
    /// The highest durably granted epoch. Kept outside `store`, so that a permit never waits for disk I/O.
    pub(super) highest_epoch: AtomicU64,
    /// The epochs that may make calls. Also kept outside `store`.
    pub(super) grants: Mutex<Grants>,
    /// The database and its WAL. Their paths must keep referring to the files that we write.
    pub(super) files: Vec<FileIdentity>,
    pub(super) lock: Lock,
    pub(super) path: PathBuf,
    pub(super) display_path: String,
}

pub(super) struct Store {
    pub(super) connection: Connection,
    pub(super) tail: Tail,
    pub(super) commits: u32,
    pub(super) appends: u64,
}

impl Shared {
    /// Returns the reason if the store is in doubt, after checking that its files were not replaced.
    pub(super) fn in_doubt(&self) -> Option<String> {
        if self.doubt.get().is_none()
            && let Some(reason) = self.files.iter().chain([&self.lock.identity]).find_map(FileIdentity::detect_change)
        {
            self.mark_in_doubt(&reason);
        }
        self.doubt.get().cloned()
    }

    fn mark_in_doubt(&self, reason: &str) {
        if self.doubt.set(reason.to_owned()).is_ok() {
            tracing::error!(state = %self.display_path, why = reason, "the state store is in doubt: nothing more is written or started");
        }
    }

    /// Runs `write` once. Any error puts the store in doubt permanently.
    pub(super) fn write<T>(
        &self,
        write: impl FnOnce(&mut Store) -> Result<T, JournalError>,
    ) -> Result<T, JournalError> {
        if let Some(reason) = self.in_doubt() {
            return Err(self.write_error(format!("nothing is written any more since: {reason}")));
        }
        let mut store = lock(&self.store);
        let output = write(&mut store).inspect_err(|error| self.mark_in_doubt(&error.to_string()))?;
        store.commits += 1;
        if store.commits >= COMMITS_PER_CHECKPOINT {
            store.commits = 0;
            // The write is durable regardless. A failed checkpoint only blocks later writes, unless the database merely
            // cannot grow: the log then keeps the pages, and has room in reserve.
            if let Err(error) = store.connection.wal_checkpoint_v2(Some(c"main"), CheckpointMode::PASSIVE)
                && !is_concurrent_checkpoint(&error)
                && error.sqlite_error_code() != Some(ErrorCode::DiskFull)
            {
                self.mark_in_doubt(&format!("a checkpoint failed: {}", schema::describe(&error)));
            }
        }
        Ok(output)
    }

    /// Runs a write that can be retried later. A full disk or another process's lock does not put the store in doubt.
    pub(super) fn write_retryable<T>(
        &self,
        write: impl FnOnce(&mut Connection) -> rusqlite::Result<T>,
    ) -> Result<T, JournalError> {
        if let Some(reason) = self.in_doubt() {
            return Err(self.write_error(format!("nothing is written any more since: {reason}")));
        }
        let mut store = lock(&self.store);
        store.commits += 1;
        write(&mut store.connection).map_err(|error| {
            let message = schema::describe(&error);
            let transient_codes = [ErrorCode::DiskFull, ErrorCode::DatabaseBusy, ErrorCode::DatabaseLocked];
            if !error.sqlite_error_code().is_some_and(|code| transient_codes.contains(&code)) {
                self.mark_in_doubt(&message);
            }
            self.write_error(message)
        })
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&Store) -> Result<T, JournalError>) -> Result<T, JournalError> {
        read(&lock(&self.store))
    }

    pub(super) fn write_error(&self, reason: impl Into<String>) -> JournalError {
        JournalError::Write { path: self.display_path.clone(), reason: reason.into() }
    }

    pub(super) fn outbox_unreadable(&self, reason: &str) -> JournalError {
        JournalError::Open { path: self.display_path.clone(), reason: format!("the outbox cannot be read: {reason}") }
    }

    pub(super) fn corrupt(&self, seq: u64, reason: impl Into<String>) -> JournalError {
        JournalError::Corrupt { path: self.display_path.clone(), seq, reason: reason.into() }
    }
}

/// Returns true if a checkpoint failed because another process (a backup, a shell) is running one, which does our work.
/// Any other failure is a disk error. See `SQLITE_BUSY` in <https://www.sqlite.org/c3ref/wal_checkpoint_v2.html>.
pub(super) fn is_concurrent_checkpoint(error: &rusqlite::Error) -> bool {
    error.sqlite_error_code() == Some(rusqlite::ErrorCode::DatabaseBusy)
}

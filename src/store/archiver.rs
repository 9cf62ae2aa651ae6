//! Archives old records while the store is in use.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rusqlite::TransactionBehavior;

use super::archive::{self, SealedArchive};
use super::shared::Shared;
use kernel::model::WallTime;
use providers::sdk::traits::JournalError;

/// Number of archived rows deleted per batch. Other writers get a turn between batches.
const DELETE_BATCH_SIZE: u32 = 1_000;
/// Pause between batches.
const DELETE_BATCH_PAUSE: Duration = Duration::from_millis(20);

/// Moves old records from a live store to archive files. Its methods block on disk I/O.
#[derive(Clone)]
pub struct Archiver {
    shared: Arc<Shared>,
}

impl Archiver {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Returns the path of the state database.
    pub fn path(&self) -> &Path {
        &self.shared.path
    }

    /// Writes the records older than `until` to files in `dir`, without modifying the database. Returns `None` if there
    /// is nothing to archive.
    ///
    /// # Errors
    /// Returns [`JournalError`] if the database cannot be read or the directory cannot be written.
    pub fn seal(&self, until: WallTime, dir: &Path) -> Result<Option<SealedArchive>, JournalError> {
        archive::seal(&self.shared.path, until, dir)
    }

    /// Registers the files in the database, which stops using its own copies of their records.
    pub fn register(&self, sealed: &SealedArchive) -> Result<(), JournalError> {
        self.shared.write_retryable(|connection| {
            let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
            archive::register(&transaction, sealed)?;
            transaction.commit()
        })
    }

    /// Deletes the archived rows, including any left by a process that was killed while deleting.
    pub fn delete_archived_rows(&self) -> Result<(), JournalError> {
        while self.shared.write_retryable(|connection| archive::delete_archived_rows(connection, DELETE_BATCH_SIZE))? {
            std::thread::sleep(DELETE_BATCH_PAUSE);
        }
        Ok(())
    }
}

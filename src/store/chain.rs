//! The journal's hash chain, which binds each row to the previous one.
//!
//! `checksum = hex(sha256(previous checksum, "\n", seq, "\n", at, "\n", entry))`, with decimal numbers and sixty-four
//! zeros as the checksum before the first row. Input and output are text, so an auditor can verify the chain with a few
//! lines in any language, without failoverd.

use rusqlite::Connection;
use sha2::{Digest, Sha256};

use super::schema::{self, to_sql_int};
use kernel::model::encoding::{parse_record, stored_json};
use kernel::model::{Epoch, JournalEntry, JournalRecord, WallTime};
use providers::sdk::hex;
use providers::sdk::traits::JournalError;

/// The checksum that precedes the first row.
const GENESIS: &str = "0000000000000000000000000000000000000000000000000000000000000000";

/// The end of the chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tail {
    pub(super) seq: u64,
    pub(super) checksum: String,
    pub(super) highest_epoch: Epoch,
}

impl Default for Tail {
    fn default() -> Self {
        Self { seq: 0, checksum: GENESIS.to_owned(), highest_epoch: Epoch(0) }
    }
}

/// A record in its stored form.
#[derive(Clone)]
pub(super) struct Row {
    pub(super) seq: i64,
    pub(super) at: i64,
    pub(super) entry: String,
    pub(super) checksum: String,
}

/// The reason why a record cannot be the next link of the chain.
#[derive(Debug, thiserror::Error)]
pub(super) enum RowError {
    #[error("it is out of sequence: record {expected} comes next")]
    OutOfOrder { expected: u64 },
    #[error("it is missing: record {found} comes next")]
    Missing { found: i64 },
    #[error("its number is too large")]
    SeqTooLarge,
    #[error("it cannot be serialized: {0}")]
    Serialize(serde_json::Error),
    #[error("it could not be read again: {0}")]
    RoundTrip(serde_json::Error),
    #[error("it is not a record: {0}")]
    Malformed(serde_json::Error),
    #[error("its checksum does not match its content and the previous record")]
    ChecksumMismatch,
    #[error("failoverd {version} cannot read it: {0}; was it written by a newer version?", version = env!("CARGO_PKG_VERSION"))]
    UnknownEntry(serde_json::Error),
    #[error("it grants epoch {epoch}, and epoch {highest} was granted before")]
    EpochReused { epoch: Epoch, highest: Epoch },
}

impl Tail {
    /// Returns the sequence number of the next record.
    pub(super) fn next_seq(&self) -> u64 {
        self.seq.saturating_add(1)
    }

    /// Encodes `record` as the next row. Returns the row and the new tail.
    pub(super) fn append(&self, record: &JournalRecord) -> Result<(Row, Self), RowError> {
        let expected = self.next_seq();
        if record.seq != expected {
            return Err(RowError::OutOfOrder { expected });
        }
        let highest = self.highest_epoch_after(&record.entry)?;
        let seq = i64::try_from(record.seq).map_err(|_| RowError::SeqTooLarge)?;
        let entry = stored_json(record).map_err(RowError::Serialize)?.into_owned();
        // A row that cannot be replayed would prevent the daemon from ever starting again.
        parse_record(record.seq, record.at, &entry).map_err(RowError::RoundTrip)?;
        let checksum = compute_checksum(&self.checksum, seq, record.at.0, &entry);
        let tail = Self { seq: record.seq, checksum: checksum.clone(), highest_epoch: highest };
        Ok((Row { seq, at: record.at.0, entry, checksum }, tail))
    }

    /// Returns the highest epoch after `entry`. An epoch granted twice would make two runs indistinguishable, so that
    /// is an error.
    fn highest_epoch_after(&self, entry: &JournalEntry) -> Result<Epoch, RowError> {
        match entry {
            JournalEntry::RunStarted { epoch, .. } | JournalEntry::RunTakenUp { epoch, .. } => {
                self.grant_epochs(*epoch, 0)
            }
            JournalEntry::LeaderChanged { epoch: Some(epoch), more, .. } => self.grant_epochs(*epoch, *more),
            _ => Ok(self.highest_epoch),
        }
    }

    fn grant_epochs(&self, epoch: Epoch, additional: u64) -> Result<Epoch, RowError> {
        if epoch <= self.highest_epoch {
            return Err(RowError::EpochReused { epoch, highest: self.highest_epoch });
        }
        Ok(Epoch(epoch.0.saturating_add(additional)))
    }
}

pub(super) fn compute_checksum(previous: &str, seq: i64, at: i64, entry: &str) -> String {
    let mut hasher = Sha256::new();
    hasher.update(previous);
    hasher.update(format!("\n{seq}\n{at}\n"));
    hasher.update(entry);
    hex::encode(hasher.finalize())
}

/// Reads and verifies the rows after `tail`, up to and including `last`.
pub(super) fn scan_rows(
    connection: &Connection,
    path: &str,
    mut tail: Tail,
    last: u64,
    mut visit: impl FnMut(JournalRecord, &Row),
) -> Result<Tail, JournalError> {
    let next_row_error = |tail: &Tail, error: &rusqlite::Error| read_error(path, tail.next_seq(), error);
    let mut statement = connection
        .prepare("SELECT seq, at, entry, checksum FROM journal WHERE seq BETWEEN ?1 AND ?2 ORDER BY seq")
        .map_err(|error| next_row_error(&tail, &error))?;
    // Start at the lowest possible number, so that a row with an invalid number is detected.
    let first = if tail.seq == 0 { i64::MIN } else { to_sql_int(tail.seq + 1) };
    let mut rows = statement.query([first, to_sql_int(last)]).map_err(|error| next_row_error(&tail, &error))?;
    while let Some(row) = rows.next().map_err(|error| next_row_error(&tail, &error))? {
        let row = read_row(row).map_err(|error| next_row_error(&tail, &error))?;
        let (record, next) = verify_row(&tail, &row).map_err(|error| JournalError::Corrupt {
            path: path.to_owned(),
            seq: tail.next_seq(),
            reason: error.to_string(),
        })?;
        visit(record, &row);
        tail = next;
    }
    Ok(tail)
}

pub(super) fn read_error(path: &str, seq: u64, error: &rusqlite::Error) -> JournalError {
    JournalError::Corrupt { path: path.to_owned(), seq, reason: schema::describe(error) }
}

fn read_row(row: &rusqlite::Row<'_>) -> rusqlite::Result<Row> {
    Ok(Row { seq: row.get(0)?, at: row.get(1)?, entry: row.get(2)?, checksum: row.get(3)? })
}

/// Checks that `row` is the record after `tail`. Returns the record and the new tail.
pub(super) fn verify_row(tail: &Tail, row: &Row) -> Result<(JournalRecord, Tail), RowError> {
    let seq = tail.next_seq();
    if u64::try_from(row.seq) != Ok(seq) {
        return Err(RowError::Missing { found: row.seq });
    }
    if compute_checksum(&tail.checksum, row.seq, row.at, &row.entry) != row.checksum {
        return Err(RowError::ChecksumMismatch);
    }
    // The checksum matches, so the row is intact. Most likely a newer version wrote it.
    let record = parse_record(seq, WallTime(row.at), &row.entry).map_err(RowError::UnknownEntry)?;
    let highest_epoch = tail.highest_epoch_after(&record.entry)?;
    Ok((record, Tail { seq, checksum: row.checksum.clone(), highest_epoch }))
}

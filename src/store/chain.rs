//! The journal's hash chain, which binds each row to the previous one.
//!
//! `checksum = hex(sha256(previous checksum, "
//! ", seq, "
//! ", at, "
//! ", entry))`, with decimal numbers and sixty-four zeros as the checksum before the first row. Input and output are
//! text, so an auditor can verify the chain with a few lines in any language, without failoverd.

use std::fmt::Write;
use std::ops::RangeInclusive;

use rusqlite::Connection;
use sha2::{Digest, Sha256};

use super::{archive, schema};
use kernel::model::{Entry, Epoch, Record, WallTime};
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

impl Tail {
    /// Encodes `record` as the next row. Returns the row and the new tail.
    pub(super) fn append(&self, record: &Record) -> Result<(Row, Self), String> {
        let expected = self.seq.saturating_add(1);
        if record.seq != expected {
            return Err(format!("it does not follow: record {expected} comes next"));
        }
        let highest = self.highest_epoch_after(&record.entry)?;
        let seq = i64::try_from(record.seq).map_err(|_| "its number is too large".to_owned())?;
        let entry = serde_json::to_string(&record.entry).map_err(|error| format!("it has no JSON: {error}"))?;
        // A row that cannot be replayed would prevent the daemon from ever starting again.
        serde_json::from_str::<Entry>(&entry).map_err(|error| format!("it could not be read again: {error}"))?;
        let checksum = compute_checksum(&self.checksum, seq, record.at.0, &entry);
        let tail = Self { seq: record.seq, checksum: checksum.clone(), highest_epoch: highest };
        Ok((Row { seq, at: record.at.0, entry, checksum }, tail))
    }

    /// Returns the highest epoch after `entry`. An epoch granted twice would make two runs indistinguishable, so that
    /// is an error.
    fn highest_epoch_after(&self, entry: &Entry) -> Result<Epoch, String> {
        match entry {
            Entry::RunStarted { epoch, .. } | Entry::RunTakenUp { epoch, .. } => self.grant_epochs(*epoch, 0),
            Entry::LeaderChanged { epoch: Some(epoch), more, .. } => self.grant_epochs(*epoch, *more),
            _ => Ok(self.highest_epoch),
        }
    }

    fn grant_epochs(&self, epoch: Epoch, additional: u64) -> Result<Epoch, String> {
        if epoch <= self.highest_epoch {
            return Err(format!("it grants epoch {epoch}, and epoch {} was granted before", self.highest_epoch));
        }
        Ok(Epoch(epoch.0.saturating_add(additional)))
    }
}

pub(super) fn compute_checksum(previous: &str, seq: i64, at: i64, entry: &str) -> String {
    let mut hasher = Sha256::new();
    hasher.update(previous);
    hasher.update(format!("\n{seq}\n{at}\n"));
    hasher.update(entry);
    hasher.finalize().iter().fold(String::with_capacity(64), |mut hex, byte| {
        let _ = write!(hex, "{byte:02x}");
        hex
    })
}

/// Reads and verifies all records in order, including archived ones, and calls `visit` with each record and its
/// checksum.
pub(super) fn walk(
    connection: &Connection,
    path: &str,
    mut visit: impl FnMut(Record, &str),
) -> Result<Tail, JournalError> {
    let tail = archive::walk(connection, path, &(0..=u64::MAX), &mut |record, row| visit(record, &row.checksum))?;
    scan_rows(connection, path, (tail, u64::MAX), |record, row| visit(record, &row.checksum))
}

/// Like `walk`, for a range of records. The checksum of the row before the range is trusted.
pub(super) fn walk_range(
    connection: &Connection,
    path: &str,
    range: RangeInclusive<u64>,
    mut visit: impl FnMut(Record, &str),
) -> Result<(), JournalError> {
    walk_rows(connection, path, range, |record, row| visit(record, &row.checksum))
}

/// Like `walk_range`, but passes the stored rows.
pub(super) fn walk_rows(
    connection: &Connection,
    path: &str,
    range: RangeInclusive<u64>,
    mut visit: impl FnMut(Record, &Row),
) -> Result<(), JournalError> {
    let (mut tail, _) = archive::read_tail(connection, path)?;
    if *range.start() <= tail.seq {
        archive::walk(connection, path, &range, &mut visit)?;
    }
    let previous_seq = range.start().saturating_sub(1);
    if previous_seq > tail.seq {
        let checksum =
            connection
                .query_row("SELECT checksum FROM journal WHERE seq = ?1", [to_sql_int(previous_seq)], |row| row.get(0));
        tail = Tail {
            seq: previous_seq,
            checksum: checksum.map_err(|error| read_error(path, previous_seq, &error))?,
            ..tail
        };
    }
    scan_rows(connection, path, (tail, *range.end()), visit).map(drop)
}

/// Reads and verifies the rows after `tail`, up to and including `last`.
pub(super) fn scan_rows(
    connection: &Connection,
    path: &str,
    (mut tail, last): (Tail, u64),
    mut visit: impl FnMut(Record, &Row),
) -> Result<Tail, JournalError> {
    let next_row_error = |tail: &Tail, error: &rusqlite::Error| read_error(path, tail.seq.saturating_add(1), error);
    let mut statement = connection
        .prepare("SELECT seq, at, entry, checksum FROM journal WHERE seq BETWEEN ?1 AND ?2 ORDER BY seq")
        .map_err(|error| next_row_error(&tail, &error))?;
    // Start at the lowest possible number, so that a row with an invalid number is detected.
    let first = if tail.seq == 0 { i64::MIN } else { to_sql_int(tail.seq + 1) };
    let mut rows = statement.query([first, to_sql_int(last)]).map_err(|error| next_row_error(&tail, &error))?;
    while let Some(row) = rows.next().map_err(|error| next_row_error(&tail, &error))? {
        let row = read_row(row).map_err(|error| next_row_error(&tail, &error))?;
        let (record, next) = verify_row(&tail, &row).map_err(|(seq, reason)| JournalError::Corrupt {
            path: path.to_owned(),
            seq,
            reason,
        })?;
        visit(record, &row);
        tail = next;
    }
    Ok(tail)
}

fn read_error(path: &str, seq: u64, error: &rusqlite::Error) -> JournalError {
    JournalError::Corrupt { path: path.to_owned(), seq, reason: schema::describe(error) }
}

/// Converts a sequence number to SQLite's integer type.
fn to_sql_int(seq: u64) -> i64 {
    i64::try_from(seq).unwrap_or(i64::MAX)
}

fn read_row(row: &rusqlite::Row<'_>) -> rusqlite::Result<Row> {
    Ok(Row { seq: row.get(0)?, at: row.get(1)?, entry: row.get(2)?, checksum: row.get(3)? })
}

pub(super) fn verify_row(tail: &Tail, row: &Row) -> Result<(Record, Tail), (u64, String)> {
    let expected = tail.seq.saturating_add(1);
    let seq = u64::try_from(row.seq).unwrap_or(0);
    if seq != expected {
        return Err((expected, format!("it is missing: record {} comes next", row.seq)));
    }
    if compute_checksum(&tail.checksum, row.seq, row.at, &row.entry) != row.checksum {
        return Err((seq, "its checksum does not match what it says and what came before".to_owned()));
    }
    // The checksum matches, so the row is intact. Most likely a newer version wrote it.
    let entry: Entry = serde_json::from_str(&row.entry).map_err(|error| {
        (
            seq,
            format!(
                "failoverd {} cannot read it: {error}; was it written by a newer version?",
                env!("CARGO_PKG_VERSION")
            ),
        )
    })?;
    let highest = tail.highest_epoch_after(&entry).map_err(|reason| (seq, reason))?;
    let record = Record { seq, at: WallTime(row.at), entry };
    Ok((record, Tail { seq, checksum: row.checksum.clone(), highest_epoch: highest }))
}

//! Reads the journal, including its archive. The public functions open a store that another process may own: for
//! reports, and for the CLI while the daemon is down.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::path::Path;

use rusqlite::Connection;

use super::archive;
use super::chain::{self, Row, Tail};
use super::replay::Replay;
use super::schema::{self, to_sql_int};
use kernel::journal::state::ledger::Ledger;
use kernel::model::{JournalEntry, JournalRecord};
use providers::sdk::traits::JournalError;

/// Reads all records without taking the lock.
///
/// # Errors
/// Returns [`JournalError`], as [`SqliteState::open`](super::SqliteState::open) does.
#[doc(hidden)]
pub fn read_journal(path: &Path) -> Result<Vec<JournalRecord>, JournalError> {
    let mut records = Vec::new();
    read_each(path, |record, _| records.push(record))?;
    Ok(records)
}

/// Reads the newest `limit` records in order, or all records if `limit` is `None`.
#[doc(hidden)]
pub fn read_last(path: &Path, limit: Option<usize>) -> Result<Vec<JournalRecord>, JournalError> {
    let mut newest = VecDeque::new();
    read_each(path, |record, _| {
        newest.push_back(record);
        if limit.is_some_and(|limit| newest.len() > limit) {
            newest.pop_front();
        }
    })?;
    Ok(newest.into())
}

/// Reads the checksums of all records in order.
pub fn read_checksums(path: &Path) -> Result<Vec<String>, JournalError> {
    let mut checksums = Vec::new();
    read_each(path, |_, checksum| checksums.push(checksum.to_owned()))?;
    Ok(checksums)
}

/// Like [`read_journal`], but pairs each record with its checksum.
#[doc(hidden)]
pub fn read_chain(path: &Path) -> Result<Vec<(JournalRecord, String)>, JournalError> {
    let mut records = Vec::new();
    read_each(path, |record, checksum| records.push((record, checksum.to_owned())))?;
    Ok(records)
}

/// Replays the journal into a ledger without retaining the records.
///
/// # Errors
/// Same as `read_journal`, and [`JournalError::Corrupt`] for a record that is illegal in its position.
pub fn read_ledger(path: &Path) -> Result<Ledger, JournalError> {
    let spawn_error =
        |error: std::io::Error| schema::open_error(path, format!("there is no thread to replay it: {error}"));
    let path = &schema::resolve_path(path)?;
    let (connection, display_path) = (schema::open_read_only(path)?, path.display().to_string());
    let snapshot = archive::read_snapshot(&connection, &display_path)?;
    let mut replay = Replay::start((snapshot.ledger, snapshot.at)).map_err(spawn_error)?;
    let result =
        chain::scan_rows(&connection, &display_path, snapshot.tail, u64::MAX, |record, _| replay.enqueue(record));
    let replayed = replay.finish();
    result?;
    match replayed.illegal {
        None => Ok(replayed.ledger),
        Some(illegal) => Err(corrupt(path, illegal.seq, &illegal.reason)),
    }
}

/// Reads the records in `range` that match `filter`, with their checksums. Verification starts from the checksum before
/// the range.
#[doc(hidden)]
pub fn read_span(
    path: &Path,
    range: RangeInclusive<u64>,
    filter: impl Fn(&JournalEntry) -> bool,
) -> Result<Vec<(JournalRecord, String)>, JournalError> {
    let path = schema::resolve_path(path)?;
    let connection = schema::open_read_only(&path)?;
    let mut records = Vec::new();
    walk_range(&connection, &path.display().to_string(), range, |record, checksum| {
        if filter(&record.entry) {
            records.push((record, checksum.to_owned()));
        }
    })?;
    Ok(records)
}

/// The result of verifying the audit chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// Number of records.
    pub records: u64,
    /// Checksum of the last record, in hexadecimal. Stored elsewhere, it later proves that no earlier record was
    /// changed or truncated.
    pub head: String,
}

/// Verifies the audit chain (S13) without taking the lock or holding the records in memory.
///
/// # Errors
/// Returns [`JournalError::Corrupt`] at the first record that was altered.
pub fn audit(path: &Path) -> Result<Audit, JournalError> {
    let path = schema::resolve_path(path)?;
    let (connection, display_path) = (schema::open_read_only(&path)?, path.display().to_string());
    let snapshot = archive::read_snapshot(&connection, &display_path)?;
    // The snapshot used at startup must equal a replay of the archived records.
    let mut replayed = Ledger::default();
    let tail = walk(&connection, &display_path, |record, _| {
        if record.seq <= snapshot.tail.seq {
            // An illegal record is not applied, which the comparison below detects.
            let _illegal = replayed.apply_record(&record);
        }
    })?;
    if without_wording(replayed) != without_wording(snapshot.ledger) {
        let reason = "the snapshot in the state does not match the archived records";
        return Err(corrupt(&path, snapshot.tail.seq, reason));
    }
    Ok(Audit { records: tail.seq, head: tail.checksum })
}

/// Removes the text of the timelines. It is derived from the records, and each release words it differently.
pub(super) fn without_wording(mut ledger: Ledger) -> Ledger {
    let ids: Vec<_> = ledger.incidents.newest(None).map(|incident| incident.id.clone()).collect();
    for id in ids {
        let lines = ledger.incidents.get_mut(&id).into_iter().flat_map(|incident| &mut incident.timeline);
        lines.for_each(|(_, text)| *text = String::new());
    }
    ledger
}

/// Like [`audit`], and also checks that record `seq` still has an externally stored checksum. This detects a truncated
/// or fully rewritten journal.
pub fn audit_against(path: &Path, seq: u64, checksum: &str) -> Result<Audit, JournalError> {
    let mut is_match = None;
    let tail = read_each(path, |record, actual| {
        if record.seq == seq {
            is_match = Some(actual == checksum);
        }
    })?;
    let mismatch = |reason| corrupt(path, seq, reason);
    match is_match {
        Some(true) => Ok(Audit { records: tail.seq, head: tail.checksum }),
        Some(false) => Err(mismatch("its checksum differs from the checkpoint: it or an earlier record was rewritten")),
        None => Err(mismatch("it existed at the checkpoint and is missing now: the end was cut off")),
    }
}

/// Calls `visit` with each verified record and its checksum.
fn read_each(path: &Path, visit: impl FnMut(JournalRecord, &str)) -> Result<Tail, JournalError> {
    let path = schema::resolve_path(path)?;
    let connection = schema::open_read_only(&path)?;
    walk(&connection, &path.display().to_string(), visit)
}

fn corrupt(path: &Path, seq: u64, reason: &str) -> JournalError {
    JournalError::Corrupt { path: path.display().to_string(), seq, reason: reason.to_owned() }
}

/// Reads and verifies all records in order, including archived ones, and calls `visit` with each record and its
/// checksum.
pub(super) fn walk(
    connection: &Connection,
    path: &str,
    mut visit: impl FnMut(JournalRecord, &str),
) -> Result<Tail, JournalError> {
    let tail = archive::walk(connection, path, &(0..=u64::MAX), &mut |record, row| visit(record, &row.checksum))?;
    chain::scan_rows(connection, path, tail, u64::MAX, |record, row| visit(record, &row.checksum))
}

/// Like `walk`, for a range of records. The checksum of the row before the range is trusted.
fn walk_range(
    connection: &Connection,
    path: &str,
    range: RangeInclusive<u64>,
    mut visit: impl FnMut(JournalRecord, &str),
) -> Result<(), JournalError> {
    walk_rows(connection, path, range, |record, row| visit(record, &row.checksum))
}

/// Like `walk_range`, but passes the stored rows.
pub(super) fn walk_rows(
    connection: &Connection,
    path: &str,
    range: RangeInclusive<u64>,
    mut visit: impl FnMut(JournalRecord, &Row),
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
            checksum: checksum.map_err(|error| chain::read_error(path, previous_seq, &error))?,
            ..tail
        };
    }
    chain::scan_rows(connection, path, tail, *range.end(), visit).map(drop)
}

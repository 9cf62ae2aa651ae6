//! Archive of old journal records. Records move to compressed files together with their checksums, so the hash chain
//! spans all files. Their replayed state stays in the database, so no decision needs the files.
//!
//! Each file is gzipped text with one record per line: sequence number, time, checksum and entry, separated by tabs.
//! The checksums are those of [`chain`].

use std::fs::{self, File};
use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use rusqlite::{Connection, OptionalExtension, params};
use sha2::{Digest, Sha256};

use super::chain::{self, Row, Tail};
use super::schema::{self, to_sql_int};
use kernel::journal::state::grants::Grants;
use kernel::journal::state::ledger::Ledger;
use kernel::model::{Epoch, JournalRecord, WallTime};
use providers::sdk::traits::JournalError;

/// Maximum number of records per archive file, small enough to read quickly.
const MAX_RECORDS_PER_FILE: u64 = if cfg!(test) { 100 } else { 20_000 };
/// Upper bound on the length of a record's line.
const MAX_LINE_BYTES: u64 = 64 * 1024 * 1024;

const TABLES: &str = "
CREATE TABLE IF NOT EXISTS archived (
    last     INTEGER PRIMARY KEY NOT NULL,
    first    INTEGER NOT NULL,
    checksum TEXT    NOT NULL,
    place    TEXT    NOT NULL
) STRICT;
CREATE TABLE IF NOT EXISTS base (
    id       INTEGER PRIMARY KEY CHECK (id = 1),
    seq      INTEGER NOT NULL,
    at       INTEGER NOT NULL,
    checksum TEXT    NOT NULL,
    epoch    INTEGER NOT NULL,
    grants   TEXT    NOT NULL,
    ledger   BLOB    NOT NULL,
    digest   BLOB    NOT NULL
) STRICT;
";

/// The state that results from replaying the archived records.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    pub(super) tail: Tail,
    /// Time of the last archived record.
    pub(super) at: Option<WallTime>,
    pub(super) grants: Grants,
    pub(super) ledger: Ledger,
}

/// The database's index entry for one archive file.
struct Segment {
    first: u64,
    last: u64,
    /// Checksum of the file's last record.
    checksum: String,
    location: String,
}

/// Archive files that are written but not yet registered in the database.
pub struct SealedArchive {
    segments: Vec<Segment>,
    snapshot: Snapshot,
    /// The ledger as gzipped JSON.
    ledger: Vec<u8>,
}

impl SealedArchive {
    /// Returns the paths of the archive files.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        self.segments.iter().map(|segment| Path::new(&segment.location))
    }

    /// Records that the files have moved, with their names unchanged, to the location `prefix`.
    #[must_use]
    pub fn relocate(mut self, prefix: &str) -> Self {
        for segment in &mut self.segments {
            segment.location = format!("{prefix}{}", file_name(segment.first, segment.last));
        }
        self
    }

    /// Returns the sequence number of the last archived record.
    pub fn last_seq(&self) -> u64 {
        self.snapshot.tail.seq
    }
}

fn file_name(first: u64, last: u64) -> String {
    format!("journal-{first:012}-{last:012}.tsv.gz")
}

/// Returns the default archive directory of a state database.
pub fn archive_path(state: &Path) -> PathBuf {
    schema::with_suffix(state, ".archive")
}

fn has_archive_tables(connection: &Connection, path: &str) -> Result<bool, JournalError> {
    let row = connection.query_row("SELECT 1 FROM sqlite_master WHERE name = 'base'", [], |_| Ok(())).optional();
    Ok(row.map_err(|error| read_error(path, &error))?.is_some())
}

fn read_error(path: &str, error: &rusqlite::Error) -> JournalError {
    JournalError::Open { path: path.to_owned(), reason: format!("its archive index: {}", schema::describe(error)) }
}

/// Returns the tail of the archived part of the chain, and the grants in effect at that point.
pub(super) fn read_tail(connection: &Connection, path: &str) -> Result<(Tail, Grants), JournalError> {
    if !has_archive_tables(connection, path)? {
        return Ok(Default::default());
    }
    let result = connection.query_row("SELECT seq, checksum, epoch, grants FROM base", [], |row| {
        let (seq, epoch): (i64, i64) = (row.get(0)?, row.get(2)?);
        let tail = Tail { seq: seq.unsigned_abs(), checksum: row.get(1)?, highest_epoch: Epoch(epoch.unsigned_abs()) };
        Ok((tail, row.get::<_, String>(3)?))
    });
    let Some((tail, grants)) = result.optional().map_err(|error| read_error(path, &error))? else {
        return Ok(Default::default());
    };
    let grants = serde_json::from_str(&grants).map_err(|error| corrupt_snapshot(path, tail.seq, &error.to_string()))?;
    Ok((tail, grants))
}

fn corrupt_snapshot(path: &str, seq: u64, reason: &str) -> JournalError {
    let reason =
        format!("the snapshot of the archived records cannot be read: {reason}; restore the state from a copy");
    JournalError::Corrupt { path: path.to_owned(), seq, reason }
}

/// Loads the replayed state of the archived records, or an empty state if there are none.
pub(super) fn read_snapshot(connection: &Connection, path: &str) -> Result<Snapshot, JournalError> {
    let (tail, grants) = read_tail(connection, path)?;
    if tail.seq == 0 {
        return Ok(Snapshot::default());
    }
    let stored = connection.query_row("SELECT at, ledger, digest FROM base", [], |row| {
        Ok((row.get::<_, i64>(0)?, row.get::<_, Vec<u8>>(1)?, row.get::<_, Vec<u8>>(2)?))
    });
    let (at, compressed, digest) = stored.map_err(|error| read_error(path, &error))?;
    if Sha256::digest(&compressed)[..] != digest[..] {
        return Err(corrupt_snapshot(path, tail.seq, "it was changed"));
    }
    let mut json = Vec::new();
    let decoded = MultiGzDecoder::new(&compressed[..]).read_to_end(&mut json);
    decoded.map_err(|error| corrupt_snapshot(path, tail.seq, &error.to_string()))?;
    let ledger = serde_json::from_slice(&json).map_err(|error| corrupt_snapshot(path, tail.seq, &error.to_string()))?;
    Ok(Snapshot { at: Some(WallTime(at)), grants, ledger, tail })
}

fn list_segments(connection: &Connection, path: &str) -> Result<Vec<Segment>, JournalError> {
    if !has_archive_tables(connection, path)? {
        return Ok(Vec::new());
    }
    let to_segment = |row: &rusqlite::Row<'_>| {
        let (first, last): (i64, i64) = (row.get(0)?, row.get(1)?);
        Ok(Segment {
            first: first.unsigned_abs(),
            last: last.unsigned_abs(),
            checksum: row.get(2)?,
            location: row.get(3)?,
        })
    };
    let segments = connection.prepare("SELECT first, last, checksum, place FROM archived ORDER BY last");
    let segments = segments.and_then(|mut statement| statement.query_map([], to_segment)?.collect());
    segments.map_err(|error| read_error(path, &error))
}

/// Calls `visit` for each archived record in `range`, with its stored row. Returns the tail after the last record.
pub(super) fn walk(
    connection: &Connection,
    path: &str,
    range: &RangeInclusive<u64>,
    visit: &mut impl FnMut(JournalRecord, &Row),
) -> Result<Tail, JournalError> {
    let mut tail = Tail::default();
    for segment in list_segments(connection, path)? {
        if segment.last < *range.start() || segment.first > *range.end() {
            tail = Tail { seq: segment.last, checksum: segment.checksum, ..tail };
            continue;
        }
        let (file, file_path) = open_segment(&segment, path)?;
        let mut visit_in_range = |record: JournalRecord, row: &Row| {
            if range.contains(&record.seq) {
                visit(record, row);
            }
        };
        tail = read_file(file, &file_path, tail, &mut visit_in_range)?;
        if tail.seq != segment.last || tail.checksum != segment.checksum {
            let reason = format!("the file {file_path} does not end as it did when it was written");
            return Err(JournalError::Corrupt { path: path.to_owned(), seq: segment.last, reason });
        }
    }
    Ok(tail)
}

/// Opens a segment's file at its recorded location, or else in the default archive directory.
fn open_segment(segment: &Segment, state: &str) -> Result<(File, String), JournalError> {
    let name = file_name(segment.first, segment.last);
    let default_path = archive_path(Path::new(state)).join(&name);
    let missing_error = |error: std::io::Error| JournalError::Open {
        path: state.to_owned(),
        reason: format!(
            "its records {} to {} were moved to {}, which cannot be read here ({error}); copy that file to {}",
            segment.first,
            segment.last,
            segment.location,
            default_path.display()
        ),
    };
    for location in [Path::new(&segment.location), &default_path] {
        if let Ok(file) = File::open(location) {
            return Ok((file, location.display().to_string()));
        }
    }
    File::open(&default_path).map(|file| (file, default_path.display().to_string())).map_err(missing_error)
}

fn read_file(
    file: impl Read,
    name: &str,
    mut tail: Tail,
    visit: &mut impl FnMut(JournalRecord, &Row),
) -> Result<Tail, JournalError> {
    let corrupt = |seq: u64, reason: String| JournalError::Corrupt { path: name.to_owned(), seq, reason };
    let mut lines = BufReader::new(MultiGzDecoder::new(BufReader::new(file)));
    let mut line = Vec::new();
    loop {
        line.clear();
        let next = tail.next_seq();
        let bytes_read = Read::take(&mut lines, MAX_LINE_BYTES).read_until(b'\n', &mut line);
        if bytes_read.map_err(|error| corrupt(next, format!("the file cannot be read: {error}")))? == 0 {
            return Ok(tail);
        }
        let row = parse_row(&line).ok_or_else(|| corrupt(next, "its line is incomplete".to_owned()))?;
        let (record, next_tail) = chain::verify_row(&tail, &row).map_err(|error| corrupt(next, error.to_string()))?;
        visit(record, &row);
        tail = next_tail;
    }
}

fn parse_row(line: &[u8]) -> Option<Row> {
    let line = std::str::from_utf8(line.strip_suffix(b"\n")?).ok()?;
    let mut parts = line.splitn(4, '\t');
    let (seq, at) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let (checksum, entry) = (parts.next()?.to_owned(), parts.next()?.to_owned());
    Some(Row { seq, at, entry, checksum })
}

/// Writes the records older than `until` to archive files without modifying the database. The newest record is never
/// archived, because the next one must chain from it. Returns `None` if there is nothing to archive.
pub(super) fn seal(path: &Path, until: WallTime, dir: &Path) -> Result<Option<SealedArchive>, JournalError> {
    let display_path = path.display().to_string();
    let connection = schema::open_read_only(path)?;
    // Read everything from one consistent snapshot.
    let transaction = connection.unchecked_transaction().map_err(|error| read_error(&display_path, &error))?;
    let mut base = read_snapshot(&transaction, &display_path)?;
    let cutoff_sql = "SELECT min(coalesce((SELECT min(seq) FROM journal WHERE at >= ?1 AND seq > ?2), ?3), max(seq)) - 1 FROM journal";
    let last =
        transaction.query_row(cutoff_sql, params![until.0, to_sql_int(base.tail.seq), i64::MAX], |row| row.get(0));
    let last: Option<i64> = last.map_err(|error| read_error(&display_path, &error))?;
    let last = last.and_then(|last| u64::try_from(last).ok()).unwrap_or(0);
    if last <= base.tail.seq {
        return Ok(None);
    }
    let write_error = |error: std::io::Error| JournalError::Open {
        path: dir.display().to_string(),
        reason: format!("old records cannot be written there: {error}"),
    };
    fs::create_dir_all(dir).map_err(write_error)?;
    let mut segments: Vec<Segment> = Vec::new();
    while base.tail.seq < last {
        let first = base.tail.seq + 1;
        let end = last.min(base.tail.seq + MAX_RECORDS_PER_FILE);
        let location = dir.join(file_name(first, end));
        let previous_tail = base.tail.clone();
        let segment = write_segment(&transaction, &display_path, &mut base, end, &location)?.map_err(write_error)?;
        // Verify the file by reading it back, as a future reader will.
        let reopened = File::open(&location).map_err(write_error)?;
        let verified_tail = read_file(reopened, &location.display().to_string(), previous_tail, &mut |_, _| {})?;
        if verified_tail != base.tail {
            return Err(write_error(std::io::Error::other("the archive does not read back as it was written")));
        }
        segments.push(segment);
    }
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(write_error)?;
    let mut compressed = GzEncoder::new(Vec::new(), Compression::fast());
    let ledger = serde_json::to_writer(&mut compressed, &base.ledger).map_err(std::io::Error::from);
    let ledger = ledger.and_then(|()| compressed.finish()).map_err(write_error)?;
    Ok(Some(SealedArchive { segments, snapshot: base, ledger }))
}

/// Writes one archive file and applies its records to `base`.
fn write_segment(
    connection: &Connection,
    display_path: &str,
    base: &mut Snapshot,
    end: u64,
    location: &Path,
) -> Result<std::io::Result<Segment>, JournalError> {
    let first = base.tail.seq + 1;
    let temp_path = location.with_extension("part");
    let mut file = match File::create(&temp_path) {
        Ok(file) => GzEncoder::new(BufWriter::new(file), Compression::default()),
        Err(error) => return Ok(Err(error)),
    };
    let (mut write_result, mut illegal) = (Ok(()), None);
    let tail = chain::scan_rows(connection, display_path, base.tail.clone(), end, |record, row| {
        base.at = Some(record.at);
        base.grants.track(&record.entry);
        illegal = illegal.take().or_else(|| base.ledger.apply_record(&record).err());
        if write_result.is_ok() {
            write_result = writeln!(file, "{}\t{}\t{}\t{}", row.seq, row.at, row.checksum, row.entry);
        }
    })?;
    if let Some(illegal) = illegal {
        return Err(JournalError::Corrupt {
            path: display_path.to_owned(),
            seq: illegal.seq,
            reason: illegal.to_string(),
        });
    }
    let result = write_result
        .and_then(|()| file.finish())
        .and_then(|file| file.into_inner().map_err(std::io::IntoInnerError::into_error))
        .and_then(|file| file.sync_all())
        .and_then(|()| fs::rename(&temp_path, location));
    base.tail = tail;
    let location = location.display().to_string();
    Ok(result.map(|()| Segment { first, last: end, checksum: base.tail.checksum.clone(), location }))
}

/// Registers the files in the database. Their journal rows are obsolete from then on.
pub(super) fn register(transaction: &Connection, sealed: &SealedArchive) -> rusqlite::Result<()> {
    transaction.execute_batch(TABLES)?;
    for Segment { first, last, checksum, location } in &sealed.segments {
        let insert = "INSERT INTO archived (last, first, checksum, place) VALUES (?1, ?2, ?3, ?4)";
        transaction.execute(insert, params![to_sql_int(*last), to_sql_int(*first), checksum, location])?;
    }
    let Snapshot { tail, at, grants, .. } = &sealed.snapshot;
    let grants =
        serde_json::to_string(grants).map_err(|error| rusqlite::Error::ToSqlConversionFailure(error.into()))?;
    transaction.execute(
        "INSERT OR REPLACE INTO base (id, seq, at, checksum, epoch, grants, ledger, digest)
         VALUES (1, ?1, ?2, ?3, ?4, ?5, ?6, ?7)",
        params![
            to_sql_int(tail.seq),
            at.map_or(0, |at| at.0),
            tail.checksum,
            to_sql_int(tail.highest_epoch.0),
            grants,
            sealed.ledger,
            Sha256::digest(&sealed.ledger).to_vec()
        ],
    )?;
    schema::raise_version(transaction, schema::VERSION_ARCHIVE)
}

/// Deletes up to `limit` archived rows. Returns true if more may remain.
pub(super) fn delete_archived_rows(connection: &Connection, limit: u32) -> rusqlite::Result<bool> {
    if !connection.prepare("SELECT 1 FROM sqlite_master WHERE name = 'base'")?.exists([])? {
        return Ok(false);
    }
    let sql = "DELETE FROM journal WHERE seq IN
        (SELECT seq FROM journal WHERE seq <= (SELECT seq FROM base) ORDER BY seq LIMIT ?1)";
    Ok(connection.execute(sql, [limit])? == limit as usize)
}

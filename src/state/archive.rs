//! Old records, moved out of the state: in compressed files, each with the checksums of its records, so that the chain
//! goes through all of them. What they replay to stays in the state, and nothing that is decided needs the files.
//!
//! A file is text in gzip, a record a line: number, time, checksum and entry, with tabs between them. The checksums are
//! those of [`chain`].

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
use super::schema;
use crate::ports::JournalError;
use kernel::journal::grants::Grants;
use kernel::journal::ledger::Ledger;
use kernel::model::{Epoch, Record, WallTime};

/// So many records are in a file at most: one is read in a moment.
const IN_A_FILE: u64 = if cfg!(test) { 100 } else { 20_000 };
/// No record of ours has a longer line.
const LONGEST_LINE: u64 = 64 * 1024 * 1024;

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

/// What the archived records came to.
#[derive(Debug, Default)]
pub(super) struct Base {
    pub(super) tail: Tail,
    /// When the last of them was written.
    pub(super) at: Option<WallTime>,
    pub(super) grants: Grants,
    pub(super) ledger: Ledger,
}

/// A file of records, as the state knows it.
struct Segment {
    first: u64,
    last: u64,
    /// Of its last record.
    checksum: String,
    place: String,
}

/// Files that were written, and are not part of the state yet.
pub struct Sealed {
    segments: Vec<Segment>,
    base: Base,
    /// Packed.
    ledger: Vec<u8>,
}

impl Sealed {
    /// The files.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        self.segments.iter().map(|segment| Path::new(&segment.place))
    }

    /// They are somewhere else now, under their names.
    #[must_use]
    pub fn moved(mut self, below: &str) -> Self {
        for segment in &mut self.segments {
            segment.place = format!("{below}{}", name(segment.first, segment.last));
        }
        self
    }

    /// The last record in them.
    pub fn last(&self) -> u64 {
        self.base.tail.seq
    }
}

fn name(first: u64, last: u64) -> String {
    format!("journal-{first:012}-{last:012}.tsv.gz")
}

/// Where the files of a state are, unless somebody says otherwise.
pub fn archive_path(state: &Path) -> PathBuf {
    schema::beside(state, ".archive")
}

fn is_there(connection: &Connection, path: &str) -> Result<bool, JournalError> {
    let found = connection.query_row("SELECT 1 FROM sqlite_master WHERE name = 'base'", [], |_| Ok(())).optional();
    Ok(found.map_err(|error| unreadable(path, &error))?.is_some())
}

fn unreadable(path: &str, error: &rusqlite::Error) -> JournalError {
    JournalError::Open {
        path: path.to_owned(),
        reason: format!("what it knows of its archive: {}", schema::describe(error)),
    }
}

/// Where the archived part of the chain ends, and who could call then.
pub(super) fn end(connection: &Connection, path: &str) -> Result<(Tail, Grants), JournalError> {
    if !is_there(connection, path)? {
        return Ok(Default::default());
    }
    let read = connection.query_row("SELECT seq, checksum, epoch, grants FROM base", [], |row| {
        let (seq, epoch): (i64, i64) = (row.get(0)?, row.get(2)?);
        let tail = Tail { seq: seq.unsigned_abs(), checksum: row.get(1)?, highest: Epoch(epoch.unsigned_abs()) };
        Ok((tail, row.get::<_, String>(3)?))
    });
    let Some((tail, grants)) = read.optional().map_err(|error| unreadable(path, &error))? else {
        return Ok(Default::default());
    };
    let grants = serde_json::from_str(&grants).map_err(|error| wrong(path, tail.seq, &error.to_string()))?;
    Ok((tail, grants))
}

fn wrong(path: &str, seq: u64, reason: &str) -> JournalError {
    let reason =
        format!("what the archived records up to it came to cannot be read: {reason}; restore the state from a copy");
    JournalError::Corrupt { path: path.to_owned(), seq, reason }
}

/// What the archived records came to; nothing where none are.
pub(super) fn base(connection: &Connection, path: &str) -> Result<Base, JournalError> {
    let (tail, grants) = end(connection, path)?;
    if tail.seq == 0 {
        return Ok(Base::default());
    }
    let read = connection.query_row("SELECT at, ledger, digest FROM base", [], |row| {
        Ok((row.get::<_, i64>(0)?, row.get::<_, Vec<u8>>(1)?, row.get::<_, Vec<u8>>(2)?))
    });
    let (at, packed, digest) = read.map_err(|error| unreadable(path, &error))?;
    if Sha256::digest(&packed)[..] != digest[..] {
        return Err(wrong(path, tail.seq, "it was changed"));
    }
    let mut text = Vec::new();
    let read = MultiGzDecoder::new(&packed[..]).read_to_end(&mut text);
    read.map_err(|error| wrong(path, tail.seq, &error.to_string()))?;
    let ledger = serde_json::from_slice(&text).map_err(|error| wrong(path, tail.seq, &error.to_string()))?;
    Ok(Base { at: Some(WallTime(at)), grants, ledger, tail })
}

fn segments(connection: &Connection, path: &str) -> Result<Vec<Segment>, JournalError> {
    if !is_there(connection, path)? {
        return Ok(Vec::new());
    }
    let read = |row: &rusqlite::Row<'_>| {
        let (first, last): (i64, i64) = (row.get(0)?, row.get(1)?);
        Ok(Segment {
            first: first.unsigned_abs(),
            last: last.unsigned_abs(),
            checksum: row.get(2)?,
            place: row.get(3)?,
        })
    };
    let all = connection.prepare("SELECT first, last, checksum, place FROM archived ORDER BY last");
    let all = all.and_then(|mut statement| statement.query_map([], read)?.collect());
    all.map_err(|error| unreadable(path, &error))
}

/// Hands on the archived records of a part of the journal, each as it was written; the tail behind the last one.
pub(super) fn walk(
    connection: &Connection,
    path: &str,
    part: &RangeInclusive<u64>,
    each: &mut impl FnMut(Record, &Row),
) -> Result<Tail, JournalError> {
    let mut tail = Tail::default();
    for segment in segments(connection, path)? {
        if segment.last < *part.start() || segment.first > *part.end() {
            tail = Tail { seq: segment.last, checksum: segment.checksum, ..tail };
            continue;
        }
        let (file, found) = find(&segment, path)?;
        let mut read = |record: Record, row: &Row| {
            if part.contains(&record.seq) {
                each(record, row);
            }
        };
        tail = read_file(file, &found, tail, &mut read)?;
        if tail.seq != segment.last || tail.checksum != segment.checksum {
            let reason = format!("the file {found} does not end as it did when it was written");
            return Err(JournalError::Corrupt { path: path.to_owned(), seq: segment.last, reason });
        }
    }
    Ok(tail)
}

/// Opens the file of a segment, where it was put or beside the state.
fn find(segment: &Segment, state: &str) -> Result<(File, String), JournalError> {
    let name = name(segment.first, segment.last);
    let beside = archive_path(Path::new(state)).join(&name);
    let missing = |error: std::io::Error| JournalError::Open {
        path: state.to_owned(),
        reason: format!(
            "its records {} to {} were moved to {}, which cannot be read here ({error}); copy that file to {}",
            segment.first,
            segment.last,
            segment.place,
            beside.display()
        ),
    };
    for place in [Path::new(&segment.place), &beside] {
        if let Ok(file) = File::open(place) {
            return Ok((file, place.display().to_string()));
        }
    }
    File::open(&beside).map(|file| (file, beside.display().to_string())).map_err(missing)
}

fn read_file(
    file: impl Read,
    name: &str,
    mut tail: Tail,
    each: &mut impl FnMut(Record, &Row),
) -> Result<Tail, JournalError> {
    let wrong = |seq: u64, reason: String| JournalError::Corrupt { path: name.to_owned(), seq, reason };
    let mut lines = BufReader::new(MultiGzDecoder::new(BufReader::new(file)));
    let mut line = Vec::new();
    loop {
        line.clear();
        let next = tail.seq.saturating_add(1);
        let read = Read::take(&mut lines, LONGEST_LINE).read_until(b'\n', &mut line);
        if read.map_err(|error| wrong(next, format!("the file cannot be read: {error}")))? == 0 {
            return Ok(tail);
        }
        let row = row(&line).ok_or_else(|| wrong(next, "its line is not whole".to_owned()))?;
        let (record, behind) = chain::check(&tail, &row).map_err(|(seq, reason)| wrong(seq, reason))?;
        each(record, &row);
        tail = behind;
    }
}

fn row(line: &[u8]) -> Option<Row> {
    let line = std::str::from_utf8(line.strip_suffix(b"\n")?).ok()?;
    let mut parts = line.splitn(4, '\t');
    let (seq, at) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let (checksum, entry) = (parts.next()?.to_owned(), parts.next()?.to_owned());
    Some(Row { seq, at, entry, checksum })
}

/// Writes the records before `until` into files, but never the newest one: the next has to follow from it. `None` where
/// there are none. The state stays as it is.
pub(super) fn seal(path: &Path, until: WallTime, folder: &Path) -> Result<Option<Sealed>, JournalError> {
    let shown = path.display().to_string();
    let connection = schema::open_to_read(path)?;
    // All of it as it was at one moment.
    let transaction = connection.unchecked_transaction().map_err(|error| unreadable(&shown, &error))?;
    let mut base = base(&transaction, &shown)?;
    let cut = "SELECT min(coalesce((SELECT min(seq) FROM journal WHERE at >= ?1 AND seq > ?2), ?3), max(seq)) - 1 FROM journal";
    let number = |seq: u64| i64::try_from(seq).unwrap_or(i64::MAX);
    let last = transaction.query_row(cut, params![until.0, number(base.tail.seq), i64::MAX], |row| row.get(0));
    let last: Option<i64> = last.map_err(|error| unreadable(&shown, &error))?;
    let last = last.and_then(|last| u64::try_from(last).ok()).unwrap_or(0);
    if last <= base.tail.seq {
        return Ok(None);
    }
    let failed = |error: std::io::Error| JournalError::Open {
        path: folder.display().to_string(),
        reason: format!("old records cannot be written there: {error}"),
    };
    fs::create_dir_all(folder).map_err(failed)?;
    let mut segments: Vec<Segment> = Vec::new();
    while base.tail.seq < last {
        let first = base.tail.seq + 1;
        let end = last.min(base.tail.seq + IN_A_FILE);
        let place = folder.join(name(first, end));
        let before = base.tail.clone();
        let part = write(&transaction, &shown, &mut base, end, &place)?.map_err(failed)?;
        // Read again, as somebody will years from now.
        let again = File::open(&place).map_err(failed)?;
        let read = read_file(again, &place.display().to_string(), before, &mut |_, _| {})?;
        if read != base.tail {
            return Err(failed(std::io::Error::other("what was written does not read the same")));
        }
        segments.push(part);
    }
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(failed)?;
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    let ledger = serde_json::to_writer(&mut packed, &base.ledger).map_err(std::io::Error::from);
    let ledger = ledger.and_then(|()| packed.finish()).map_err(failed)?;
    Ok(Some(Sealed { segments, base, ledger }))
}

/// One file, and what its records change.
fn write(
    connection: &Connection,
    shown: &str,
    base: &mut Base,
    end: u64,
    place: &Path,
) -> Result<std::io::Result<Segment>, JournalError> {
    let first = base.tail.seq + 1;
    let unfinished = place.with_extension("part");
    let mut file = match File::create(&unfinished) {
        Ok(file) => GzEncoder::new(BufWriter::new(file), Compression::default()),
        Err(error) => return Ok(Err(error)),
    };
    let (mut written, mut illegal) = (Ok(()), None);
    let tail = chain::rows(connection, shown, (base.tail.clone(), end), |record, row| {
        base.at = Some(record.at);
        base.grants.apply(&record.entry);
        illegal = illegal.take().or_else(|| base.ledger.apply(&record).err());
        if written.is_ok() {
            written = writeln!(file, "{}\t{}\t{}\t{}", row.seq, row.at, row.checksum, row.entry);
        }
    })?;
    if let Some(illegal) = illegal {
        return Err(JournalError::Corrupt { path: shown.to_owned(), seq: illegal.seq, reason: illegal.to_string() });
    }
    let finished = written
        .and_then(|()| file.finish())
        .and_then(|file| file.into_inner().map_err(std::io::IntoInnerError::into_error))
        .and_then(|file| file.sync_all())
        .and_then(|()| fs::rename(&unfinished, place));
    base.tail = tail;
    let place = place.display().to_string();
    Ok(finished.map(|()| Segment { first, last: end, checksum: base.tail.checksum.clone(), place }))
}

/// Makes the files part of the state. The rows in them are of no use from here on.
pub(super) fn take_in(transaction: &Connection, sealed: &Sealed) -> rusqlite::Result<()> {
    transaction.execute_batch(TABLES)?;
    let number = |seq: u64| i64::try_from(seq).unwrap_or(i64::MAX);
    for Segment { first, last, checksum, place } in &sealed.segments {
        let insert = "INSERT INTO archived (last, first, checksum, place) VALUES (?1, ?2, ?3, ?4)";
        transaction.execute(insert, params![number(*last), number(*first), checksum, place])?;
    }
    let Base { tail, at, grants, .. } = &sealed.base;
    let grants =
        serde_json::to_string(grants).map_err(|error| rusqlite::Error::ToSqlConversionFailure(error.into()))?;
    transaction.execute(
        "INSERT OR REPLACE INTO base (id, seq, at, checksum, epoch, grants, ledger, digest)
         VALUES (1, ?1, ?2, ?3, ?4, ?5, ?6, ?7)",
        params![
            number(tail.seq),
            at.map_or(0, |at| at.0),
            tail.checksum,
            number(tail.highest.0),
            grants,
            sealed.ledger,
            Sha256::digest(&sealed.ledger).to_vec()
        ],
    )?;
    schema::raise(transaction, schema::WITH_ARCHIVE)
}

/// Removes some rows that are archived; are there more?
pub(super) fn clear(connection: &Connection, most: u32) -> rusqlite::Result<bool> {
    if !connection.prepare("SELECT 1 FROM sqlite_master WHERE name = 'base'")?.exists([])? {
        return Ok(false);
    }
    let some = "DELETE FROM journal WHERE seq IN
        (SELECT seq FROM journal WHERE seq <= (SELECT seq FROM base) ORDER BY seq LIMIT ?1)";
    Ok(connection.execute(some, [most])? == most as usize)
}

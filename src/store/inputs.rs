//! Recording of the engine's inputs, stored next to the state database in a directory that may be lost at any time.
//!
//! A segment is a file with a header line followed by blocks. `block = length (4 bytes, little endian), bitwise
//! complement of the length, sha256(previous block's checksum, payload), payload`. The complement distinguishes a
//! truncated block from one with a corrupt length. The first block's payload is the segment's checkpoint. A `.keep`
//! file next to a segment marks that it covers an incident.
//!
//! Nothing is synced. Data written by a killed process survives, and a replay reports data lost to a power failure.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use sha2::{Digest, Sha256};

use super::schema;

const HEADER: &[u8] = b"failoverd inputs 1\n";
/// Number of segments without an incident to retain: the current one and its predecessor.
const MAX_QUIET_SEGMENTS: usize = 2;

/// An error reading or writing the recording.
#[derive(Debug, thiserror::Error)]
#[error("the recording {path}: {reason}")]
pub struct InputsError {
    path: String,
    reason: String,
}

impl InputsError {
    fn new(path: &Path, reason: impl ToString) -> Self {
        Self { path: path.display().to_string(), reason: reason.to_string() }
    }
}

/// Returns the path of the recording directory next to a state database.
pub fn inputs_path(state: &Path) -> PathBuf {
    schema::with_suffix(state, ".inputs")
}

/// Writes the recording.
pub struct InputsWriter {
    dir: PathBuf,
    retention: Duration,
    max_bytes: u64,
    next_number: u64,
    segment: Option<(File, [u8; 32], PathBuf)>,
}

impl InputsWriter {
    /// Opens or creates the directory. Segments with incidents are retained for `retention`, and all segments together
    /// take at most `max_bytes`.
    ///
    /// # Errors
    /// Returns [`InputsError`] if the directory cannot be created or listed.
    pub fn open(dir: &Path, retention: Duration, max_bytes: u64) -> Result<Self, InputsError> {
        let to_error = |error: io::Error| InputsError::new(dir, error);
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(to_error)?;
        let last = list_segments(dir).map_err(to_error)?.last().map_or(0, |segment| segment.number);
        Ok(Self { dir: dir.to_owned(), retention, max_bytes, next_number: last + 1, segment: None })
    }

    /// Starts a new segment and prunes those that are no longer needed.
    ///
    /// # Errors
    /// Returns [`InputsError`] on failure. Nothing is recorded until a segment is started successfully.
    pub fn start_segment(&mut self, checkpoint: &[u8]) -> Result<(), InputsError> {
        self.start_segment_with(|out| out.write_all(checkpoint))
    }

    /// Like [`Self::start_segment`], for a checkpoint that is too large to hold in memory. `checkpoint` is called twice,
    /// and must write the same bytes.
    pub(crate) fn start_segment_with(
        &mut self,
        checkpoint: impl Fn(&mut dyn Write) -> io::Result<()>,
    ) -> Result<(), InputsError> {
        self.segment = None;
        let path = self.dir.join(format!("{:08}.segment", self.next_number));
        let to_error = |error: io::Error| InputsError::new(&path, error);
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path).map_err(to_error)?;
        file.write_all(HEADER).map_err(to_error)?;
        self.next_number += 1;
        self.segment = Some((file, [0; 32], path));
        self.append(checkpoint)?;
        self.prune().map_err(|error| InputsError::new(&self.dir, error))
    }

    /// Appends a block to the current segment.
    ///
    /// # Errors
    /// Returns [`InputsError`] if the write fails, which ends the segment.
    pub fn write(&mut self, payload: &[u8]) -> Result<(), InputsError> {
        self.append(|out| out.write_all(payload))
    }

    fn append(&mut self, payload: impl Fn(&mut dyn Write) -> io::Result<()>) -> Result<(), InputsError> {
        let Some((file, previous_checksum, path)) = self.segment.take() else { return Ok(()) };
        let checksum =
            write_block(&file, &previous_checksum, payload).map_err(|error| InputsError::new(&path, error))?;
        self.segment = Some((file, checksum, path));
        Ok(())
    }

    /// Marks the current segment as covering an incident, so that it is retained.
    ///
    /// # Errors
    /// Returns [`InputsError`] if the marker file cannot be created.
    pub fn mark_incident(&self) -> Result<(), InputsError> {
        let Some((_, _, path)) = &self.segment else { return Ok(()) };
        let marker = path.with_extension("keep");
        let created = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&marker);
        created.map(drop).map_err(|error| InputsError::new(&marker, error))
    }

    fn prune(&self) -> io::Result<()> {
        let segments = list_segments(&self.dir)?;
        let (quiet, with_incident): (Vec<&Segment>, Vec<&Segment>) =
            segments.iter().partition(|segment| !segment.has_incident);
        let now = SystemTime::now();
        let is_expired =
            |segment: &&&Segment| now.duration_since(segment.modified).is_ok_and(|age| age > self.retention);
        let mut to_delete: Vec<u64> =
            quiet.iter().rev().skip(MAX_QUIET_SEGMENTS).map(|segment| segment.number).collect();
        to_delete.extend(with_incident.iter().filter(is_expired).map(|segment| segment.number));
        // Never delete the segment that was just started.
        let current = self.next_number.saturating_sub(1);
        let mut total_bytes: u64 =
            segments.iter().filter(|segment| !to_delete.contains(&segment.number)).map(|segment| segment.bytes).sum();
        for segment in &segments {
            if total_bytes <= self.max_bytes {
                break;
            }
            if !to_delete.contains(&segment.number) && segment.number != current {
                total_bytes = total_bytes.saturating_sub(segment.bytes);
                to_delete.push(segment.number);
            }
        }
        for segment in
            segments.iter().filter(|segment| to_delete.contains(&segment.number) && segment.number != current)
        {
            fs::remove_file(&segment.path)?;
            drop(fs::remove_file(segment.path.with_extension("keep")));
        }
        Ok(())
    }
}

/// A segment file on disk.
#[derive(Clone, Debug)]
pub struct Segment {
    /// Sequence number. Later segments have higher numbers.
    pub number: u64,
    /// Path of the segment file.
    pub path: PathBuf,
    has_incident: bool,
    bytes: u64,
    modified: SystemTime,
}

/// Lists the segments of a recording, oldest first.
///
/// # Errors
/// Returns [`InputsError`] if the recording is missing or unreadable.
pub fn read_segments(dir: &Path) -> Result<Vec<Segment>, InputsError> {
    list_segments(dir).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => InputsError::new(
            dir,
            "there is no such folder; it is kept by a daemon that runs with this state, unless recording.keep is 0s",
        ),
        _ => InputsError::new(dir, error),
    })
}

fn list_segments(dir: &Path) -> io::Result<Vec<Segment>> {
    let mut segments = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let number = path.file_stem().and_then(|stem| stem.to_str()).and_then(|stem| stem.parse().ok());
        let (Some(number), true) = (number, path.extension().is_some_and(|extension| extension == "segment")) else {
            continue;
        };
        let metadata = fs::metadata(&path)?;
        let has_incident = path.with_extension("keep").exists();
        let modified = metadata.modified().unwrap_or(SystemTime::UNIX_EPOCH);
        segments.push(Segment { number, has_incident, bytes: metadata.len(), modified, path });
    }
    segments.sort_by_key(|segment| segment.number);
    Ok(segments)
}

/// The contents of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocks {
    /// The payload of the first block.
    pub checkpoint: Vec<u8>,
    /// The concatenated payloads of the remaining blocks.
    pub rest: Vec<u8>,
    /// True if the last block is incomplete, because the writer was killed or is still writing it.
    pub is_torn: bool,
}

impl Segment {
    /// Reads and verifies the segment. Returns `None` if even its checkpoint is incomplete.
    ///
    /// # Errors
    /// Returns [`InputsError`] if a block is corrupt.
    pub fn read(&self) -> Result<Option<Blocks>, InputsError> {
        let mut bytes = Vec::new();
        let result = File::open(&self.path).and_then(|mut file| file.read_to_end(&mut bytes));
        result.map_err(|error| InputsError::new(&self.path, error.to_string()))?;
        parse_blocks(&bytes, &self.path)
    }
}

/// Parses the bytes of a segment; see [`Segment::read`].
pub(super) fn parse_blocks(bytes: &[u8], path: &Path) -> Result<Option<Blocks>, InputsError> {
    let to_error = |reason: String| InputsError::new(path, reason);
    let Some(mut remaining) = bytes.strip_prefix(HEADER) else {
        return if HEADER.starts_with(bytes) {
            Ok(None)
        } else {
            Err(to_error("it is not a recording of failoverd".into()))
        };
    };
    let (mut checkpoint, mut rest, mut previous_checksum, mut number) = (None, Vec::new(), [0; 32], 0_u64);
    let mut is_torn = false;
    while !remaining.is_empty() {
        number += 1;
        let corrupt = |detail: &str| Err(to_error(format!("block {number} was changed: its {detail}")));
        let (payload, checksum, after_block) = match split_block(remaining) {
            Split::Complete(payload, checksum, after_block) => (payload, checksum, after_block),
            Split::Torn => {
                is_torn = true;
                break;
            }
            Split::Corrupt => return corrupt("length is not what was written"),
        };
        if compute_checksum(&previous_checksum, payload) != checksum {
            return corrupt("checksum does not match its content and the previous block");
        }
        match checkpoint {
            None => checkpoint = Some(payload.to_vec()),
            Some(_) => rest.extend_from_slice(payload),
        }
        (previous_checksum, remaining) = (checksum, after_block);
    }
    Ok(checkpoint.map(|checkpoint| Blocks { checkpoint, rest, is_torn }))
}

/// The result of splitting off the next block: its payload, its checksum and the remaining bytes.
enum Split<'a> {
    Complete(&'a [u8], [u8; 32], &'a [u8]),
    Torn,
    Corrupt,
}

fn split_block(bytes: &[u8]) -> Split<'_> {
    let Some((length, bytes)) = bytes.split_first_chunk::<4>() else { return Split::Torn };
    let Some((complement, bytes)) = bytes.split_first_chunk::<4>() else { return Split::Torn };
    let length = u32::from_le_bytes(*length);
    if u32::from_le_bytes(*complement) != !length {
        return Split::Corrupt;
    }
    let Some((checksum, bytes)) = bytes.split_first_chunk::<32>() else { return Split::Torn };
    match usize::try_from(length).ok().and_then(|length| bytes.split_at_checked(length)) {
        Some((payload, after_block)) => Split::Complete(payload, *checksum, after_block),
        None => Split::Torn,
    }
}

/// Returns the checksum of the block.
fn write_block(
    file: &File,
    previous_checksum: &[u8; 32],
    payload: impl Fn(&mut dyn Write) -> io::Result<()>,
) -> io::Result<[u8; 32]> {
    let mut measure = Measure { hasher: Sha256::new_with_prefix(previous_checksum), length: 0 };
    payload(&mut measure)?;
    let length = u32::try_from(measure.length).map_err(|_| io::ErrorKind::FileTooLarge)?;
    let checksum: [u8; 32] = measure.hasher.finalize().into();
    let mut out = io::BufWriter::new(file);
    out.write_all(&length.to_le_bytes())?;
    out.write_all(&(!length).to_le_bytes())?;
    out.write_all(&checksum)?;
    payload(&mut out)?;
    out.flush()?;
    Ok(checksum)
}

/// Hashes and counts what is written to it.
struct Measure {
    hasher: Sha256,
    length: usize,
}

impl Write for Measure {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.hasher.update(bytes);
        self.length += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn compute_checksum(previous_checksum: &[u8; 32], payload: &[u8]) -> [u8; 32] {
    Sha256::new_with_prefix(previous_checksum).chain_update(payload).finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writer(dir: &Path, max_bytes: u64) -> InputsWriter {
        InputsWriter::open(dir, Duration::from_secs(3600), max_bytes).expect("opened")
    }

    #[test]
    fn torn_tail_is_dropped_and_corruption_is_reported() {
        let dir = tempfile::tempdir().expect("a folder");
        let mut writer = writer(dir.path(), u64::MAX);
        writer.start_segment(b"checkpoint").expect("begun");
        writer.write(b"one").expect("written");
        writer.write(b"two").expect("written");
        let segment = read_segments(dir.path()).expect("listed").remove(0);
        let contents = segment.read().expect("read").expect("whole");
        assert_eq!(
            (&*contents.checkpoint, &*contents.rest, contents.is_torn),
            (&b"checkpoint"[..], &b"onetwo"[..], false)
        );
        let bytes = fs::read(&segment.path).expect("read");
        for end in 0..bytes.len() {
            fs::write(&segment.path, &bytes[..end]).expect("cut");
            let contents = segment.read().expect("a cut is no change");
            assert!(contents.is_none_or(|contents| b"onetwo".starts_with(&contents.rest)));
        }
        // A change to any byte is detected.
        for offset in HEADER.len()..bytes.len() {
            let mut corrupted = bytes.clone();
            corrupted[offset] ^= 1;
            fs::write(&segment.path, &corrupted).expect("changed");
            assert!(segment.read().expect_err("told").to_string().contains(" was changed"), "byte {offset}");
        }
    }

    #[test]
    fn pruning_retains_incident_segments_within_size_limit() {
        let dir = tempfile::tempdir().expect("a folder");
        let mut first_writer = writer(dir.path(), u64::MAX);
        for number in 0..6 {
            first_writer.start_segment(b"checkpoint").expect("begun");
            if number == 1 {
                first_writer.mark_incident().expect("kept");
            }
        }
        let numbers = || read_segments(dir.path()).expect("listed").iter().map(|s| s.number).collect::<Vec<_>>();
        assert_eq!(numbers(), [2, 5, 6]);
        drop(first_writer);
        let mut reopened = writer(dir.path(), 1);
        reopened.start_segment(b"checkpoint").expect("begun");
        assert_eq!(numbers(), [7], "there is room for no more than the one that is written");
    }
}

//! The output of a job: redacted before it reaches the disk, and bounded.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use crate::sdk::sanitize::redact::redact;
use crate::sdk::sanitize::redactor::Redactor;
use crate::sdk::sanitize::secrets;
use model::text::escape_line;

/// The part of a line that is redacted. It is much longer than the part that is kept, so that no secret is cut in two.
const MAX_LINE_BYTES: usize = 64 << 10;
/// The part of a line that is kept in the file.
const MAX_LINE_CHARS: usize = 4096;

/// The space that must stay free, because the journal is on the same disk.
const RESERVE_BYTES: u64 = 256 << 20;
/// The size limit of a file while less than that is free, and the amount that is written between two checks.
const MIN_FILE_BYTES: u64 = 64 << 10;

/// The size of the tail that a step shows.
const TAIL_LINES: usize = 10;
const TAIL_LINE_CHARS: usize = 200;

/// Writes lines to a file, and rotates it at its size limit. One earlier file is kept.
pub(super) struct LogWriter {
    path: PathBuf,
    file: File,
    size: u64,
    limit: u64,
    /// The size at which the free space is checked next.
    check_at: u64,
    reserve: u64,
}

impl LogWriter {
    pub(super) fn create(path: PathBuf, limit: u64) -> io::Result<Self> {
        Ok(Self { file: open(&path)?, path, size: 0, limit, check_at: MIN_FILE_BYTES, reserve: RESERVE_BYTES })
    }

    pub(super) fn append(&mut self, line: &str) -> io::Result<()> {
        if self.size >= self.limit || self.is_disk_short() {
            fs::rename(&self.path, rotated(&self.path))?;
            // If no new file can be created, the output continues in the renamed one, which starts anew.
            match open(&self.path) {
                Ok(file) => self.file = file,
                Err(_) => fs::rename(rotated(&self.path), &self.path).and_then(|()| self.file.set_len(0))?,
            }
            (self.size, self.check_at) = (0, MIN_FILE_BYTES);
        }
        self.size += line.len() as u64 + 1;
        self.file.write_all(format!("{line}\n").as_bytes())
    }

    fn is_disk_short(&mut self) -> bool {
        if self.size < self.check_at {
            return false;
        }
        self.check_at = self.size + MIN_FILE_BYTES;
        rustix::fs::fstatvfs(&self.file).is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < self.reserve)
    }
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create_new(true).mode(0o600).open(path)
}

fn rotated(path: &Path) -> PathBuf {
    path.with_added_extension("1")
}

/// Passes each line of `output` to `emit`, redacted and without control characters other than tabs. A carriage return
/// ends a line too, because progress bars write nothing else.
pub(crate) fn read_lines(mut output: impl BufRead, redactor: &Redactor, mut emit: impl FnMut(&str)) {
    let mut line = Vec::new();
    let mut flush = |line: &mut Vec<u8>| {
        if !line.is_empty() {
            let text = clean(&redactor.clean(&String::from_utf8_lossy(line)), MAX_LINE_CHARS);
            emit(&text.split('\t').map(escape_line).collect::<Vec<_>>().join("\t"));
            line.clear();
        }
    };
    loop {
        let bytes = match output.fill_buf() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Ok([]) | Err(_) => return flush(&mut line),
            Ok(bytes) => bytes,
        };
        let end = memchr::memchr2(b'\n', b'\r', bytes);
        let length = end.unwrap_or(bytes.len());
        line.extend_from_slice(&bytes[..length.min(MAX_LINE_BYTES - line.len())]);
        output.consume(length + usize::from(end.is_some()));
        if end.is_some() {
            flush(&mut line);
        }
    }
}

/// Redacts the secrets that this process knows or can recognize, and only then truncates the line.
fn clean(line: &str, max_chars: usize) -> String {
    let line = redact(&secrets::clean(line), &[]);
    match line.char_indices().nth(max_chars) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

/// Returns the last lines of a log, for display. A log that cannot be read has none.
pub(crate) fn tail(path: &Path) -> Vec<String> {
    let mut lines = last_lines(path).unwrap_or_default();
    if lines.len() < TAIL_LINES {
        lines = [last_lines(&rotated(path)).unwrap_or_default(), lines].concat();
    }
    let display = |line: &String| escape_line(&clean(line, TAIL_LINE_CHARS).replace('\t', " ")).into_owned();
    lines[lines.len().saturating_sub(TAIL_LINES)..].iter().map(display).collect()
}

/// Returns the complete lines at the end of a file.
fn last_lines(path: &Path) -> io::Result<Vec<String>> {
    let mut file = File::open(path)?;
    let start = file.metadata()?.len().saturating_sub(MIN_FILE_BYTES);
    file.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    file.take(MIN_FILE_BYTES).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let complete = text.split_inclusive('\n').skip(usize::from(start > 0)).filter_map(|line| line.strip_suffix('\n'));
    let lines: Vec<&str> = complete.filter(|line| !line.trim().is_empty()).collect();
    Ok(lines[lines.len().saturating_sub(TAIL_LINES)..].iter().map(|line| (*line).to_owned()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines_of(output: &[u8]) -> Vec<String> {
        let (mut redactor, mut lines) = (Redactor::default(), Vec::new());
        redactor.hide("canary-of-the-job");
        read_lines(io::BufReader::with_capacity(3, output), &redactor, |line| lines.push(line.to_owned()));
        lines
    }

    #[test]
    fn output_is_redacted_and_stays_text() {
        let lines = lines_of(b"a\tb\r\n10%\r\x1b[2J\xff\nkey canary-of-the-job\npostgresql://app:hunter2@db");
        assert_eq!(lines[..3], ["a\tb", "10%", "\\u{1b}[2J\u{fffd}"]);
        assert!(lines.len() == 5 && !lines[3].contains("canary") && !lines[4].contains("hunter2"), "{lines:?}");
    }

    #[test]
    fn long_line_is_cut_after_the_redaction() {
        let output = format!("{}canary-of-the-job{}\nnext", "x".repeat(MAX_LINE_CHARS - 8), "y".repeat(100_000));
        let lines = lines_of(output.as_bytes());
        assert!(lines[0].chars().count() == MAX_LINE_CHARS + 1 && !lines[0].contains("canary"));
        assert_eq!(lines[1..], ["next"]);
    }

    #[test]
    fn log_is_bounded_by_its_limit_and_by_the_free_space() {
        for (limit, reserve, bound) in [(4096, 0, 4096), (u64::MAX, u64::MAX, MIN_FILE_BYTES)] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("output.log");
            let mut log = LogWriter { reserve, ..LogWriter::create(path.clone(), limit).unwrap() };
            (0..3000).for_each(|number| log.append(&format!("{number:099}")).unwrap());
            let size = |path: &Path| fs::metadata(path).unwrap().len();
            assert!(size(&path) < bound + 100 && (bound..bound + 100).contains(&size(&rotated(&path))));
            assert_eq!(tail(&path), (2990..3000).map(|number| format!("{number:099}")).collect::<Vec<_>>());
        }
    }
}

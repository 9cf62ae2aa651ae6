//! Proves that a dump is complete, and tells what it holds, before a database is touched.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _};
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use super::roles::Roles;
use super::tools::{Tools, arguments};
use crate::postgres::client::dump::{Dump, DumpFormat, Unpacked, unpack};
use crate::sdk::action::phases::run_blocking;
use crate::sdk::clients::Failure;
use model::HumanDuration;

/// The last comment that `pg_dump` writes.
pub(super) const TRAILER: &str = "-- PostgreSQL database dump complete";

pub(super) fn modified_time(path: &Path) -> Option<Timestamp> {
    std::fs::metadata(path).and_then(|metadata| metadata.modified()).ok()?.try_into().ok()
}

/// A dump that was read to its end, and has the data of at least one table.
pub(super) struct Archive {
    pub(super) form: DumpFormat,
    /// Empty for a plain dump.
    pub(super) contents: Contents,
    /// Only a dump of `postgres.dump` has them.
    pub(super) roles: Option<Roles>,
    modified: Option<Timestamp>,
    original: PathBuf,
    unpacked: Option<Unpacked>,
}

/// The output of `pg_restore --list`.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) database: Option<String>,
    /// The local time of the machine that took the dump. The archive does not store its zone.
    taken: Option<DateTime>,
    /// Lines such as `TABLE DATA public orders postgres`.
    entries: BTreeSet<String>,
    list: String,
}

/// Returns a line of the list without its numbers.
fn entry_of(line: &str) -> Option<&str> {
    line.splitn(4, ' ').nth(3)
}

impl Contents {
    fn parse(list: &str) -> Self {
        let header = |key| list.lines().find_map(|line| line.strip_prefix(';')?.trim().strip_prefix(key));
        let entries = list.lines().filter(|line| !line.starts_with(';')).filter_map(entry_of);
        Self {
            database: header("dbname: ").map(str::to_owned),
            taken: header("Archive created at ").and_then(|time| time.get(..19)?.parse().ok()),
            entries: entries.map(str::to_owned).collect(),
            list: list.to_owned(),
        }
    }

    /// Returns the list with these indexes and keys, in this order, before all others. They are entries without owner.
    pub(super) fn with_indexes_first(&self, first: &[String]) -> String {
        let ranks: HashMap<&str, usize> = first.iter().map(String::as_str).zip(0..).collect();
        let rank = |entry: &str| entry.match_indices(' ').find_map(|(end, _)| ranks.get(&entry[..end]).copied());
        let is_index = |entry: &str| entry.starts_with("CONSTRAINT ") || entry.starts_with("INDEX ");
        let mut lines: Vec<&str> = self.list.lines().collect();
        let start = lines.iter().position(|line| entry_of(line).is_some_and(is_index)).unwrap_or_default();
        lines[start..].sort_by_cached_key(|line| entry_of(line).and_then(rank).unwrap_or(usize::MAX));
        lines.join("\n")
    }

    /// Returns the part of the list for the large objects and their rights.
    pub(super) fn large_objects(&self) -> String {
        let is_wanted = |entry: &str| entry.starts_with("BLOB") || entry.starts_with("ACL - LARGE OBJECT");
        self.list.lines().filter(|line| entry_of(line).is_some_and(is_wanted)).collect::<Vec<_>>().join("\n")
    }

    /// True if an entry begins with `prefix`.
    pub(super) fn has(&self, prefix: &str) -> bool {
        self.entries.range(prefix.to_owned()..).next().is_some_and(|entry| entry.starts_with(prefix))
    }
}

impl Archive {
    pub(super) async fn open(tools: &Tools<'_>, path: &Path) -> Result<Self, Failure> {
        let (original, deadline) = (path.to_owned(), tools.deadline);
        let mut archive = run_blocking(deadline, move || {
            let Dump { form, is_packed } = Dump::detect_file(&original)?;
            // A link to the newest dump may move during the restore.
            let original = std::fs::canonicalize(&original).unwrap_or(original);
            // Neither program reads a compressed file, and `pg_restore` needs a file for parallel jobs.
            let unpacked = is_packed.then(|| unpack(&original, deadline)).transpose()?;
            Ok::<_, Failure>(Self {
                form,
                contents: Contents::default(),
                roles: None,
                modified: modified_time(&original),
                original,
                unpacked,
            })
        })
        .await??;
        let unusable = |reason: &str| Failure::refused(format!("the dump {} {reason}", path.display()));
        let file = archive.file();
        let has_data = match archive.form {
            DumpFormat::Plain => {
                let scan = run_blocking(deadline, move || scan_plain(BufReader::new(File::open(file)?))).await?;
                let scan = scan.map_err(|error| unusable(&format!("cannot be read: {error}")))?;
                if !scan.is_complete {
                    return Err(unusable(&format!("is cut off: it lacks the line `{TRAILER}`; use another one")));
                }
                scan.has_data
            }
            DumpFormat::Custom => {
                let with_file = |option| [arguments(&[option, "--"]), vec![file.clone().into()]].concat();
                let unreadable = |failure: Failure| unusable(&format!("cannot be read to its end: {}", failure.reason));
                let list = tools.read("pg_restore", with_file("--list")).await.map_err(unreadable)?;
                tools.read("pg_restore", with_file("--file=/dev/null")).await.map_err(unreadable)?;
                archive.contents = Contents::parse(&list);
                let roles = run_blocking(deadline, move || Roles::read_from(&file)).await?;
                archive.roles = roles.map_err(|error| unusable(&format!("cannot be read: {error}")))?;
                archive.contents.has("TABLE DATA ")
            }
        };
        if !has_data {
            return Err(unusable("has the data of no table: it is of an empty database, or of the schema only"));
        }
        Ok(archive)
    }

    /// Describes a dump and counts its tables from its table of contents, which is quick and proves nothing. Returns
    /// `None` if there is none to read.
    pub(super) async fn preview(tools: &Tools<'_>, path: &Path) -> Option<String> {
        let path = path.to_owned();
        let detect = move || Some((Dump::detect_file(&path).ok()?, std::fs::canonicalize(&path).ok()?));
        let (Dump { form, is_packed }, original) = run_blocking(tools.deadline, detect).await.ok()??;
        if is_packed || form == DumpFormat::Plain {
            return None;
        }
        let words = [arguments(&["--list", "--"]), vec![original.clone().into()]].concat();
        let contents = Contents::parse(&tools.read("pg_restore", words).await.ok()?);
        let tables = contents.entries.iter().filter(|entry| entry.starts_with("TABLE DATA ")).count();
        let archive = Self { form, contents, roles: None, modified: None, original, unpacked: None };
        Some(format!("{}, with the rows of {tables} tables", archive.describe()))
    }

    /// True if failoverd took the dump, which is then of a whole database. Those of earlier releases show that only by
    /// their name.
    pub(super) fn is_whole(&self) -> bool {
        let name = self.original.file_name().unwrap_or_default().to_string_lossy();
        self.roles.is_some() || ((name.starts_with("RUN-") || name.contains(".RUN-")) && name.ends_with(".dump"))
    }

    /// Returns the file that the programs read.
    pub(super) fn file(&self) -> PathBuf {
        self.unpacked.as_ref().map_or(&self.original, |unpacked| &unpacked.0).clone()
    }

    /// Names the file, its database and its age.
    pub(super) fn describe(&self) -> String {
        let path = self.original.display();
        let Contents { database: Some(database), taken: Some(taken), .. } = &self.contents else {
            let written = self.modified.map(|time| format!(", a file of {time:.0}")).unwrap_or_default();
            return format!("{path}{written}");
        };
        let seconds = Timestamp::now().to_zoned(TimeZone::system()).datetime().duration_since(*taken).as_secs();
        let age = u64::try_from(seconds).map(|seconds| format!(" ({} old)", HumanDuration::secs(seconds)));
        format!("{path}, a dump of {database} from {}{}", taken.strftime("%F %T"), age.unwrap_or_default())
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
struct PlainScan {
    has_data: bool,
    is_complete: bool,
}

fn scan_plain(mut reader: impl BufRead) -> io::Result<PlainScan> {
    /// Only the start of a line is kept: a row can have a gigabyte.
    const HEAD_BYTES: u64 = 64;
    let (mut scan, mut line) = (PlainScan::default(), Vec::new());
    while reader.by_ref().take(HEAD_BYTES).read_until(b'\n', &mut line)? > 0 {
        if line.starts_with(b"-- Data for Name: ") {
            // Dumps can be concatenated, and the last one may be cut off.
            scan = PlainScan { has_data: true, is_complete: false };
        }
        scan.is_complete |= line.trim_ascii_end() == TRAILER.as_bytes();
        if !line.ends_with(b"\n") {
            reader.skip_until(b'\n')?;
        }
        line.clear();
    }
    Ok(scan)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn trailer_counts_only_as_a_line_after_the_last_data() {
        let is_complete = |text: String| scan_plain(text.as_bytes()).unwrap().is_complete;
        let data = "-- Data for Name: orders; Type: TABLE DATA\n";
        assert!(is_complete(format!("{data}{TRAILER}\r\n--\r\n")));
        assert!(!is_complete(format!("{TRAILER}\n{data}")));
        assert!(!is_complete(format!("{data}{}{TRAILER}\n", "x".repeat(64))));
    }

    proptest! {
        #[test]
        fn entries_are_found_after_any_header(time in "\\PC{0,30}", name in "\\PC{1,20}") {
            let list = format!("; Archive created at {time}\n3; 0 16385 TABLE DATA public {name} postgres\n");
            let (contents, entry) = (Contents::parse(&list), format!("TABLE DATA public {name} "));
            prop_assert!(contents.has(&entry) && !contents.has("TABLE public "));
        }
    }
}

//! Counts table rows, and maintains the file of baseline counts taken while the database was healthy.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::postgres::PostgresCompareCounts;
use crate::postgres::client::connect;
use crate::postgres::quote::quote_table;
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;
use crate::sdk::host::private_file::replace;
use crate::sdk::traits::ParameterError;

/// Maximum size of a counts file, in bytes.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// Row counts by table name.
pub(crate) type Counts = BTreeMap<String, u64>;

/// The counts at one point in time: one line of the file.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountSnapshot {
    /// The time of the count, or `None` in a hand-written file.
    pub at: Option<Timestamp>,
    /// The row count of each table.
    pub counts: Counts,
}

/// The reason that a counts file cannot be used. It never quotes the file's content.
#[derive(Debug, thiserror::Error)]
pub enum CountsError {
    /// The file cannot be read.
    #[error("cannot read the counts in {}: {error}", path.display())]
    Io {
        /// The counts file.
        path: PathBuf,
        /// The I/O error.
        error: std::io::Error,
    },
    /// The file exceeds the size limit.
    #[error("cannot read the counts in {}: it is longer than 64 MiB", .0.display())]
    TooLarge(PathBuf),
    /// The line with this number is not a snapshot.
    #[error("cannot read the counts in {}: line {}: not of the form {{\"table\": 1000}}", .0.display(), .1)]
    Syntax(PathBuf, usize),
    /// The file has no snapshot, or none before this time.
    #[error("there are no counts{} in {}", .1.map(|before| format!(" before {before}")).unwrap_or_default(), .0.display())]
    NoSnapshot(PathBuf, Option<Timestamp>),
    /// The snapshot names no table, too many, or an invalid one.
    #[error("cannot use the counts in {}: {}", .0.display(), .1)]
    Invalid(PathBuf, ParameterError),
}

/// Counts the rows of these tables, all in one snapshot.
pub async fn count_rows(
    url: &SecretText,
    ca_file: Option<&Path>,
    tables: impl Iterator<Item = &String>,
    deadline: Instant,
) -> Result<Counts, Failure> {
    let session = connect(url, ca_file, deadline).await?;
    let timeout_ms = deadline.saturating_duration_since(Instant::now()).as_millis().max(1);
    let begin = format!(
        "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL statement_timeout = '{timeout_ms}ms'; \
         SET LOCAL lock_timeout = '5s'"
    );
    session.query(&begin, deadline).await?;
    let mut counts = Counts::new();
    for name in tables {
        let text = session.query_value(&format!("SELECT count(*)::text FROM {}", quote_table(name)), deadline).await;
        let text = text.map_err(|failure| Failure { reason: format!("{name}: {}", failure.reason), ..failure })?;
        let rows = text.parse().map_err(|_| Failure::unknown(format!("{name}: its count is not a number")))?;
        counts.insert(name.clone(), rows);
    }
    Ok(counts)
}

/// Reads all snapshots in a counts file, in file order.
pub(crate) fn read_snapshots(path: &Path) -> Result<Vec<CountSnapshot>, CountsError> {
    let read_error = |error| CountsError::Io { path: path.to_owned(), error };
    let file = std::fs::File::open(path).map_err(read_error)?;
    let mut text = String::new();
    file.take(MAX_FILE_BYTES + 1).read_to_string(&mut text).map_err(read_error)?;
    if text.len() as u64 > MAX_FILE_BYTES {
        return Err(CountsError::TooLarge(path.to_owned()));
    }
    let text = text.trim_start_matches('\u{feff}');
    if let Ok(counts) = serde_json::from_str::<Counts>(text) {
        return Ok(vec![CountSnapshot { at: None, counts }]);
    }
    let lines = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
    let parse_line = |(index, line): (usize, &str)| {
        serde_json::from_str::<CountSnapshot>(line).map_err(|_| CountsError::Syntax(path.to_owned(), index + 1))
    };
    lines.map(parse_line).collect()
}

/// Returns the newest snapshot in a file, no later than `before` if that is given.
pub fn newest_snapshot(path: &Path, before: Option<Timestamp>) -> Result<CountSnapshot, CountsError> {
    let snapshots = read_snapshots(path)?.into_iter();
    let is_eligible = |entry: &CountSnapshot| entry.at.is_none_or(|at| before.is_none_or(|before| at <= before));
    let newest = snapshots.filter(is_eligible).max_by_key(|entry| entry.at);
    let newest = newest.ok_or_else(|| CountsError::NoSnapshot(path.to_owned(), before))?;
    PostgresCompareCounts::validate_counts(&newest.counts)
        .map_err(|problem| CountsError::Invalid(path.to_owned(), ParameterError::rejected(problem)))?;
    Ok(newest)
}

/// Appends a snapshot to a file, and drops those older than `retention`.
pub fn append_snapshot(path: &Path, entry: CountSnapshot, retention: Duration) -> std::io::Result<()> {
    let oldest = entry.at.and_then(|at| at.checked_sub(retention).ok());
    let mut snapshots = if path.exists() { read_snapshots(path).map_err(std::io::Error::other)? } else { Vec::new() };
    snapshots.retain(|existing| existing.at.is_some() && existing.at >= oldest);
    snapshots.push(entry);
    let mut text = Vec::new();
    for line in &snapshots {
        serde_json::to_writer(&mut text, line)?;
        text.push(b'\n');
    }
    replace(path, &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(day: u8, rows: u64) -> CountSnapshot {
        let at = format!("2026-12-{day:02}T10:00:00Z").parse().unwrap();
        CountSnapshot { at: Some(at), counts: Counts::from([("companies".to_owned(), rows)]) }
    }

    #[test]
    fn finds_counts_before_a_given_time() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("counts.json");
        let week = Duration::from_secs(7 * 86_400);
        for (day, rows) in [(1, 10), (9, 20), (10, 30)] {
            append_snapshot(&path, snapshot(day, rows), week).unwrap();
        }
        assert_eq!(read_snapshots(&path).unwrap().len(), 2, "the first one is older than a week");
        let rows = |before: Option<&str>| {
            let before = before.map(|text| text.parse().unwrap());
            newest_snapshot(&path, before).map(|entry| entry.counts["companies"]).map_err(|error| error.to_string())
        };
        assert_eq!((rows(None), rows(Some("2026-12-10T09:59:00Z"))), (Ok(30), Ok(20)));
        assert!(rows(Some("2026-12-09T09:00:00Z")).unwrap_err().contains("there are no counts before"));
        std::fs::write(&path, "\u{feff}{\n\"companies\": 7}\r\n").unwrap();
        assert_eq!(rows(None), Ok(7), "as a person writes them");
        std::fs::write(&path, "secret").unwrap();
        assert!(!rows(None).unwrap_err().contains("secret"));
    }
}

//! Checks that a disk has room for a saved copy, before one is needed.

use std::fs;
use std::path::Path;
use std::time::Instant;

use crate::sdk::action::phases::run_blocking;
pub(crate) use crate::sdk::host::disk::RESERVE_BYTES;
use crate::sdk::host::disk::free_bytes;
use crate::sdk::readiness::{ROOM_FOR_COPY, acceptable_finding};
use model::{Aspect, Finding};

/// The depth of a table's file in a tablespace of PostgreSQL. It also ends a loop of links.
const MAX_DEPTH: u8 = 5;

/// Returns the size of a file, or of the files in a directory.
pub(crate) fn size_on_disk(path: &Path) -> u64 {
    size_of_files(path, &|_| true)
}

/// Like [`size_on_disk`], for some of the files.
pub(crate) fn size_of_files(path: &Path, is_counted: &dyn Fn(&fs::Metadata) -> bool) -> u64 {
    let (mut bytes, mut pending) = (0, vec![(path.to_owned(), 0)]);
    while let Some((path, depth)) = pending.pop() {
        match fs::metadata(&path) {
            Ok(metadata) if metadata.is_dir() && depth < MAX_DEPTH => {
                pending
                    .extend(fs::read_dir(path).into_iter().flatten().flatten().map(|entry| (entry.path(), depth + 1)));
            }
            Ok(metadata) if is_counted(&metadata) => bytes += metadata.len(),
            _ => {}
        }
    }
    bytes
}

/// Returns the reason that `bytes` would not fit into a directory of this machine, which need not exist yet.
pub(crate) fn problem(directory: &Path, bytes: u64) -> Option<String> {
    let (free, needed) = (free_bytes(directory)?, bytes.saturating_add(RESERVE_BYTES));
    (free < needed).then(|| {
        format!(
            "{} has {} MiB free, and a saved copy needs about {} MiB; free some space, or set `save_to`",
            directory.display(),
            free >> 20,
            needed >> 20
        )
    })
}

/// Returns the finding for a [`problem`]. One about permissions counts whatever the roles are.
pub(crate) fn finding(subject: &str, problem: String) -> Finding {
    acceptable_finding(format!("{subject} (room for a copy)"), Aspect::Permitted, ROOM_FOR_COPY, problem)
}

/// Returns a finding if `bytes` would not fit into a directory on the daemon's machine.
pub(crate) async fn check(subject: &str, directory: &Path, bytes: u64, deadline: Instant) -> Option<Finding> {
    let directory = directory.to_owned();
    match run_blocking(deadline, move || problem(&directory, bytes)).await {
        Ok(problem) => Some(finding(subject, problem?)),
        Err(failure) => Some(Finding::unknown(subject, Aspect::Permitted, failure.reason)),
    }
}

//! Keeps room for the journal on a disk that something else may fill.

use std::fs::OpenOptions;
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate, statvfs};

/// The room that is set aside for the write-ahead log: about 3,000 pages, and each commit takes a few. Its index needs
/// no further room up to 4,062 pages. <https://www.sqlite.org/walformat.html>
const RESERVE_BYTES: u64 = 12 << 20;

/// With less free space than this, the disk counts as full.
const MIN_FREE_BYTES: u64 = 1 << 20;

/// Allocates the blocks of the write-ahead log in advance. Its length stays the same, so SQLite does not notice, and
/// nothing else can take them. SQLite holds no lock on this file, so closing it releases none.
pub(super) fn allocate(log: &Path) {
    if free_bytes(log).is_some_and(|free| free < RESERVE_BYTES + MIN_FREE_BYTES) {
        return tracing::warn!(state = %log.display(), "the disk is too small to set room aside for the journal");
    }
    let file = OpenOptions::new().write(true).open(log);
    let allocated = file.and_then(|file| Ok(fallocate(file, FallocateFlags::KEEP_SIZE, 0, RESERVE_BYTES)?));
    if let Err(error) = allocated {
        tracing::debug!(state = %log.display(), "no room is set aside for the journal: {error}");
    }
}

/// True if the disk that holds this file has no room left but the reserve.
pub(crate) fn is_disk_full(file: &Path) -> bool {
    free_bytes(file).is_some_and(|free| free < MIN_FREE_BYTES)
}

fn free_bytes(file: &Path) -> Option<u64> {
    let stats = statvfs(file.parent()?).ok()?;
    // Some file systems do not report their size.
    (stats.f_blocks > 0).then(|| stats.f_bavail.saturating_mul(stats.f_frsize))
}

//! The free space of this machine's disks.

use std::path::Path;

/// The space that must stay free, because the journal may be on the same disk.
pub(crate) const RESERVE_BYTES: u64 = 256 << 20;

/// Returns the space that is left for a file or directory, which need not exist yet.
pub(crate) fn free_bytes(path: &Path) -> Option<u64> {
    let disk = path.ancestors().find_map(|path| rustix::fs::statvfs(path).ok())?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

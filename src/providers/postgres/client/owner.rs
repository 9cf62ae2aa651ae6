//! The user that a server's files belong to, and that its programs run as.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

/// A UID with its GID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) user: u32,
    pub(crate) group: u32,
}

impl Owner {
    pub(crate) fn of(file: &Metadata) -> Self {
        Self { user: file.uid(), group: file.gid() }
    }

    /// Makes it the owner of `path`.
    pub(crate) fn chown(self, path: &Path) -> io::Result<()> {
        chown(path, Some(self.user), Some(self.group))
    }

    /// Returns the form that `Program::owner` has.
    pub(crate) fn ids(self) -> (u32, u32) {
        (self.user, self.group)
    }
}

//! A copy of each alert that is open at a pager, outside the state.
//!
//! A pager cannot be asked for its open alerts, and a state that was restored or deleted does not know them. They would
//! stay open, and the next incident, which gets the same id, would join one and wake nobody. The copies lie beside the
//! socket, so they outlast the state but not the machine.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use super::route::Route;
use kernel::model::{AlertKey, Notice};
use providers::sdk::hex;
use providers::sdk::traits::{JournalError, Outbox};

/// A directory with one file for each pager and alert.
pub(crate) struct AlertCopies {
    directory: PathBuf,
}

impl AlertCopies {
    pub(crate) fn beside(socket: &Path) -> Self {
        Self { directory: socket.with_extension("alerts") }
    }

    /// The socket may lie where others can write. A link or a directory of theirs would decide what is deleted.
    fn is_own_directory(&self) -> bool {
        let user = rustix::process::geteuid().as_raw();
        std::fs::symlink_metadata(&self.directory).is_ok_and(|metadata| metadata.is_dir() && metadata.uid() == user)
    }

    fn path(&self, route: &Route, key: &AlertKey) -> PathBuf {
        self.directory.join(hex::encode(Sha256::digest(format!("{}\n{key}", route.name))))
    }

    /// Keeps the notice that opens an alert, or forgets the alert. A failure must not hold a page back.
    pub(super) fn set(&self, route: &Route, key: &AlertKey, opening: Option<&Notice>) {
        let path = self.path(route, key);
        match opening {
            Some(notice) if route.is_pager() => {
                if let Err(error) = self.write(&path, notice) {
                    tracing::warn!(%error, path = %path.display(), "if the state is lost, alert {key} will stay open");
                }
            }
            _ if self.is_own_directory() => drop(std::fs::remove_file(path)),
            _ => {}
        }
    }

    fn write(&self, path: &Path, notice: &Notice) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        if !self.is_own_directory() {
            return Err(io::Error::other("its directory is a link or belongs to another user; move that away"));
        }
        std::fs::write(path, serde_json::to_vec(notice)?)
    }

    /// Tells the outbox of the copied alerts. Drops the copies that are damaged or belong to a removed pager.
    pub(super) fn restore(&self, outbox: &mut dyn Outbox, routes: &[Route]) -> Result<(), JournalError> {
        if !self.is_own_directory() {
            return Ok(());
        }
        let Ok(entries) = std::fs::read_dir(&self.directory) else { return Ok(()) };
        for path in entries.flatten().map(|entry| entry.path()) {
            match self.read(&path, routes) {
                Some((route, notice)) => outbox.set_alert(&route.name, &notice.alert().key, Some(&notice))?,
                None => drop(std::fs::remove_file(path)),
            }
        }
        Ok(())
    }

    fn read<'a>(&self, path: &Path, routes: &'a [Route]) -> Option<(&'a Route, Notice)> {
        let notice: Notice = serde_json::from_slice(&std::fs::read(path).ok()?).ok()?;
        let route = routes.iter().find(|route| route.is_pager() && self.path(route, &notice.alert().key) == path)?;
        Some((route, notice))
    }
}

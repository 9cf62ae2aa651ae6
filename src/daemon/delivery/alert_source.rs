//! The SOURCE in an alert's key `failoverd/SOURCE/KEY`.
//!
//! A daemon that has lost its state numbers its incidents and runs from 1 again, and a pager would add the new page to
//! an old alert that is acknowledged. So the source of such an alert also has the time at which its subject began.

use std::path::Path;

use crate::config::raw::{File, StateAddress};
use kernel::Engine;
use kernel::model::{AlertCause, AlertKey, WallTime};
use providers::notify::UNIQUE_SOURCE_MARK;
use providers::sdk::host::private_file::replace;

#[derive(Clone, Debug)]
pub(crate) enum AlertSource {
    /// A single daemon. Its outbox has the source of each alert that is open.
    Daemon,
    /// A member must arrive at the source that another member has used, to update and resolve that one's alerts.
    Cluster {
        name: String,
        /// What began before this was announced by a release that used the plain name, and keeps it.
        upgraded_at: WallTime,
    },
}

impl AlertSource {
    /// `last_record` is the time of the newest record in the local state, if it has any.
    pub(crate) fn open(file: &File, state: &Path, last_record: Option<WallTime>) -> Self {
        let Some(StateAddress::Etcd { prefix, .. }) = StateAddress::parse(&file.daemon.state) else {
            return Self::Daemon;
        };
        // Clusters on separate stores often have the same prefix.
        let first_member = file.members.keys().min().map(String::as_str);
        let name = format!("cluster-{}", first_member.unwrap_or(prefix.trim_matches('/')));
        Self::Cluster { name, upgraded_at: upgrade_time(&state.with_added_extension("alert-source"), last_record) }
    }

    /// Returns the source of a new alert, or `None` for the daemon's plain name.
    pub(super) fn of_new(&self, engine: &Engine, key: &AlertKey) -> Option<String> {
        if key.cause.is_local() {
            return None;
        }
        let unique = |name: &str, since: WallTime| format!("{name}{UNIQUE_SOURCE_MARK}{}", since.0 / 1000);
        match (self, start_of_subject(engine, key)) {
            (Self::Daemon, since) => Some(unique(engine.settings().name.as_str(), since?)),
            (Self::Cluster { name, upgraded_at }, Some(since)) if since > *upgraded_at => Some(unique(name, since)),
            (Self::Cluster { name, .. }, _) => Some(name.clone()),
        }
    }

    /// The same for an alert that ends without having been tracked.
    pub(super) fn of_untracked(&self, engine: &Engine, key: &AlertKey) -> Option<String> {
        match self {
            // This release tracks all that it opens, and earlier ones used the plain name.
            Self::Daemon => None,
            Self::Cluster { .. } => self.of_new(engine, key),
        }
    }
}

/// Returns the start of the incident or the run after which an alert is named.
fn start_of_subject(engine: &Engine, key: &AlertKey) -> Option<WallTime> {
    // Customers should see one incident for an outage that lasts.
    if key.cause == AlertCause::Outage {
        return None;
    }
    let opened = engine.ledger().incidents.get(&key.owner().into()).map(|incident| incident.opened);
    opened.or_else(|| Some(engine.ledger().runs.get(&key.owner().into())?.started))
}

/// Returns the time of the last record that an earlier release has left. The first start stores it in `path`.
fn upgrade_time(path: &Path, last_record: Option<WallTime>) -> WallTime {
    if let Some(stored) = std::fs::read_to_string(path).ok().and_then(|text| text.trim().parse().ok()) {
        return WallTime(stored);
    }
    let time = last_record.unwrap_or(WallTime(0));
    if let Err(error) = replace(path, time.0.to_string().as_bytes()) {
        tracing::warn!(file = %path.display(), %error, "after a restart, this member may open an alert twice");
    }
    time
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_start_counts_as_the_upgrade() {
        let dir = tempfile::tempdir().unwrap();
        for (member, first_start, expected) in [("upgraded", Some(WallTime(5)), 5), ("new", None, 0)] {
            let path = dir.path().join(member);
            assert_eq!(upgrade_time(&path, first_start), WallTime(expected));
            assert_eq!(upgrade_time(&path, Some(WallTime(9))), WallTime(expected));
        }
    }
}

//! Sends journal anchors to a destination that an attacker with write access to this machine cannot alter.

use std::time::Instant;

use crate::config::raw::AuditTable;
use kernel::journal::anchor::Anchor;
use kernel::model::{Notice, WallTime};

/// Schedules journal anchors and remembers the last one.
pub(crate) struct AnchorSchedule {
    config: Option<AuditTable>,
    /// Time and record number of the last anchor. The first is due at startup, because the previous process may have
    /// exited without sending one.
    last_sent: Option<(Instant, u64)>,
}

impl AnchorSchedule {
    pub(crate) fn new(config: Option<AuditTable>) -> Self {
        Self { config, last_sent: None }
    }

    /// Applies a new configuration.
    pub(crate) fn reconfigure(&mut self, config: Option<AuditTable>) {
        self.config = config;
    }

    /// Returns true if it is time to check for new records.
    pub(crate) fn is_due(&self) -> bool {
        let Some(config) = &self.config else { return false };
        self.last_sent.is_none_or(|(at, _)| at.elapsed() >= config.checkpoint_every.get())
    }

    /// Returns an anchor notice if the journal has grown since the last anchor.
    pub(crate) fn next_notice(&mut self, newest: Option<(u64, String)>, daemon: &str, at: WallTime) -> Option<Notice> {
        let (config, (record, checksum)) = (self.config.as_ref()?, newest?);
        if self.last_sent.is_some_and(|(_, last)| last >= record) {
            return None;
        }
        self.last_sent = Some((Instant::now(), record));
        let routes = config.routes.iter().map(|route| route.as_str().into()).collect();
        Some(Anchor { record, checksum }.notice(daemon, at, routes))
    }
}

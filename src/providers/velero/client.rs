//! Selects the newest Velero Backup, for both probes and actions.

use serde_json::Value;

/// The label that Velero sets on the Backups of a schedule.
pub const SCHEDULE_LABEL: &str = "velero.io/schedule-name";

/// Tracks the newest completed Backup of a list.
#[derive(Debug, Default)]
pub struct NewestBackup {
    /// The name and start time of the Backup. Its content dates from that time.
    pub found: Option<(String, String)>,
    /// The number of Backups seen, in any phase.
    pub seen: usize,
}

impl NewestBackup {
    /// Adds a Backup of the list.
    pub fn add(&mut self, name: &str, backup: &Value) {
        self.seen += 1;
        let text = |pointer| backup.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let started_at = text("/status/startTimestamp");
        // RFC 3339 timestamps in UTC sort lexicographically.
        let newer = self.found.as_ref().is_none_or(|(_, newest)| newest.as_str() < started_at);
        if text("/status/phase") == "Completed" && newer {
            self.found = Some((name.to_owned(), started_at.to_owned()));
        }
    }
}

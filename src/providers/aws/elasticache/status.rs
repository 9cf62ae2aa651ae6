//! Interprets the statuses that ElastiCache reports.

/// A cache keeps serving while a snapshot is taken.
pub(super) fn is_serving(status: &str) -> bool {
    matches!(status, "available" | "snapshotting")
}

pub(super) fn is_unrecoverable(status: &str) -> bool {
    matches!(status, "deleting" | "deleted" | "incompatible-network" | "restore-failed" | "create-failed")
}

/// A global datastore that has lost its primary is not `available` everywhere.
pub(super) fn is_settled(status: &str) -> bool {
    matches!(status, "available" | "primary-only")
}

//! Tracks the log positions that primaries and replicas report.

pub(crate) mod log_history;
pub(crate) mod positions;
pub(crate) mod replica_position;

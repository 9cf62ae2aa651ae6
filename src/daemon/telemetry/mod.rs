//! Observability of the daemon: logs, the published status, probe history and the recording of engine inputs.

pub(super) mod history;
pub(super) mod journal_metrics;
mod log_throttle;
pub mod logging;
pub(super) mod recording;
pub(super) mod status;
pub(super) mod vote_log;
mod writer_thread;

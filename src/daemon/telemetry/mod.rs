//! Observability of the daemon: logs, the published status, probe history and the recording of engine inputs.

pub(super) mod history;
pub(super) mod log_throttle;
pub mod logging;
pub(super) mod publish;
pub(super) mod recording;
pub(super) mod vote_log;

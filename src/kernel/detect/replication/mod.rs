//! Tracks the log positions that primaries and replicas report, and predicts data loss from them.

pub(crate) mod earlier_lag;
pub(crate) mod evidence;
pub(crate) mod known_gap;
pub(crate) mod lineage;
pub(crate) mod log_history;
pub(crate) mod positions;
pub(crate) mod predicted_loss;
pub(crate) mod replica_position;
pub(crate) mod setback;
pub(crate) mod unseen;

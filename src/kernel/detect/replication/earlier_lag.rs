//! What is known about a lag that this process could not measure.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::MonoTime;

/// The lag of a standby as an earlier process measured it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct EarlierLag {
    pub(super) lag: Duration,
    /// The primary's position then. A standby that has reached it has made up for that lag.
    pub(super) written: Option<u64>,
    /// The age of the measurement at `restored_at`. It may be older than this process's clock.
    pub(super) age: Duration,
    pub(super) restored_at: MonoTime,
}

impl EarlierLag {
    /// Returns the loss if the primary took writes until `end`.
    pub(super) fn until(self, end: MonoTime) -> Duration {
        self.lag + self.age + end.since(self.restored_at)
    }
}

/// What is known about an unknown loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KnownGap {
    /// The writes that were seen to be missing. A smaller allowance is refused.
    pub(crate) at_least: Duration,
    /// The same with the time in which nobody watched, if the start of the gap is known.
    pub(crate) up_to: Option<Duration>,
}

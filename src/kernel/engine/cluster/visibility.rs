//! Whether the leader can observe its targets.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::MonoTime;

/// A leader that has observed nothing for this long gives up leadership. The detectors have already waited for their
/// own failures, and the next leader needs no more than the lease's TTL.
pub(crate) const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(5);

/// The leader's ability to observe its targets in the current term. A leader that never observed anything keeps
/// leadership: its successor may do no better, and leadership must not rotate forever.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Visibility {
    /// Nothing has been observed yet.
    #[default]
    Never,
    /// At least one probe is up.
    #[serde(rename = "sees")]
    Healthy,
    /// No probe is up, but an anchor or another member responds, so the failures are not local. Checked again after a
    /// while.
    #[serde(rename = "sees_down")]
    AllDown(MonoTime),
    /// The leader could observe before, and has observed nothing since this time.
    Lost(MonoTime),
}

impl Visibility {
    /// Returns the time of the next check, or the time at which visibility has been lost for too long.
    pub(crate) fn next_wakeup(self) -> Option<MonoTime> {
        match self {
            Self::AllDown(since) | Self::Lost(since) => Some(since + VISIBILITY_TIMEOUT),
            Self::Never | Self::Healthy => None,
        }
    }
}

//! What the provider of a managed database reports about its own failover within the region.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{MonoTime, ProbeFacts, Symptom};

/// The newest report of a probe that asks the provider's API about a primary.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct LocalFailoverReport {
    /// The start of the attempt that brought it.
    pub(crate) at: MonoTime,
    /// The time that the provider needs to notice a failure and recover from it. Zero without a standby in the region.
    pub(crate) grace: Duration,
    /// The start of the last attempt at which the provider was working on the database.
    pub(crate) repairing_at: Option<MonoTime>,
}

impl LocalFailoverReport {
    /// Returns the report in `facts`, if they have one.
    pub(crate) fn next(previous: Option<&Self>, at: MonoTime, facts: &ProbeFacts) -> Option<Self> {
        let grace = facts.local_failover?;
        let repairing_at =
            if facts.has(Symptom::Repairing) { Some(at) } else { previous.and_then(|previous| previous.repairing_at) };
        Some(Self { at, grace, repairing_at })
    }

    /// True if the provider was working on the database at the time of this report.
    pub(crate) fn is_repairing(&self) -> bool {
        self.repairing_at == Some(self.at)
    }
}

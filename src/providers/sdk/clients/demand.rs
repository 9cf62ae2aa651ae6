//! On whose behalf a task calls an API. That decides its place in the queue, and how old an answer it accepts.

use std::time::Instant;

use model::Urgency;

tokio::task_local! {
    static DEMAND: Demand;
}

/// The reason for the calls of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Demand {
    /// A step of a run. It accepts only answers to calls that are sent after it has asked.
    Run(Urgency),
    /// A requested attempt of a probe, a command or a notice. It accepts the same as a run.
    Fresh,
    /// A scheduled attempt of a probe. If the share of probes is used up, it accepts the last answer.
    Routine,
    /// Readiness or a measurement. It accepts the answer to any call that was sent since this time.
    Background { since: Instant },
}

/// The order in which waiting calls are made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Priority {
    /// A probe within its share of the limit. Runs depend on probes, and so must not starve them.
    Reserved,
    Run(Urgency),
    Probe,
    Background,
    /// The renewal of an answer that a probe can still use. It gets nothing but the share of probes.
    Renewal,
}

impl Demand {
    pub(super) fn current() -> Self {
        DEMAND.try_with(|demand| *demand).unwrap_or(Self::Fresh)
    }

    pub(crate) fn scope<T>(self, work: impl Future<Output = T>) -> impl Future<Output = T> {
        DEMAND.scope(self, work)
    }

    pub(super) fn priority(self) -> Priority {
        match self {
            Self::Run(urgency) => Priority::Run(urgency),
            Self::Fresh | Self::Routine => Priority::Probe,
            Self::Background { .. } => Priority::Background,
        }
    }
}

impl Priority {
    pub(super) fn is_for_probe(self) -> bool {
        matches!(self, Self::Probe | Self::Renewal)
    }
}

/// Runs `work` with the given urgency for all of its rate-limited calls.
pub async fn with_urgency<T>(urgency: Urgency, work: impl Future<Output = T>) -> T {
    Demand::Run(urgency).scope(work).await
}

/// Runs `work` behind runs and probes. It reuses whatever has been read `since` this time.
#[doc(hidden)]
pub fn in_background<T>(since: Instant, work: impl Future<Output = T>) -> impl Future<Output = T> {
    Demand::Background { since }.scope(work)
}

//! The scheduler of the probes, over the released view of an observation.

use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::scheduler::{AttemptReport, RunnerHandle, Scheduler, SchedulerEvent};
use model::{Observation, ProbeName};

/// The result and timing of one attempt.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(clippy, deprecated = "use `AttemptReport`")]
pub struct ProbeReport {
    /// The name of the probe.
    pub probe: ProbeName,
    /// The caller's index of the probe.
    pub index: usize,
    /// The start time of the attempt.
    pub started: Instant,
    /// The end time of the attempt.
    pub finished: Instant,
    /// The result of the attempt.
    pub observation: Observation,
}

/// An event that the runner sends to its caller.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(clippy, deprecated = "use `SchedulerEvent`")]
pub enum RunnerEvent {
    /// An attempt finished.
    Report(ProbeReport),
    /// The process was stalled.
    Stalled {
        /// The approximate duration of the stall.
        lasted: Duration,
    },
}

impl From<SchedulerEvent> for RunnerEvent {
    fn from(event: SchedulerEvent) -> Self {
        match event {
            SchedulerEvent::Report(AttemptReport { probe, index, started, finished, observation }) => {
                Self::Report(ProbeReport { probe, index, started, finished, observation: observation.into() })
            }
            SchedulerEvent::Stalled { lasted } => Self::Stalled { lasted },
        }
    }
}

/// The scheduler. Run it as one task.
#[cfg_attr(clippy, deprecated = "use `Scheduler`")]
pub struct ProbeRunner(Scheduler<RunnerEvent>);

impl ProbeRunner {
    /// Creates a runner without probes. Add them with [`RunnerHandle::replace`].
    pub fn new(events: mpsc::Sender<RunnerEvent>, cancel: CancellationToken) -> (Self, RunnerHandle) {
        let (scheduler, handle) = Scheduler::new(events, cancel);
        (Self(scheduler), handle)
    }

    /// Runs [`ProbeRunner::run`] on a dedicated thread.
    ///
    /// # Errors
    /// Fails if the thread or its runtime cannot be created.
    pub fn spawn_on_thread(self) -> std::io::Result<()> {
        self.0.spawn_on_thread()
    }

    /// Runs until cancelled or until the event receiver is dropped, then aborts all attempts.
    pub async fn run(self) {
        self.0.run().await;
    }
}

//! The released way to record an observation.

use std::time::Duration;

use crate::engine::recording::history::Recorder;
use crate::model::{Observation, ProbeName, SampleRun, WallTime};

impl Recorder {
    /// Records an attempt that started at `at` and lasted `took`. Returns the sample run that this ends, if any.
    #[cfg_attr(clippy, deprecated = "use `record_attempt`")]
    pub fn record(
        &mut self,
        probe: &ProbeName,
        at: WallTime,
        interval: Duration,
        observation: &Observation,
        took: Duration,
    ) -> Option<SampleRun> {
        self.record_attempt(probe, at, interval, &observation.clone().into(), took)
    }
}

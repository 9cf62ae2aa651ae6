//! The description of a probe that the runner schedules.

use std::sync::Arc;
use std::time::Duration;

use crate::sdk::traits::AnyProbe;
use model::ProbeName;

/// A probe and its timing.
#[derive(Clone)]
pub struct ProbeSpec {
    /// The name of the probe.
    pub name: ProbeName,
    /// The caller's index of the probe, returned in each report.
    pub index: usize,
    /// The time between starts.
    pub interval: Duration,
    /// The time between starts at [`Pace::Fast`].
    pub fast_interval: Duration,
    /// The timeout of a whole attempt.
    pub timeout: Duration,
    /// The probe. Passing the same instance to `RunnerHandle::replace` preserves its connection.
    pub probe: Arc<dyn AnyProbe>,
}

/// Selects the interval at which a probe starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Every `interval`.
    Normal,
    /// Every `fast_interval`.
    Fast,
}

//! Run-length encoding of a probe's history.

use super::health::{CauseKind, Health};
use super::histogram::Bucket;
use crate::ids::ProbeName;
use crate::time::WallTime;

/// A sequence of consecutive observations of one probe with the same result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SampleRun {
    /// The run's number within one incarnation of the daemon, from 1. A run that grows is stored again under the same
    /// number.
    pub number: u64,
    pub probe: ProbeName,
    /// The start time of the first observation.
    pub from: WallTime,
    /// The start time of the last observation.
    pub to: WallTime,
    /// The observed health.
    pub health: Health,
    /// The cause, if the target was not up or was degraded.
    pub cause: Option<CauseKind>,
    /// The number of observations.
    pub looks: u32,
    /// The latency histogram, fastest bucket first.
    pub took: Vec<(Bucket, u32)>,
}

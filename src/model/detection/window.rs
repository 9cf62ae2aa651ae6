//! Settings of window probes, which detect gray failure from other probes' observations.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::ProbeName;
use crate::time::HumanDuration;

/// The settings of a probe that is computed from other probes' observations. Its sources are direct probes, never
/// windows or anchors.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WindowSettings {
    /// The probes whose observations are counted.
    pub of: Vec<ProbeName>,
    /// The length of the window; observations that started earlier are ignored.
    pub over: HumanDuration,
    /// Minimum number of observations for a conclusion; at least 1.
    pub at_least: u32,
    /// The latency limits.
    pub latency: Vec<LatencyLimit>,
    /// Maximum share of failed observations, between 0 and 1.
    pub error_ratio: Option<f64>,
    /// The limit on the error budget's burn rate.
    pub burn_rate: Option<BurnRate>,
}

/// A limit on a latency percentile within a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LatencyLimit {
    /// The percentile, out of 100.
    pub percentile: u8,
    /// Maximum latency at that percentile.
    pub at_most: HumanDuration,
}

/// A limit on the error budget's burn rate. A rate of 1 uses exactly the objective's budget; 14.4 uses a month's budget
/// in two days.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct BurnRate {
    /// The required share of successful observations, between 0 and 1.
    pub slo: f64,
    /// The limit, which must be exceeded in both windows.
    pub above: f64,
    /// The short window, which shows that the burn is ongoing.
    pub short: HumanDuration,
    /// The long window, which shows that the burn is significant.
    pub long: HumanDuration,
}

impl BurnRate {
    /// Returns the share of failed observations at which the limit is reached.
    pub fn ratio(&self) -> f64 {
        self.above * (1.0 - self.slo)
    }
}

impl WindowSettings {
    /// Returns the minimum number of observations at which a single bad one crosses no limit.
    pub fn required_samples(&self) -> f64 {
        let tail = |limit: &LatencyLimit| 100.0 / f64::from(100 - limit.percentile.min(99));
        let latency = self.latency.iter().map(tail);
        let ratios = self.error_ratio.into_iter().chain(self.burn_rate.map(|burn| burn.ratio()));
        latency.chain(ratios.map(|ratio| 1.0 / ratio)).fold(1.0, f64::max).ceil()
    }

    /// Returns the shortest window, which must hold enough observations.
    pub fn shortest_window(&self) -> Duration {
        let burn = self.burn_rate.map(|burn| burn.short.get());
        let over = (!self.latency.is_empty() || self.error_ratio.is_some()).then_some(self.over.get());
        over.into_iter().chain(burn).min().unwrap_or(self.over.get())
    }

    /// Returns the maximum time until every limit is crossed, once all observations of all sources are bad.
    pub fn time_to_breach(&self) -> Duration {
        let over = self.over.get();
        let tail = |limit: &LatencyLimit| over.mul_f64(f64::from(100 - limit.percentile.min(99)) / 100.0);
        let latency = self.latency.iter().map(tail);
        let errors = self.error_ratio.map(|ratio| over.mul_f64(clamp_ratio(ratio)));
        let burn = self.burn_rate.map(|burn| burn.long.get().mul_f64(clamp_ratio(burn.ratio())));
        latency.chain(errors).chain(burn).max().unwrap_or_default()
    }

    /// Returns the time for which bad observations are retained.
    pub fn retention(&self) -> Duration {
        self.over.get().max(self.burn_rate.map(|burn| burn.short.get()).unwrap_or_default())
    }
}

/// Clamps a ratio to 0..=1. Validation rejects non-finite ratios; until then they count as 0.
fn clamp_ratio(ratio: f64) -> f64 {
    if ratio.is_finite() { ratio.clamp(0.0, 1.0) } else { 0.0 }
}

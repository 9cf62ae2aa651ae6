//! Sums a scenario's downtime over a sliding window, so that an outage that comes in bursts is treated as one.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{MonoTime, ScenarioSettings};

/// Upper limit of the downtime that confirms an intermittent outage, unless `confirm_for` asks for more.
const MAX_THRESHOLD: Duration = Duration::from_secs(300);
/// Number of finished bursts from which an outage counts as intermittent.
const MIN_BURSTS: usize = 2;
/// Maximum number of retained bursts. Dropping the oldest can only delay a failover.
const MAX_BURSTS: usize = 1_000;

/// How much downtime within which period confirms an intermittent outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DowntimeLimits {
    pub(crate) threshold: Duration,
    pub(crate) window: Duration,
    confirm_for: Duration,
}

impl DowntimeLimits {
    pub(crate) fn for_scenario(scenario: &ScenarioSettings) -> Self {
        Self::new(scenario.confirm_for.get(), scenario.rto.get())
    }

    fn new(confirm_for: Duration, rto: Duration) -> Self {
        let threshold = (rto / 2).min(MAX_THRESHOLD).max(confirm_for.saturating_mul(2));
        Self { threshold, window: rto.clamp(threshold.saturating_mul(2), threshold.saturating_mul(4)), confirm_for }
    }
}

/// A period in which the condition was met, and which ended with an observed recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Burst {
    start: MonoTime,
    end: MonoTime,
}

/// The recent bursts of one outage, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Downtime {
    bursts: VecDeque<Burst>,
    is_confirmed: bool,
}

impl Downtime {
    pub(crate) fn is_empty(&self) -> bool {
        self.bursts.is_empty()
    }

    pub(crate) fn last_recovery(&self) -> Option<MonoTime> {
        self.bursts.back().map(|burst| burst.end)
    }

    /// True if the summed downtime confirms the outage, although no single burst lasts long enough.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Forgets the bursts if the service has been up for so long that a failure at `now` is a new outage.
    pub(crate) fn begin_burst(&mut self, now: MonoTime, limits: DowntimeLimits) {
        if self.bursts.back().is_some_and(|last| now.since(last.end) > limits.threshold) {
            *self = Self::default();
        }
    }

    pub(crate) fn end_burst(&mut self, start: MonoTime, end: MonoTime, limits: DowntimeLimits) {
        self.bursts.push_back(Burst { start, end });
        while self.bursts.len() > MAX_BURSTS
            || self.bursts.front().is_some_and(|first| end.since(first.end) > limits.window)
        {
            self.bursts.pop_front();
        }
    }

    /// Returns the downtime in the window that ends at `now`, including the burst that began at `met_since`.
    pub(crate) fn total(&self, now: MonoTime, met_since: MonoTime, limits: DowntimeLimits) -> Duration {
        let in_window = |Burst { start, end }| now.since(start).min(limits.window).saturating_sub(now.since(end));
        self.bursts.iter().copied().chain([Burst { start: met_since, end: now }]).map(in_window).sum()
    }

    /// Compares the downtime with the threshold during a burst. Returns the earliest time at which it can be reached.
    pub(crate) fn confirm(&mut self, now: MonoTime, met_since: MonoTime, limits: DowntimeLimits) -> Option<MonoTime> {
        if self.bursts.len() < MIN_BURSTS {
            self.is_confirmed = false;
            return None;
        }
        // The hysteresis keeps a sum that hovers at the threshold from reversing the decision with each burst.
        let required = if self.is_confirmed { limits.threshold / 2 } else { limits.threshold };
        let total = self.total(now, met_since, limits);
        self.is_confirmed = total >= required;
        // While an old burst leaves the window, the sum does not grow, so the estimate is not refined without end.
        (!self.is_confirmed).then(|| now + limits.threshold.saturating_sub(total).max(Duration::from_millis(100)))
    }

    /// Returns the time until which the incident stays open after a recovery, or `None` if the service has not
    /// relapsed. The service must stay up twice as long as it did between any two bursts.
    pub(crate) fn keep_open_until(&self, limits: DowntimeLimits) -> Option<MonoTime> {
        let pairs = self.bursts.iter().zip(self.bursts.iter().skip(1));
        let longest_gap = pairs.map(|(earlier, later)| later.start.since(earlier.end)).max()?;
        Some(self.bursts.back()?.end + longest_gap.saturating_mul(2).max(limits.confirm_for).min(limits.threshold))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn at(seconds: u64) -> MonoTime {
        MonoTime::ZERO + secs(seconds)
    }

    /// A threshold of 30 s in a window of 60 s.
    fn limits() -> DowntimeLimits {
        DowntimeLimits::new(secs(10), secs(60))
    }

    fn downtime(bursts: &[(u64, u64)]) -> Downtime {
        let mut downtime = Downtime::default();
        for &(start, end) in bursts {
            downtime.begin_burst(at(start), limits());
            downtime.end_burst(at(start), at(end), limits());
        }
        downtime
    }

    #[test]
    fn limits_follow_the_objective() {
        for (confirm_for, rto, expected) in
            [(10, 60, (30, 60)), (30, 900, (300, 900)), (30, 14_400, (300, 1_200)), (600, 900, (1_200, 2_400))]
        {
            let limits = DowntimeLimits::new(secs(confirm_for), secs(rto));
            assert_eq!((limits.threshold.as_secs(), limits.window.as_secs()), expected);
        }
    }

    #[test]
    fn only_downtime_within_the_window_counts() {
        let downtime = downtime(&[(0, 8), (20, 28), (50, 58)]);
        assert_eq!(downtime.total(at(64), at(62), limits()), secs(4 + 8 + 8 + 2));
    }

    #[test]
    fn sum_confirms_at_the_threshold() {
        let mut downtime = downtime(&[(0, 8), (10, 18), (20, 28)]);
        assert_eq!(downtime.confirm(at(30), at(30), limits()), Some(at(36)));
        assert!(!downtime.is_confirmed());
        assert_eq!(downtime.confirm(at(36), at(30), limits()), None);
        assert!(downtime.is_confirmed());
    }

    #[test]
    fn one_long_outage_does_not_confirm_the_next_failure() {
        let mut downtime = downtime(&[(0, 50)]);
        downtime.confirm(at(52), at(52), limits());
        assert!(!downtime.is_confirmed());
    }

    #[test]
    fn incident_stays_open_only_after_a_relapse() {
        assert_eq!(downtime(&[(0, 8)]).keep_open_until(limits()), None);
        assert_eq!(downtime(&[(0, 8), (16, 20)]).keep_open_until(limits()), Some(at(36)));
        assert_eq!(downtime(&[(0, 8), (9, 20)]).keep_open_until(limits()), Some(at(30)));
        assert_eq!(downtime(&[(0, 8), (39, 45)]).keep_open_until(limits()), None);
    }
}

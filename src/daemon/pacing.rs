//! Decides when the event loop evaluates batched events and when it publishes the status.
//!
//! Both take microseconds in a small installation and then happen at once. With thousands of probes their measured cost
//! spaces them out, so that the loop stays responsive when a whole region fails.

use std::time::{Duration, Instant};

/// Evaluations shorter than this are not batched.
const BATCHING_THRESHOLD: Duration = Duration::from_micros(500);
/// After a longer evaluation, inputs are batched for this multiple of its duration, capped at [`MIN_PUBLISH_INTERVAL`].
/// The cap rises up to fourfold if evaluation would otherwise take more than a fifth of the time. The window is never
/// shorter than the evaluation, up to [`MAX_BATCH_WINDOW`], or probe results would queue until their votes expire.
const BATCH_WINDOW_FACTOR: u32 = 9;
const MAX_BATCH_WINDOW: Duration = Duration::from_secs(1);
/// Minimum interval between publications for changes that affect only probing. Building the view of a thousand probes
/// takes a millisecond, and an outage changes the pace of all of them.
const MIN_PUBLISH_INTERVAL: Duration = Duration::from_millis(50);
/// Publishing the status takes at most one part in this many of the loop's time. With a thousand services running
/// plans, no reader needs it more than once a second.
const PUBLISH_COST_FACTOR: u32 = 25;
/// The same for the refresh, which bounds the age of a status that is slow to build.
const REFRESH_COST_FACTOR: u32 = 8;

/// The measured cost of the last evaluation and the last publication.
#[derive(Debug)]
pub(crate) struct Pacing {
    /// Inputs are batched until this time.
    batch_until: Instant,
    last_published: Instant,
    /// Time taken to build the last status view.
    view_build_time: Duration,
    /// True if the status changed since it was last published.
    is_status_dirty: bool,
}

impl Pacing {
    pub(crate) fn new(now: Instant) -> Self {
        Self { batch_until: now, last_published: now, view_build_time: Duration::ZERO, is_status_dirty: false }
    }

    /// Opens a batch window if the evaluation was slow.
    pub(crate) fn record_evaluation(&mut self, started: Instant, finished: Instant) {
        let elapsed = finished - started;
        if elapsed > BATCHING_THRESHOLD {
            let cap = (elapsed * 4).clamp(MIN_PUBLISH_INTERVAL, MIN_PUBLISH_INTERVAL * 4);
            self.batch_until = finished + (elapsed * BATCH_WINDOW_FACTOR).min(cap).max(elapsed.min(MAX_BATCH_WINDOW));
        }
    }

    /// Returns true if inputs should be queued for a later evaluation.
    pub(crate) fn is_batching(&self, now: Instant) -> bool {
        now < self.batch_until
    }

    /// Returns the time of the next evaluation, given the engine's next timer and whether it has queued inputs. Timers
    /// that fire during the batch window are evaluated together at its end.
    pub(crate) fn next_evaluation(&self, timer: Option<Instant>, is_pending: bool) -> Option<Instant> {
        if is_pending { Some(self.batch_until) } else { timer.map(|at| at.max(self.batch_until)) }
    }

    /// Records a change of the status. Returns true if it should be published now: an operator or a program waits for a
    /// significant change, so that is delayed only if building the view is slow.
    pub(crate) fn record_change(&mut self, is_significant: bool, now: Instant) -> bool {
        self.is_status_dirty = true;
        let is_view_cheap = self.view_build_time <= BATCHING_THRESHOLD * 4;
        (is_significant && is_view_cheap) || self.next_publication().is_some_and(|at| at <= now)
    }

    pub(crate) fn record_publication(&mut self, started: Instant, finished: Instant) {
        (self.last_published, self.view_build_time, self.is_status_dirty) = (finished, finished - started, false);
    }

    /// Returns the time at which unpublished changes are due, if there are any.
    pub(crate) fn next_publication(&self) -> Option<Instant> {
        let interval = MIN_PUBLISH_INTERVAL.max(self.view_build_time * PUBLISH_COST_FACTOR);
        self.is_status_dirty.then(|| self.last_published + interval)
    }

    /// Returns true if the status should be republished for values that change without a decision (latencies, lags).
    /// The interval is a second for every 400 probes, up to five, and leaves most of the loop's time to decisions.
    pub(crate) fn is_refresh_due(&self, probe_count: usize, now: Instant) -> bool {
        let interval = Duration::from_secs((probe_count as u64 / 400).clamp(1, 5));
        now - self.last_published >= interval.max(self.view_build_time * REFRESH_COST_FACTOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn fast_evaluations_are_not_batched() {
        let start = Instant::now();
        let (mut pacing, end) = (Pacing::new(start), start + BATCHING_THRESHOLD);
        pacing.record_evaluation(start, end);
        assert!(!pacing.is_batching(end));
        assert_eq!(pacing.next_evaluation(None, false), None);
        assert_eq!(pacing.next_evaluation(Some(end), false), Some(end));
    }

    #[test]
    fn batch_window_grows_with_the_evaluation_time_up_to_a_limit() {
        for (elapsed, window) in [(1, 9), (10, 50), (20, 80), (100, 200), (500, 500), (3_000, 1_000)] {
            let start = Instant::now();
            let (mut pacing, end) = (Pacing::new(start), start + ms(elapsed));
            pacing.record_evaluation(start, end);
            let window_end = end + ms(window);
            assert!(pacing.is_batching(window_end - ms(1)) && !pacing.is_batching(window_end), "{elapsed} ms");
            assert_eq!(pacing.next_evaluation(None, true), Some(window_end));
            assert_eq!(pacing.next_evaluation(Some(end), false), Some(window_end), "timers wait too");
        }
    }

    #[test]
    fn ten_thousand_failures_in_a_second_are_a_few_evaluations() {
        let start = Instant::now();
        let (mut pacing, mut evaluations) = (Pacing::new(start), 0);
        for now in (0..10_000).map(|report| start + Duration::from_micros(100 * report)) {
            if !pacing.is_batching(now) {
                pacing.record_evaluation(now, now + ms(5));
                evaluations += 1;
            }
        }
        assert_eq!(evaluations, 20);
    }

    #[test]
    fn only_significant_changes_are_published_at_once() {
        let start = Instant::now();
        let mut pacing = Pacing::new(start);
        assert_eq!(pacing.next_publication(), None);
        assert!(!pacing.record_change(false, start));
        assert_eq!(pacing.next_publication(), Some(start + MIN_PUBLISH_INTERVAL));
        assert!(pacing.record_change(true, start));
        pacing.record_publication(start, start);
        assert_eq!(pacing.next_publication(), None);
    }

    #[test]
    fn slow_view_delays_significant_changes_too() {
        let start = Instant::now();
        let (mut pacing, end) = (Pacing::new(start), start + ms(10));
        pacing.record_publication(start, end);
        assert!(!pacing.record_change(true, end + ms(249)));
        assert!(pacing.record_change(true, end + ms(250)));
    }

    #[test]
    fn slow_view_is_refreshed_less_often() {
        let start = Instant::now();
        let (mut pacing, end) = (Pacing::new(start), start + ms(1_000));
        pacing.record_publication(start, end);
        assert!(!pacing.is_refresh_due(40_000, end + ms(7_999)));
        assert!(pacing.is_refresh_due(40_000, end + ms(8_000)));
    }

    #[test]
    fn refresh_slows_down_with_the_number_of_probes() {
        let start = Instant::now();
        let pacing = Pacing::new(start);
        for (probes, interval) in [(0, 1_000), (1_200, 3_000), (10_000, 5_000)] {
            assert!(!pacing.is_refresh_due(probes, start + ms(interval - 1)));
            assert!(pacing.is_refresh_due(probes, start + ms(interval)));
        }
    }
}

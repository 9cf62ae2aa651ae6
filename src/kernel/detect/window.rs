//! Detects gray failure by aggregating the observations of several probes over a time window.
//!
//! Observations are counted in time slices, and latencies in histogram buckets. A window's size and the cost of an
//! observation are therefore constant, regardless of the window's length and the probe rate. An observation counts for
//! between one window and one window plus a thirtieth.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::detection::histogram::{BUCKETS, Bucket};
use crate::model::{
    BurnRate, Cause, CauseKind, HumanDuration, LatencyLimit, Meaning, Measurement, MonoTime, ProbeFacts,
    ProbeObservation, ProbeSettings, WindowSettings,
};

/// The number of time slices in a window, excluding the one in progress.
const SLICES: u64 = 30;
/// Maximum number of failures awaiting confirmation by the anchors. The oldest are dropped uncounted.
const MAX_DEFERRED_FAILURES: usize = 4096;

/// An observation of a source probe as a window counts it. Unknown observations are not samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sample {
    /// A success with its latency; `None` if the configuration maps a failure to Up.
    Succeeded(Option<Duration>),
    Failed,
}

impl Sample {
    pub(crate) fn from_observation(observation: &ProbeObservation) -> Option<Self> {
        match observation {
            ProbeObservation::Up { latency, .. } => {
                Some(Self::Succeeded(Some(*latency).filter(|latency| !latency.is_zero())))
            }
            ProbeObservation::Down { .. } => Some(Self::Failed),
            ProbeObservation::Unknown { .. } => None,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Tally {
    good: u64,
    bad: u64,
}

impl Tally {
    fn total(self) -> u64 {
        self.good + self.bad
    }

    fn ratio(self) -> f64 {
        if self.total() == 0 { 0.0 } else { self.bad as f64 / self.total() as f64 }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Slice {
    tally: Tally,
    /// The latency histogram; empty until the first success.
    #[serde(rename = "answers")]
    latencies: Vec<u32>,
}

/// A ring buffer of time slices that covers one window.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Ring {
    /// The width of a slice, in nanoseconds.
    width: u64,
    /// The number of the newest slice since the start of the clock.
    head: u64,
    slices: Vec<Slice>,
    sum: Tally,
    /// The latency histogram of all slices; `None` if there is no latency limit.
    #[serde(rename = "answers", with = "crate::model::serde_helpers::boxed")]
    latencies: Option<Box<[u64; BUCKETS]>>,
}

impl Ring {
    fn new(length: HumanDuration, with_latencies: bool) -> Self {
        let length = u64::try_from(length.get().as_nanos()).unwrap_or(u64::MAX);
        Self {
            width: length.div_ceil(SLICES).max(1),
            head: 0,
            slices: (0..=SLICES).map(|_| Slice::default()).collect(),
            sum: Tally::default(),
            latencies: with_latencies.then(|| Box::new([0; BUCKETS])),
        }
    }

    fn slot(&self, number: u64) -> usize {
        usize::try_from(number % (SLICES + 1)).unwrap_or_default()
    }

    /// Advances the window to end at `now`, dropping older slices.
    fn advance_to(&mut self, now: MonoTime) {
        let number = now.0 / self.width;
        let stale = number.saturating_sub(self.head).min(SLICES + 1);
        for step in 0..stale {
            let index = self.slot(number - step);
            let slice = std::mem::take(&mut self.slices[index]);
            self.sum.good -= slice.tally.good;
            self.sum.bad -= slice.tally.bad;
            if let Some(answers) = &mut self.latencies {
                slice
                    .latencies
                    .iter()
                    .zip(answers.iter_mut())
                    .for_each(|(expired, total)| *total -= u64::from(*expired));
            }
        }
        self.head = self.head.max(number);
    }

    fn add(&mut self, at: MonoTime, sample: Sample) {
        self.advance_to(at);
        let number = at.0 / self.width;
        if self.head - number > SLICES {
            return;
        }
        let index = self.slot(number);
        let slice = &mut self.slices[index];
        match sample {
            Sample::Failed => (slice.tally.bad, self.sum.bad) = (slice.tally.bad + 1, self.sum.bad + 1),
            Sample::Succeeded(latency) => {
                (slice.tally.good, self.sum.good) = (slice.tally.good + 1, self.sum.good + 1);
                if let (Some(totals), Some(latency)) = (&mut self.latencies, latency) {
                    slice.latencies.resize(BUCKETS, 0);
                    let bucket = Bucket::from_duration(latency).index();
                    if let Some(incremented) = slice.latencies[bucket].checked_add(1) {
                        slice.latencies[bucket] = incremented;
                        totals[bucket] += 1;
                    }
                }
            }
        }
    }

    /// Returns the number of latency samples and their `percentile`, accurate to 5 %.
    fn percentile(&self, percentile: u8) -> Option<(u64, Duration)> {
        let answers = self.latencies.as_ref()?;
        let total: u64 = answers.iter().sum();
        let rank = (u128::from(total) * u128::from(percentile)).div_ceil(100).max(1);
        let mut cumulative = 0_u128;
        for (index, count) in answers.iter().enumerate() {
            cumulative += u128::from(*count);
            if cumulative >= rank {
                return Some((total, Bucket::from_index(index)?.duration()));
            }
        }
        None
    }
}

/// The result of checking one limit.
enum LimitCheck {
    Within,
    Crossed(Cause),
    TooFew { count: u64, noun: &'static str, window: HumanDuration },
}

/// The windows of one probe.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Window {
    settings: WindowSettings,
    over: Ring,
    /// The short and long windows of the burn rate.
    burn: Option<(Ring, Ring)>,
    /// After a stall, observations that started before this time are ignored.
    not_before: Option<MonoTime>,
    /// The time of the first counted observation.
    first: Option<MonoTime>,
    newest: MonoTime,
    due: MonoTime,
    #[serde(rename = "doubtful")]
    deferred_failures: VecDeque<MonoTime>,
}

impl Window {
    pub(crate) fn new(settings: WindowSettings) -> Self {
        Self {
            over: Ring::new(settings.over, !settings.latency.is_empty()),
            burn: settings.burn_rate.map(|burn| (Ring::new(burn.short, false), Ring::new(burn.long, false))),
            settings,
            not_before: None,
            first: None,
            newest: MonoTime::ZERO,
            due: MonoTime::ZERO,
            deferred_failures: VecDeque::new(),
        }
    }

    /// Resets the window after a stall, which inflates the latency of the attempts that were in flight.
    pub(crate) fn reset(&mut self, now: MonoTime) {
        *self = Self { not_before: Some(now), newest: self.newest, ..Self::new(self.settings.clone()) };
    }

    pub(crate) fn sources(&self) -> &[crate::model::ProbeName] {
        &self.settings.of
    }

    /// Records a sample.
    pub(crate) fn record(&mut self, started: MonoTime, sample: Sample) {
        if self.not_before.is_some_and(|from| started < from) {
            return;
        }
        self.first = Some(self.first.map_or(started, |first| first.min(started)));
        self.over.add(started, sample);
        if let Some((short, long)) = &mut self.burn {
            short.add(started, sample);
            long.add(started, sample);
        }
    }

    /// Defers a failure that may have been caused by local isolation.
    pub(crate) fn defer_failure(&mut self, started: MonoTime) {
        if self.deferred_failures.len() >= MAX_DEFERRED_FAILURES {
            self.deferred_failures.pop_front();
        }
        self.deferred_failures.push_back(started);
    }

    pub(crate) fn has_deferred_failures(&self) -> bool {
        !self.deferred_failures.is_empty()
    }

    /// Resolves deferred failures. Counts those for which `was_connected` is true, and drops those for which it is
    /// false or still unknown after they have expired.
    pub(crate) fn resolve_deferred(
        &mut self,
        forget_before: MonoTime,
        was_connected: impl Fn(MonoTime) -> Option<bool>,
    ) {
        for started in std::mem::take(&mut self.deferred_failures) {
            match was_connected(started) {
                Some(true) => self.record(started, Sample::Failed),
                Some(false) => {}
                None if started < forget_before => {}
                None => self.deferred_failures.push_back(started),
            }
        }
    }

    /// Returns true if the window should be evaluated after a source's observation at `started`. An eighth of the
    /// interval is tolerated, so that a slightly early source with the same interval does not skip a turn.
    pub(crate) fn is_due(&mut self, started: MonoTime, interval: Duration) -> bool {
        if started <= self.newest {
            return false;
        }
        self.newest = started;
        if started + interval / 8 < self.due {
            return false;
        }
        // Schedule on a fixed grid; measuring from the last observation would drift earlier each time.
        let next = self.due + interval;
        self.due = if next > started { next } else { started + interval };
        true
    }

    /// Forces an evaluation at the next observation of a source.
    pub(crate) fn request_evaluation(&mut self) {
        self.due = MonoTime::ZERO;
    }

    /// Evaluates the window as of the newest observation. If `no_data_reason` is set, the result is Unknown.
    pub(crate) fn evaluate(&mut self, no_data_reason: Option<String>, probe: &ProbeSettings) -> ProbeObservation {
        let now = self.newest;
        self.over.advance_to(now);
        if let Some((short, long)) = &mut self.burn {
            short.advance_to(now);
            long.advance_to(now);
        }
        if let Some(no_data_reason) = no_data_reason {
            return ProbeObservation::unknown(CauseKind::NoData, no_data_reason);
        }
        let mut checks = Vec::with_capacity(4);
        checks.extend(self.check_burn_rate());
        checks.extend(self.settings.error_ratio.map(|limit| self.check_error_ratio(limit)));
        checks.extend(self.settings.latency.iter().map(|limit| self.check_latency(*limit)));
        // If several limits are crossed, report the cause with the worst configured meaning.
        let worst = |cause: &&Cause| match probe.causes.get(&cause.kind) {
            Some(Meaning::Down) => 0,
            None | Some(Meaning::Degraded) => 1,
            Some(Meaning::Unknown) => 2,
            Some(Meaning::Up) => 3,
        };
        let crossed = checks.iter().filter_map(|check| match check {
            LimitCheck::Crossed(cause) => Some(cause),
            _ => None,
        });
        let degraded = crossed.min_by_key(worst).cloned();
        let too_few = checks.iter().find_map(|check| match check {
            LimitCheck::TooFew { count, noun, window } => Some((*count, *noun, *window)),
            _ => None,
        });
        match (degraded, too_few) {
            (None, Some((count, noun, window))) => self.too_few_observation(count, noun, window),
            (degraded, _) => {
                ProbeObservation::Up { latency: self.display_latency(), facts: Some(Box::new(self.facts())), degraded }
            }
        }
    }

    fn too_few_observation(&self, count: u64, noun: &str, window: HumanDuration) -> ProbeObservation {
        let needed = self.settings.at_least;
        let detail = format!("{count} {noun} within {window}, at least {needed} are needed");
        if self.not_before.is_some() && self.first.is_none_or(|first| self.newest.since(first) < window.get()) {
            return ProbeObservation::unknown(
                CauseKind::Stalled,
                format!("restarted after the daemon stalled: {detail}"),
            );
        }
        ProbeObservation::unknown(CauseKind::NoData, detail)
    }

    fn check_sample_count(&self, count: u64, noun: &'static str, window: HumanDuration) -> Option<LimitCheck> {
        (count < u64::from(self.settings.at_least)).then_some(LimitCheck::TooFew { count, noun, window })
    }

    fn check_latency(&self, LatencyLimit { percentile, at_most }: LatencyLimit) -> LimitCheck {
        let (window, measured) = (self.settings.over, self.over.percentile(percentile));
        let (answers, took) = measured.unwrap_or_default();
        if let Some(too_few) = self.check_sample_count(answers, "answers", window) {
            return too_few;
        }
        if took <= at_most.get() {
            return LimitCheck::Within;
        }
        let took = HumanDuration(took);
        let detail = format!("p{percentile} of {answers} responses within {window} is {took}, more than {at_most}");
        LimitCheck::Crossed(Cause::new(CauseKind::SlowWindow, detail))
    }

    fn check_error_ratio(&self, limit: f64) -> LimitCheck {
        let (window, sum) = (self.settings.over, self.over.sum);
        let (count, bad) = (sum.total(), sum.bad);
        if let Some(too_few) = self.check_sample_count(count, "checks", window) {
            return too_few;
        }
        if sum.ratio() <= limit {
            return LimitCheck::Within;
        }
        let (measured, limit) = (format_percent(sum.ratio()), format_percent(limit));
        let detail = format!("{bad} of {count} checks within {window} failed, {measured}, more than {limit}");
        LimitCheck::Crossed(Cause::new(CauseKind::ErrorRatio, detail))
    }

    /// Returns the burn rate over `length`. The time before the first counted observation is assumed error-free;
    /// otherwise a newly started daemon would mistake a bad minute for a bad hour.
    fn rate(&self, burn: &BurnRate, ring: &Ring, length: HumanDuration) -> f64 {
        let elapsed = self.first.map_or(Duration::ZERO, |first| self.newest.since(first));
        let covered = (elapsed.as_secs_f64() / length.get().as_secs_f64().max(f64::MIN_POSITIVE)).min(1.0);
        ring.sum.ratio() * covered / (1.0 - burn.slo).max(f64::MIN_POSITIVE)
    }

    fn rates(&self) -> Option<(BurnRate, f64, f64)> {
        let (burn, (short, long)) = (self.settings.burn_rate?, self.burn.as_ref()?);
        Some((burn, self.rate(&burn, short, burn.short), self.rate(&burn, long, burn.long)))
    }

    fn check_burn_rate(&self) -> Option<LimitCheck> {
        let (burn, in_short, in_long) = self.rates()?;
        let (short, long) = self.burn.as_ref()?;
        if let Some(too_few) = self.check_sample_count(short.sum.total(), "checks", burn.short) {
            return Some(too_few);
        }
        if in_short <= burn.above || in_long <= burn.above {
            return Some(LimitCheck::Within);
        }
        let detail = format!(
            "{in_short:.1} within {} and {in_long:.1} within {}, more than {} ({} of {} and {} of {} checks failed, {} may)",
            burn.short,
            burn.long,
            burn.above,
            short.sum.bad,
            short.sum.total(),
            long.sum.bad,
            long.sum.total(),
            format_percent(1.0 - burn.slo),
        );
        Some(LimitCheck::Crossed(Cause::new(CauseKind::BurnRate, detail)))
    }

    /// Returns the latency to display: the highest percentile that has a limit.
    fn display_latency(&self) -> Duration {
        let highest = self.settings.latency.iter().map(|limit| limit.percentile).max();
        highest.and_then(|percentile| self.over.percentile(percentile)).map(|(_, took)| took).unwrap_or_default()
    }

    fn facts(&self) -> ProbeFacts {
        let measurement = |name: String, value: f64, unit: &str| Measurement { name, value, unit: unit.to_owned() };
        let mut figures = vec![measurement("looks".into(), self.over.sum.total() as f64, "")];
        for LatencyLimit { percentile, .. } in &self.settings.latency {
            let measured = self.over.percentile(*percentile);
            figures.extend(measured.map(|(_, took)| measurement(format!("p{percentile}"), took.as_secs_f64(), "s")));
        }
        figures.push(measurement("error_ratio".into(), self.over.sum.ratio(), ""));
        if let Some((burn, short, long)) = self.rates() {
            figures.push(measurement(format!("burn_rate {}", burn.short.literal()), short, ""));
            figures.push(measurement(format!("burn_rate {}", burn.long.literal()), long, ""));
        }
        ProbeFacts { measurements: figures, ..ProbeFacts::default() }
    }
}

fn format_percent(share: f64) -> String {
    let text = format!("{:.3}", share * 100.0);
    format!("{} %", text.trim_end_matches('0').trim_end_matches('.'))
}

#[cfg(test)]
mod tests;

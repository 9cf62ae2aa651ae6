//! Counts, causes and durations of each probe's attempts, in a compact custom collector.
//!
//! A `prometheus` label vector stores a metric, its description and a hash entry per probe and label, about 3 KiB per
//! probe, and needs a label lookup on every attempt. With ten thousand probes that would be most of the daemon's
//! memory. Here a probe costs about 200 bytes, and the metric families are built at scrape time.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use prometheus::core::{Collector, Desc};
use prometheus::proto::{Bucket, Counter, Histogram, LabelPair, Metric, MetricFamily};

use super::declarations::{AttemptMetrics, PROBE_BUCKETS};
use crate::sync::lock;
use kernel::model::{CauseKind, Health, ProbeName, ProbeObservation};

/// Attempt statistics of all probes since startup. Cheap to clone.
#[derive(Clone)]
pub(super) struct AttemptCollector {
    /// Boxed, because up to half of a hash table is empty.
    table: Arc<Mutex<HashMap<ProbeName, Box<ProbeStats>>>>,
    declared: AttemptMetrics,
}

/// Attempt statistics of one probe.
#[derive(Default)]
struct ProbeStats {
    up: u64,
    down: u64,
    unknown: u64,
    /// Number of attempts per duration bucket, not cumulative.
    bucket_counts: [u64; PROBE_BUCKETS.len()],
    total_seconds: f64,
    /// A list suffices, because a probe only ever sees a few distinct causes.
    causes: Vec<(CauseKind, u64)>,
}

impl AttemptCollector {
    /// Creates an empty collector.
    ///
    /// # Errors
    /// Returns an error if a metric name is invalid.
    pub(super) fn new() -> prometheus::Result<Self> {
        Ok(Self { table: Arc::default(), declared: AttemptMetrics::new()? })
    }

    /// Records one finished attempt.
    pub(super) fn record(&self, probe: &ProbeName, observation: &ProbeObservation, elapsed: Duration) {
        let mut table = self.lock();
        match table.get_mut(probe) {
            Some(stats) => stats.record(observation, elapsed),
            None => table.entry(probe.clone()).or_default().record(observation, elapsed),
        }
    }

    /// Forgets the probes that fail `test`.
    pub(super) fn retain(&self, test: impl Fn(&ProbeName) -> bool) {
        self.lock().retain(|probe, _| test(probe));
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<ProbeName, Box<ProbeStats>>> {
        lock(&self.table)
    }
}

impl ProbeStats {
    fn record(&mut self, observation: &ProbeObservation, elapsed: Duration) {
        match observation.health() {
            Health::Up => self.up += 1,
            Health::Down => self.down += 1,
            Health::Unknown => self.unknown += 1,
        }
        let elapsed = elapsed.as_secs_f64();
        self.total_seconds += elapsed;
        if let Some(bucket) = PROBE_BUCKETS.iter().position(|bound| elapsed <= *bound) {
            self.bucket_counts[bucket] += 1;
        }
        if let Some(cause) = observation.cause().map(|cause| cause.kind) {
            match self.causes.iter_mut().find(|(existing, _)| *existing == cause) {
                Some((_, count)) => *count += 1,
                None => self.causes.push((cause, 1)),
            }
        }
    }

    fn total_attempts(&self) -> u64 {
        self.up + self.down + self.unknown
    }

    fn histogram(&self) -> Histogram {
        let mut histogram = Histogram::default();
        let mut cumulative = 0;
        let buckets = PROBE_BUCKETS.iter().zip(self.bucket_counts).map(|(bound, in_bucket)| {
            cumulative += in_bucket;
            let mut bucket = Bucket::default();
            bucket.set_upper_bound(*bound);
            bucket.set_cumulative_count(cumulative);
            bucket
        });
        histogram.set_bucket(buckets.collect());
        histogram.set_sample_count(self.total_attempts());
        histogram.set_sample_sum(self.total_seconds);
        histogram
    }
}

fn label_pairs(pairs: &[(&str, &str)]) -> Vec<LabelPair> {
    // Sort by name, as the text format does for other metrics.
    let mut labels: Vec<LabelPair> = pairs
        .iter()
        .map(|(name, value)| {
            let mut pair = LabelPair::default();
            pair.set_name((*name).to_owned());
            pair.set_value((*value).to_owned());
            pair
        })
        .collect();
    labels.sort_by(|a, b| a.name().cmp(b.name()));
    labels
}

fn counter_metric(pairs: &[(&str, &str)], count: u64) -> Metric {
    let mut metric = Metric::from_label(label_pairs(pairs));
    let mut counter = Counter::default();
    #[allow(clippy::cast_precision_loss, reason = "a counter is a float; 2^53 attempts are enough")]
    counter.set_value(count as f64);
    metric.set_counter(counter);
    metric
}

/// Returns the family that `declared` describes, with `metrics` as its series.
fn metric_family(declared: &dyn Collector, metrics: Vec<Metric>) -> MetricFamily {
    let mut family = declared.collect().pop().unwrap_or_default();
    family.set_metric(metrics);
    family
}

impl Collector for AttemptCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.declared.families().into_iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let table = self.lock();
        let (mut attempts, mut failures, mut durations) = (Vec::new(), Vec::new(), Vec::new());
        for (probe, stats) in &*table {
            let probe = probe.as_str();
            let results = [("up", stats.up), ("down", stats.down), ("unknown", stats.unknown)];
            let nonzero = results.into_iter().filter(|(_, count)| *count > 0);
            attempts
                .extend(nonzero.map(|(result, count)| counter_metric(&[("probe", probe), ("result", result)], count)));
            let causes = stats.causes.iter();
            failures.extend(
                causes.map(|(kind, count)| counter_metric(&[("cause", kind.as_str()), ("probe", probe)], *count)),
            );
            let mut metric = Metric::from_label(label_pairs(&[("probe", probe)]));
            metric.set_histogram(stats.histogram());
            durations.push(metric);
        }
        // The registry omits empty families.
        vec![
            metric_family(&self.declared.probe_attempts_total, attempts),
            metric_family(&self.declared.probe_failures_total, failures),
            metric_family(&self.declared.probe_duration_seconds, durations),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exposition_matches_recorded_attempts() {
        let attempts = AttemptCollector::new().unwrap();
        let registry = prometheus::Registry::new();
        registry.register(Box::new(attempts.clone())).unwrap();
        assert!(registry.gather().is_empty());
        let ms = Duration::from_millis;
        attempts.record(&"api".into(), &ProbeObservation::up(ms(2)), ms(2));
        attempts.record(&"api".into(), &ProbeObservation::up(ms(2)), ms(300));
        attempts.record(&"api".into(), &ProbeObservation::down(CauseKind::Timeout, ""), ms(20_000));
        let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
        for line in [
            r#"failoverd_probe_attempts_total{probe="api",result="down"} 1"#,
            r#"failoverd_probe_attempts_total{probe="api",result="up"} 2"#,
            r#"failoverd_probe_failures_total{cause="timeout",probe="api"} 1"#,
            r#"failoverd_probe_duration_seconds_bucket{probe="api",le="0.001"} 0"#,
            r#"failoverd_probe_duration_seconds_bucket{probe="api",le="0.0025"} 1"#,
            r#"failoverd_probe_duration_seconds_bucket{probe="api",le="10"} 2"#,
            r#"failoverd_probe_duration_seconds_bucket{probe="api",le="+Inf"} 3"#,
            r#"failoverd_probe_duration_seconds_count{probe="api"} 3"#,
        ] {
            assert!(text.contains(line), "no {line} in\n{text}");
        }
    }
}

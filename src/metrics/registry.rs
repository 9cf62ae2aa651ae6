//! The registry of all metrics, and its rendering for a scrape.

use std::sync::{Arc, Mutex, MutexGuard};

use prometheus::{Encoder, Registry, TextEncoder};

use super::declarations::{EventMetrics, StatusGauges};
use super::family::{Family, MetricDescription, describe};
use super::probe_attempts::AttemptCollector;
use super::{daemon, escalation, plans, probes, scenarios, services};
use crate::sync::lock;
use kernel::report::view::StatusView;

/// All metrics of one daemon. Cheap to clone.
#[derive(Clone)]
pub struct Metrics(pub(super) Arc<Inner>);

pub(super) struct Inner {
    registry: Registry,
    status: Mutex<StatusGauges>,
    pub(super) events: EventMetrics,
    pub(super) attempts: AttemptCollector,
    descriptions: Vec<MetricDescription>,
}

impl Metrics {
    /// Creates the registry with all metrics.
    ///
    /// # Errors
    /// Returns an error if two metrics share a name, which is a bug that a test catches.
    pub fn new() -> prometheus::Result<Self> {
        let (status, events, attempts) = (StatusGauges::new()?, EventMetrics::new()?, AttemptCollector::new()?);
        events.build_info.with_label_values(&[env!("CARGO_PKG_VERSION")]).set(1);
        let mut collectors: Vec<_> =
            status.families().into_iter().chain(events.families()).map(Family::boxed).collect();
        collectors.push(Box::new(attempts.clone()));
        let descriptions = collectors.iter().flat_map(|collector| describe(collector.as_ref())).collect();
        collectors.push(Box::new(prometheus::process_collector::ProcessCollector::for_self()));
        let registry = Registry::new();
        collectors.into_iter().try_for_each(|collector| registry.register(collector))?;
        let metrics = Self(Arc::new(Inner { registry, status: Mutex::new(status), events, attempts, descriptions }));
        metrics.create_fixed_counters();
        Ok(metrics)
    }

    /// Returns the description of each `failoverd_` metric, for the manual.
    pub fn descriptions(&self) -> &[MetricDescription] {
        &self.0.descriptions
    }

    /// Renders all metrics in the Prometheus text format, with the gauges computed from `view`.
    pub fn render(&self, view: &StatusView) -> prometheus::Result<Vec<u8>> {
        let gauges = self.lock_status();
        for update in
            [daemon::update, escalation::update, plans::update, probes::update, scenarios::update, services::update]
        {
            update(&gauges, view);
        }
        let families = self.0.registry.gather();
        // The series are rebuilt for each scrape and not retained, because many services mean many series.
        gauges.families().into_iter().for_each(Family::clear);
        let mut text = Vec::new();
        TextEncoder::new().encode(&families, &mut text)?;
        Ok(text)
    }

    /// Locks the status gauges. No scrape runs while the guard is held.
    pub(super) fn lock_status(&self) -> MutexGuard<'_, StatusGauges> {
        lock(&self.0.status)
    }
}

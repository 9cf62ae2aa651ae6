//! Creates metrics, registers them and collects their descriptions for the manual.

use std::cell::RefCell;

use prometheus::core::Collector;
use prometheus::proto::MetricType;
use prometheus::{GaugeVec, HistogramOpts, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry};

/// Registers every metric that it creates, so that none is forgotten.
pub(crate) struct MetricFactory<'a> {
    registry: &'a Registry,
    descriptions: RefCell<Vec<MetricDescription>>,
}

/// The description of a registered metric.
pub struct MetricDescription {
    /// The full name, including the prefix.
    pub name: String,
    /// Counter, gauge or histogram.
    pub kind: MetricType,
    /// The label names.
    pub labels: Vec<String>,
    /// The help text.
    pub help: String,
}

impl<'a> MetricFactory<'a> {
    pub(crate) fn new(registry: &'a Registry) -> Self {
        Self { registry, descriptions: RefCell::default() }
    }

    pub(crate) fn into_descriptions(self) -> Vec<MetricDescription> {
        self.descriptions.into_inner()
    }

    pub(crate) fn register<C>(&self, collector: prometheus::Result<C>) -> prometheus::Result<C>
    where
        C: Collector + Clone + 'static,
    {
        let collector = collector?;
        self.registry.register(Box::new(collector.clone()))?;
        let families = collector.collect();
        let kind = |name: &str| {
            let family = families.iter().find(|family| family.name() == name);
            family.map_or(MetricType::UNTYPED, |family| family.get_field_type())
        };
        self.descriptions.borrow_mut().extend(collector.desc().into_iter().map(|desc| MetricDescription {
            name: desc.fq_name.clone(),
            kind: kind(&desc.fq_name),
            labels: desc.variable_labels.clone(),
            help: desc.help.clone(),
        }));
        Ok(collector)
    }
    pub(crate) fn int_gauge(&self, name: &str, help: &str) -> prometheus::Result<IntGauge> {
        self.register(IntGauge::new(format!("failoverd_{name}"), help))
    }
    pub(crate) fn int_gauge_vec(&self, name: &str, help: &str, labels: &[&str]) -> prometheus::Result<IntGaugeVec> {
        self.register(IntGaugeVec::new(Opts::new(format!("failoverd_{name}"), help), labels))
    }
    pub(crate) fn gauge_vec(&self, name: &str, help: &str, labels: &[&str]) -> prometheus::Result<GaugeVec> {
        self.register(GaugeVec::new(Opts::new(format!("failoverd_{name}"), help), labels))
    }
    pub(crate) fn counter_vec(&self, name: &str, help: &str, labels: &[&str]) -> prometheus::Result<IntCounterVec> {
        self.register(IntCounterVec::new(Opts::new(format!("failoverd_{name}"), help), labels))
    }
    pub(crate) fn histogram_vec(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
        buckets: &[f64],
    ) -> prometheus::Result<HistogramVec> {
        let opts = HistogramOpts::new(format!("failoverd_{name}"), help).buckets(buckets.to_vec());
        self.register(HistogramVec::new(opts, labels))
    }
}

//! The macro that declares metric families, and what it needs from each `prometheus` type.

use prometheus::core::Collector;
use prometheus::proto::MetricType;
use prometheus::{
    Gauge, GaugeVec, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts,
};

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

/// A `prometheus` type that can appear in [`declare_metrics`].
pub(super) trait Family: Collector {
    fn create(opts: Opts, labels: &[&str], buckets: &[f64]) -> prometheus::Result<Self>
    where
        Self: Sized;

    /// Returns a second handle to the same series, for the registry.
    fn boxed(&self) -> Box<dyn Collector>;

    /// Removes all series. A metric without labels keeps its only one.
    fn clear(&self);
}

macro_rules! impl_family {
    ($($family:ty),+: |$opts:pat_param, $labels:pat_param, $buckets:pat_param| $create:expr, $clear:expr) => {$(
        impl Family for $family {
            fn create($opts: Opts, $labels: &[&str], $buckets: &[f64]) -> prometheus::Result<Self> {
                $create
            }
            fn boxed(&self) -> Box<dyn Collector> {
                Box::new(self.clone())
            }
            fn clear(&self) {
                let clear: fn(&Self) = $clear;
                clear(self);
            }
        }
    )+};
}

impl_family!(Gauge, IntGauge, IntCounter: |opts, _, _| Self::with_opts(opts), |_| {});
impl_family!(GaugeVec, IntGaugeVec, IntCounterVec: |opts, labels, _| Self::new(opts, labels), Self::reset);
impl_family!(Histogram: |opts, _, buckets| Self::with_opts(histogram_opts(opts, buckets)), |_| {});
impl_family!(HistogramVec: |opts, labels, buckets| Self::new(histogram_opts(opts, buckets), labels), Self::reset);

fn histogram_opts(opts: Opts, buckets: &[f64]) -> HistogramOpts {
    HistogramOpts::from(opts).buckets(buckets.to_vec())
}

/// Returns the description of each metric of a collector.
pub(super) fn describe(collector: &dyn Collector) -> impl Iterator<Item = MetricDescription> {
    collector.desc().into_iter().zip(collector.collect()).map(|(desc, family)| MetricDescription {
        name: desc.fq_name.clone(),
        kind: family.get_field_type(),
        labels: desc.variable_labels.clone(),
        help: desc.help.clone(),
    })
}

/// Defines a struct with one field per row. A row is `name: Type[labels] in BUCKETS = "help";`, where the labels and the
/// buckets are optional.
macro_rules! declare_metrics {
    (
        $(#[$doc:meta])*
        struct $group:ident {
            $($name:ident: $family:ident $([$($label:ident),+])? $(in $buckets:ident)? = $help:literal;)+
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone)]
        pub(super) struct $group {
            $(pub(super) $name: $family,)+
        }

        impl $group {
            pub(super) fn new() -> prometheus::Result<Self> {
                Ok(Self {$(
                    $name: $crate::metrics::family::Family::create(
                        prometheus::Opts::new(concat!("failoverd_", stringify!($name)), $help),
                        &[$($(stringify!($label)),+)?],
                        None$(.or(Some(&$buckets[..])))?.unwrap_or_default(),
                    )?,
                )+})
            }

            pub(super) fn families(&self) -> Vec<&dyn $crate::metrics::family::Family> {
                vec![$(&self.$name),+]
            }
        }
    };
}
pub(super) use declare_metrics;

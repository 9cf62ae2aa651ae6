//! Metrics for service objectives and for the scorecard of alert-only mode.

use prometheus::{GaugeVec, IntGaugeVec};

use super::factory::MetricFactory;
use kernel::model::Grade;
use kernel::plan::RegionOutlook;
use kernel::report::view::StatusView;

/// Service gauges, all set together from a status view.
pub(crate) struct ServiceGauges {
    target: GaugeVec,
    availability: GaugeVec,
    budget_remaining: GaugeVec,
    scorecard: IntGaugeVec,
    moved: IntGaugeVec,
    protected: IntGaugeVec,
    unprotected: IntGaugeVec,
    recovery: GaugeVec,
}

impl ServiceGauges {
    pub(crate) fn new(factory: &MetricFactory<'_>) -> prometheus::Result<Self> {
        let by_service = &["service"];
        Ok(Self {
            target: factory.gauge_vec(
                "slo_target_ratio",
                "Availability objective (SLO) of a service, 0 to 1.",
                by_service,
            )?,
            availability: factory.gauge_vec(
                "slo_availability_ratio",
                "Availability of a service in its SLO window, 0 to 1.",
                by_service,
            )?,
            budget_remaining: factory.gauge_vec(
                "slo_budget_left_ratio",
                "Share of the error budget that is left, at most 1. Negative if the budget is exceeded.",
                by_service,
            )?,
            scorecard: factory.int_gauge_vec(
                "scorecard",
                "Alert-only incidents in which the daemon would have acted. grade: right, wrong, unsure or none.",
                &["scenario", "grade"],
            )?,
            recovery: factory.gauge_vec(
                "region_recovery_seconds",
                "Longest time until all services of a region are back after it was lost, by the configuration.",
                &["region"],
            )?,
            protected: factory.int_gauge_vec(
                "service_protected",
                "1 if the service could be failed over now.",
                by_service,
            )?,
            unprotected: factory.int_gauge_vec(
                "service_unprotected",
                "1 while the service could not be failed over. reason: the most important one, such as backup_down.",
                &["service", "reason"],
            )?,
            moved: factory.int_gauge_vec(
                "service_moved",
                "1 while a service runs where its last failover brought it. region: empty if its probes name none.",
                &["service", "region"],
            )?,
        })
    }

    /// Sets the recovery time per region, which depends only on the configuration.
    pub(crate) fn set_regions(&self, regions: &[RegionOutlook]) {
        self.recovery.reset();
        for region in regions {
            self.recovery.with_label_values(&[region.region.as_str()]).set(region.back.get().as_secs_f64());
        }
    }

    pub(crate) fn set(&self, view: &StatusView) {
        [&self.target, &self.availability, &self.budget_remaining].into_iter().for_each(|family| family.reset());
        self.scorecard.reset();
        [&self.moved, &self.protected, &self.unprotected].into_iter().for_each(|family| family.reset());
        for protection in &view.protection {
            let (service, reason) = (protection.service.as_str(), protection.reason());
            self.protected.with_label_values(&[service]).set(i64::from(reason.is_none()));
            if let Some(reason) = reason {
                self.unprotected.with_label_values(&[service, reason.name()]).set(1);
            }
        }
        for moved in &view.moved {
            let region = moved.region.as_ref().map_or("", |region| region.as_str());
            self.moved.with_label_values(&[moved.service.as_str(), region]).set(1);
        }
        for level in &view.services {
            let labels = &[level.service.as_str()];
            self.target.with_label_values(labels).set(level.target.ratio());
            self.availability.with_label_values(labels).set(level.availability);
            self.budget_remaining.with_label_values(labels).set(level.remaining());
        }
        for count in &view.scorecard {
            let labels = &[count.scenario.as_str(), count.grade.map_or("none", Grade::name)];
            self.scorecard.with_label_values(labels).set(i64::try_from(count.incidents).unwrap_or(i64::MAX));
        }
    }
}

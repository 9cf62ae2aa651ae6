//! Plan metrics: measured durations and drill results.

use prometheus::{GaugeVec, IntCounterVec};

use super::factory::MetricFactory;
use kernel::journal::evidence::{Budget, Quantiles, Source};
use kernel::model::{DrillTarget, DrillVerdict, PlanName, WallTime};

/// Gauges for the measured durations of plans, all set together from a status view.
pub(crate) struct PlanGauges {
    budget: GaugeVec,
    rto: GaugeVec,
    recovery_time: GaugeVec,
    rto_probability: GaugeVec,
    decide_within: GaugeVec,
    steps: GaugeVec,
}

/// Metrics for drill results.
pub(crate) struct DrillCounters {
    drills: IntCounterVec,
    last_timestamp: GaugeVec,
}

impl PlanGauges {
    pub(crate) fn new(factory: &MetricFactory<'_>) -> prometheus::Result<Self> {
        let labels = &["plan", "scenario"];
        Ok(Self {
            budget: factory.gauge_vec(
                "plan_budget_seconds",
                "Duration of a plan's critical path, from measured step times where there are any: p50, p95 or max.",
                &["plan", "scenario", "figure"],
            )?,
            rto: factory.gauge_vec(
                "plan_rto_seconds",
                "Recovery-time objective (RTO) that a plan has to meet.",
                labels,
            )?,
            recovery_time: factory.gauge_vec(
                "plan_recovery_seconds",
                "Expected recovery time: detection, confirmation, and the plan's p95 with its safety margin.",
                labels,
            )?,
            rto_probability: factory.gauge_vec(
                "plan_rto_chance",
                "Probability of meeting the RTO, from measured times, 0 to 1.",
                labels,
            )?,
            decide_within: factory.gauge_vec(
                "plan_decide_within_seconds",
                "Time from the start of an outage to the latest decision that still meets the RTO.",
                labels,
            )?,
            steps: factory.gauge_vec(
                "plan_step_seconds",
                "Measured duration of a step in runs or in drills: p50, p95 or max.",
                &["plan", "step", "source", "figure"],
            )?,
        })
    }

    pub(crate) fn set(&self, budgets: &[Budget]) {
        for family in
            [&self.budget, &self.rto, &self.recovery_time, &self.rto_probability, &self.decide_within, &self.steps]
        {
            family.reset();
        }
        for budget in budgets {
            let labels = [budget.plan.as_str(), budget.scenario.as_str()];
            for (statistic, time) in [("p50", budget.p50), ("p95", budget.p95), ("max", budget.max)] {
                self.budget.with_label_values(&[labels[0], labels[1], statistic]).set(time.get().as_secs_f64());
            }
            self.rto.with_label_values(&labels).set(budget.rto.get().as_secs_f64());
            self.recovery_time.with_label_values(&labels).set(budget.total.get().as_secs_f64());
            self.decide_within.with_label_values(&labels).set(budget.decide_within.get().as_secs_f64());
            if let Some(chance) = budget.chance {
                self.rto_probability.with_label_values(&labels).set(chance);
            }
            for step in &budget.steps {
                let name = step.step.as_str();
                self.set_step(labels[0], name, Source::Runs, step.runs.as_ref());
                self.set_step(labels[0], name, Source::Drills, step.drills.as_ref());
            }
        }
    }

    fn set_step(&self, plan: &str, step: &str, source: Source, measured: Option<&Quantiles>) {
        let Some(quantiles) = measured else { return };
        for (statistic, time) in [("p50", quantiles.p50), ("p95", quantiles.p95), ("max", quantiles.max)] {
            self.steps.with_label_values(&[plan, step, source.name(), statistic]).set(time.get().as_secs_f64());
        }
    }
}

impl DrillCounters {
    pub(crate) fn new(factory: &MetricFactory<'_>) -> prometheus::Result<Self> {
        Ok(Self {
            drills: factory.counter_vec(
                "drills_total",
                "Number of drills that ended.",
                &["plan", "target", "verdict"],
            )?,
            last_timestamp: factory.gauge_vec(
                "drill_last_timestamp_seconds",
                "Unix time of the last drill with this verdict since the daemon started.",
                &["plan", "target", "verdict"],
            )?,
        })
    }

    #[allow(clippy::cast_precision_loss, reason = "milliseconds since 1970 fit into a float's 53 bits for ages")]
    pub(crate) fn record(&self, plan: &PlanName, target: &DrillTarget, verdict: &DrillVerdict, at: WallTime) {
        let labels = [plan.as_str(), target.as_str(), verdict.name()];
        self.drills.with_label_values(&labels).inc();
        self.last_timestamp.with_label_values(&labels).set(at.0 as f64 / 1000.0);
    }
}

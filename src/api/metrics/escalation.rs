//! Metrics for escalations, status updates and follow-ups.

use std::collections::BTreeMap;

use prometheus::{GaugeVec, IntCounterVec, IntGaugeVec};

use super::factory::MetricFactory;
use kernel::journal::state::ledger::Ledger;
use kernel::model::{Entry, HumanDuration, IncidentId, WallTime};
use kernel::report::view::StatusView;

/// A status update counts as on time up to this late, to allow for an event loop iteration and a disk write.
const LATENESS_TOLERANCE: HumanDuration = HumanDuration::secs(10);

pub(crate) struct EscalationMetrics {
    levels_notified: IntGaugeVec,
    overdue: IntGaugeVec,
    next_update: GaugeVec,
    /// Exported under two names, the current one first.
    follow_ups_open: [IntGaugeVec; 2],
    follow_ups_overdue: [IntGaugeVec; 2],
    escalations: IntCounterVec,
    unanswered: IntCounterVec,
    updates: IntCounterVec,
    abandoned: IntGaugeVec,
}

impl EscalationMetrics {
    pub(crate) fn new(factory: &MetricFactory<'_>) -> prometheus::Result<Self> {
        let by_scenario = &["scenario"];
        Ok(Self {
            levels_notified: factory.int_gauge_vec(
                "escalation_rungs_told",
                "Number of escalation levels that an open incident has reached.",
                by_scenario,
            )?,
            overdue: factory.int_gauge_vec(
                "response_overdue",
                "1 if nobody answered an open incident in time.",
                by_scenario,
            )?,
            next_update: factory.gauge_vec(
                "status_update_due_timestamp_seconds",
                "Unix time of the next status update on an open incident.",
                by_scenario,
            )?,
            follow_ups_open: [
                factory.int_gauge_vec(
                    "follow_ups_open",
                    "Number of open follow-ups (tasks that incidents leave).",
                    &["follow_up"],
                )?,
                factory.int_gauge_vec("duties_open", "The earlier name of failoverd_follow_ups_open.", &["duty"])?,
            ],
            follow_ups_overdue: [
                factory.int_gauge_vec("follow_ups_overdue", "Number of overdue follow-ups.", &["follow_up"])?,
                factory.int_gauge_vec(
                    "duties_overdue",
                    "The earlier name of failoverd_follow_ups_overdue.",
                    &["duty"],
                )?,
            ],
            escalations: factory.counter_vec(
                "escalations_total",
                "Number of escalation levels that were notified.",
                &["severity"],
            )?,
            unanswered: factory.counter_vec(
                "responses_missed_total",
                "Number of incidents that nobody answered within the response time of their severity.",
                &["severity"],
            )?,
            updates: factory.counter_vec(
                "status_updates_total",
                "Number of status updates on incidents, by result: on_time, late or missed.",
                &["severity", "result"],
            )?,
            abandoned: factory.int_gauge_vec(
                "notifications_given_up",
                "Number of notices that are kept after their delivery was given up.",
                &["route"],
            )?,
        })
    }

    /// Sets the gauges from a status view.
    pub(crate) fn update(&self, view: &StatusView) {
        let families = [&self.levels_notified, &self.overdue].into_iter();
        families.chain(&self.follow_ups_open).chain(&self.follow_ups_overdue).for_each(|family| family.reset());
        self.next_update.reset();
        for escalation in &view.escalations {
            let labels = &[escalation.scenario.as_str()];
            self.levels_notified
                .with_label_values(labels)
                .set(i64::try_from(escalation.told.len()).unwrap_or(i64::MAX));
            self.overdue.with_label_values(labels).set(i64::from(escalation.unanswered));
            if let Some(at) = escalation.next_update {
                self.next_update.with_label_values(labels).set(unix_seconds(at));
            }
        }
        let mut follow_ups: BTreeMap<&str, (i64, i64)> = BTreeMap::new();
        for follow_up in &view.duties {
            let counts = follow_ups.entry(follow_up.duty.as_str()).or_default();
            counts.0 += 1;
            counts.1 += i64::from(follow_up.due.is_some_and(|due| due <= view.at));
        }
        for (follow_up, (open, overdue)) in follow_ups {
            self.follow_ups_open.iter().for_each(|family| family.with_label_values(&[follow_up]).set(open));
            self.follow_ups_overdue.iter().for_each(|family| family.with_label_values(&[follow_up]).set(overdue));
        }
    }

    /// Sets the number of abandoned notices for a receiver.
    pub(crate) fn set_abandoned(&self, route: &str, count: u64) {
        self.abandoned.with_label_values(&[route]).set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Updates the counters from a journal entry.
    pub(crate) fn record_entry(&self, entry: &Entry, ledger: &Ledger) {
        let severity = |incident: &IncidentId| {
            ledger.incidents.get(incident).map(|incident| incident.severity.0.clone()).unwrap_or_default()
        };
        match entry {
            Entry::Escalated { incident, .. } => self.escalations.with_label_values(&[&severity(incident)]).inc(),
            Entry::Unanswered { incident, .. } => self.unanswered.with_label_values(&[&severity(incident)]).inc(),
            Entry::StatusUpdated { incident, late, missed, told: None, .. } => {
                let severity = severity(incident);
                let result = if *late > LATENESS_TOLERANCE { "late" } else { "on_time" };
                self.updates.with_label_values(&[severity.as_str(), result]).inc();
                self.updates.with_label_values(&[severity.as_str(), "missed"]).inc_by(u64::from(*missed));
            }
            _ => {}
        }
    }
}

#[allow(clippy::cast_precision_loss, reason = "milliseconds since 1970 fit into a float's 53 bits for ages")]
fn unix_seconds(at: WallTime) -> f64 {
    at.0 as f64 / 1000.0
}

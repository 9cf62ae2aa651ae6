//! Gauges for the condition, decision, objectives and predicted data loss of scenarios.

use super::declarations::StatusGauges;
use super::values::unix_seconds;
use kernel::model::{Decision, Truth};
use kernel::report::view::StatusView;

pub(super) fn update(gauges: &StatusGauges, view: &StatusView) {
    for scenario in &view.scenarios {
        let name = scenario.name.as_str();
        for (truth, label) in [(Truth::True, "true"), (Truth::False, "false"), (Truth::Unknown, "unknown")] {
            gauges.scenario_condition.with_label_values(&[name, label]).set(i64::from(scenario.truth == truth));
        }
        gauges.incident_open.with_label_values(&[name]).set(i64::from(scenario.incident.is_some()));
        gauges.two_primaries.with_label_values(&[name]).set(i64::from(scenario.two_primaries.is_some()));
        let (decision, reason) = decision_labels(scenario.decision.as_ref());
        gauges.decision.with_label_values(&[name, decision, reason]).set(1);
        gauges.rto_seconds.with_label_values(&[name]).set(scenario.rto.get().as_secs_f64());
        gauges.rto_budget_seconds.with_label_values(&[name]).set(scenario.budget.get().as_secs_f64());
        if let Some(rpo) = scenario.rpo {
            gauges.rpo_seconds.with_label_values(&[name]).set(rpo.get().as_secs_f64());
        }
        if let Some(loss) = scenario.predicted_loss {
            gauges.predicted_loss_seconds.with_label_values(&[name]).set(loss.get().as_secs_f64());
        }
        #[expect(clippy::cast_precision_loss, reason = "a metric")]
        for (gauge, count) in [
            (&gauges.predicted_loss_bytes, scenario.predicted_writes.bytes),
            (&gauges.predicted_loss_transactions, scenario.predicted_writes.transactions),
        ] {
            if let Some(count) = count {
                gauge.with_label_values(&[name]).set(count as f64);
            }
        }
        let is_down = scenario.incident.is_some() && scenario.recovered.is_none();
        let is_asking = matches!(scenario.decision, Some(Decision::AskApproval { .. }));
        if scenario.incident.is_some() {
            gauges.incident_recovered.with_label_values(&[name]).set(i64::from(!is_down));
        }
        if let Some(deadline) = scenario.deadline
            && is_down
        {
            gauges.deadline_timestamp_seconds.with_label_values(&[name]).set(unix_seconds(deadline));
        }
        if let Some(decide_by) = scenario.decide_by
            && (is_down || is_asking)
        {
            gauges.decide_by_timestamp_seconds.with_label_values(&[name]).set(unix_seconds(decide_by));
        }
    }
}

/// Returns the labels of a decision; `none` while the condition is not met.
fn decision_labels(decision: Option<&Decision>) -> (&'static str, &'static str) {
    match decision {
        None => ("none", ""),
        Some(Decision::Hold(reason)) => ("hold", reason.name()),
        Some(Decision::Alert) => ("alert", ""),
        Some(Decision::AskApproval { .. }) => ("ask_approval", ""),
        Some(Decision::Act) => ("act", ""),
    }
}

//! Gauges for escalations, status updates and follow-ups.

use std::collections::BTreeMap;

use super::declarations::StatusGauges;
use super::values::{gauge_value, unix_seconds};
use kernel::report::view::StatusView;

pub(super) fn update(gauges: &StatusGauges, view: &StatusView) {
    for escalation in &view.escalations {
        let labels = &[escalation.scenario.as_str()];
        gauges.escalation_rungs_told.with_label_values(labels).set(gauge_value(escalation.told.len()));
        gauges.response_overdue.with_label_values(labels).set(i64::from(escalation.unanswered));
        if let Some(at) = escalation.next_update {
            gauges.status_update_due_timestamp_seconds.with_label_values(labels).set(unix_seconds(at));
        }
    }
    let mut follow_ups: BTreeMap<&str, (i64, i64)> = BTreeMap::new();
    for follow_up in &view.duties {
        let counts = follow_ups.entry(follow_up.duty.as_str()).or_default();
        counts.0 += 1;
        counts.1 += i64::from(follow_up.due.is_some_and(|due| due <= view.at));
    }
    for (follow_up, (open, overdue)) in follow_ups {
        gauges.follow_ups_open.with_label_values(&[follow_up]).set(open);
        gauges.follow_ups_overdue.with_label_values(&[follow_up]).set(overdue);
        gauges.duties_open.with_label_values(&[follow_up]).set(open);
        gauges.duties_overdue.with_label_values(&[follow_up]).set(overdue);
    }
}

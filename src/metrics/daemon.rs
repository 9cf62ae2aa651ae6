//! Gauges for the state of the daemon, its runs and its cluster.

use super::declarations::StatusGauges;
use super::values::{gauge_value, unix_seconds};
use kernel::model::Mode;
use kernel::report::view::{RunView, StatusView, StepStateView};

pub(super) fn update(gauges: &StatusGauges, view: &StatusView) {
    for mode in [Mode::Auto, Mode::Approve, Mode::AlertOnly] {
        gauges.mode.with_label_values(&[mode_label(mode)]).set(i64::from(view.mode == mode));
    }
    let waiting = view.active_runs().iter().filter(|run| waits_for_operator(run)).count();
    gauges.run_active.set(i64::from(view.run.is_some()));
    gauges.runs_active.set(gauge_value(view.active_runs().len()));
    gauges.run_parked.set(i64::from(waiting > 0));
    gauges.runs_waiting.set(gauge_value(waiting));
    gauges.epoch.set(gauge_value(view.epoch.0));
    gauges.paused.set(i64::from(view.paused_by.is_some()));
    gauges.tilt.set(i64::from(view.tilt_until.is_some()));
    gauges.in_doubt.set(i64::from(view.in_doubt.is_some()));
    gauges.isolated.set(i64::from(view.isolated));
    gauges.status_timestamp_seconds.set(unix_seconds(view.at));

    let members = view.members.as_ref();
    gauges.leading.set(i64::from(members.is_none_or(|members| members.term.is_some())));
    gauges.has_leader.set(i64::from(members.is_none_or(|members| members.leader.is_some())));
    gauges.members.set(members.map_or(1, |members| gauge_value(members.members.len())));
    gauges.state_store_reached.set(i64::from(members.is_none_or(|members| members.trouble.is_none())));
}

/// An approval step waits for an operator just as a stopped step does.
pub(super) fn waits_for_operator(run: &RunView) -> bool {
    run.steps.iter().any(|step| {
        step.state == StepStateView::Parked || step.kind == "approval" && step.state == StepStateView::Waiting
    })
}

fn mode_label(mode: Mode) -> &'static str {
    match mode {
        Mode::Auto => "auto",
        Mode::Approve => "approve",
        Mode::AlertOnly => "alert-only",
    }
}

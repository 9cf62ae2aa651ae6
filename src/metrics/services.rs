//! Gauges for the state, protection and objectives of services, and for the scorecard of alert-only mode.

use std::collections::{HashMap, HashSet};

use super::daemon::waits_for_operator;
use super::declarations::StatusGauges;
use super::values::{gauge_value, unix_seconds};
use kernel::model::{Decision, Grade, HoldReason, ServiceName};
use kernel::report::service_status::ServiceStatuses;
use kernel::report::view::{ScenarioView, StatusView};
use kernel::wording::names::{Generated, PlanNames, run_titles};

fn needs_decision(scenario: &ScenarioView) -> bool {
    matches!(
        scenario.decision,
        Some(
            Decision::AskApproval { .. }
                | Decision::Hold(HoldReason::LagAboveRpo { .. } | HoldReason::LagUnknown { .. })
        )
    )
}

fn update_states(gauges: &StatusGauges, view: &StatusView) {
    let recoveries: HashMap<_, _> = view.budgets.iter().map(|budget| (&budget.scenario, budget.total)).collect();
    let unanswered: HashSet<_> =
        view.escalations.iter().filter(|own| own.unanswered).map(|own| &own.scenario).collect();
    for status in ServiceStatuses::of(view).all.iter().filter(|status| status.scenario.service.is_some()) {
        let (scenario, outage) = (status.scenario, status.outage);
        let region = outage.and_then(|outage| outage.region).or(scenario.region.as_ref().map(|region| region.as_str()));
        let labels = [status.name, region.unwrap_or_default()];
        gauges.service_down.with_label_values(&labels).set(i64::from(status.is_down()));
        gauges.service_two_primaries.with_label_values(&labels[..1]).set(i64::from(status.has_two_primaries));
        for (gauge, duration) in [
            (&gauges.service_rto_seconds, Some(scenario.rto)),
            (&gauges.service_recovery_seconds, recoveries.get(&scenario.name).copied()),
            (&gauges.service_rpo_seconds, scenario.rpo),
            (&gauges.service_predicted_loss_seconds, scenario.predicted_loss),
        ] {
            duration.inspect(|duration| gauge.with_label_values(&labels[..1]).set(duration.get().as_secs_f64()));
        }
        for (gauge, time) in [
            (&gauges.service_deadline_timestamp_seconds, outage.and_then(|outage| outage.deadline)),
            (&gauges.service_decide_by_timestamp_seconds, scenario.decide_by.filter(|_| needs_decision(scenario))),
        ] {
            time.inspect(|time| gauge.with_label_values(&labels).set(unix_seconds(*time)));
        }
        if status.is_down() && unanswered.contains(&scenario.name) {
            gauges.service_response_overdue.with_label_values(&labels).set(1);
        }
    }
    for (scenario, service) in view.scenarios.iter().filter_map(|own| Some((own, own.service.as_ref()?.as_str()))) {
        gauges.scenario_info.with_label_values(&[scenario.name.as_str(), service]).set(1);
    }
}

fn update_plans(gauges: &StatusGauges, view: &StatusView) {
    let names: PlanNames<'_> = view.readiness.iter().map(|checked| &checked.plan).collect();
    for plan in view.readiness.iter().map(|checked| &checked.plan) {
        if let Some(generated) = names.generated(plan) {
            gauges.plan_info.with_label_values(&[plan.as_str(), generated.service]).set(1);
        }
    }
    for run in view.active_runs() {
        let (owner, title) = run_titles(&run.scenario, &run.plan);
        let service =
            view.scenario(&run.scenario).and_then(|own| own.service.as_ref()).map_or(&*owner, ServiceName::as_str);
        let procedure = Generated::of_run(&run.scenario, &run.plan).map_or(&*title, |own| own.procedure.verb());
        let state = if waits_for_operator(run) { "stopped" } else { "running" };
        gauges.service_run.with_label_values(&[service, procedure, state]).set(1);
    }
}

pub(super) fn update(gauges: &StatusGauges, view: &StatusView) {
    update_states(gauges, view);
    update_plans(gauges, view);
    for protection in &view.protection {
        let (service, reason) = (protection.service.as_str(), protection.reason());
        gauges.service_protected.with_label_values(&[service]).set(i64::from(reason.is_none()));
        if let Some(reason) = reason {
            gauges.service_unprotected.with_label_values(&[service, reason.name()]).set(1);
        }
    }
    for placement in &view.placements {
        let service = placement.service.as_str();
        gauges.service_active_region.with_label_values(&[service, placement.active.as_str()]).set(1);
        for standby in &placement.standbys {
            let region = standby.region.as_str();
            gauges.service_active_region.with_label_values(&[service, region]).set(0);
            gauges.service_standby_state.with_label_values(&[service, region, standby.state.name()]).set(1);
        }
    }
    for moved in &view.moved {
        let region = moved.region.as_ref().map_or("", |region| region.as_str());
        gauges.service_moved.with_label_values(&[moved.service.as_str(), region]).set(1);
    }
    for level in &view.services {
        let labels = &[level.service.as_str()];
        gauges.slo_target_ratio.with_label_values(labels).set(level.target.ratio());
        gauges.slo_availability_ratio.with_label_values(labels).set(level.availability);
        gauges.slo_budget_left_ratio.with_label_values(labels).set(level.remaining());
    }
    for count in &view.scorecard {
        let labels = &[count.scenario.as_str(), count.grade.map_or("none", Grade::name)];
        gauges.scorecard.with_label_values(labels).set(gauge_value(count.incidents));
    }
}

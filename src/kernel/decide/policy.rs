//! The mode and the deadlines that apply to a scenario.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::model::{Mode, Now, Plan, ScenarioSettings, Settings, WallTime};
use crate::plan::critical_path_total;

/// Returns a scenario's effective mode: the more conservative of the daemon's mode and the scenario's own.
pub(crate) fn effective_mode(settings: &Settings, ledger: &Ledger, scenario: &ScenarioSettings) -> Mode {
    daemon_mode(settings, ledger).max(scenario.mode)
}

/// Returns the daemon's mode: the one set at run time, or else the configured one.
pub(crate) fn daemon_mode(settings: &Settings, ledger: &Ledger) -> Mode {
    match &ledger.mode {
        Some((mode, _)) if ledger.mode_is_bound => settings.mode.max(*mode),
        Some((mode, _)) => *mode,
        None => settings.mode,
    }
}

/// Returns the length of the plan's critical path, using measured durations where there are enough samples and
/// estimates otherwise.
pub(crate) fn plan_duration(ledger: &Ledger, plan: &Plan) -> Duration {
    critical_path_total(plan, |step| ledger.expected_time(&plan.name, step))
}

/// Returns the latest decision time at which the plan still meets the RTO.
pub(crate) fn decide_by(
    settings: &Settings,
    ledger: &Ledger,
    scenario: &ScenarioSettings,
    outage_start: WallTime,
) -> WallTime {
    let deadline = outage_start + scenario.rto.get();
    let budget = scenario
        .plan
        .as_ref()
        .and_then(|plan| settings.plan(plan))
        .map_or(Duration::ZERO, |plan| plan_duration(ledger, plan).saturating_mul(settings.safety_percent) / 100);
    deadline.minus(budget)
}

/// Returns the time left until the decision deadline, unaffected by wall-clock jumps.
pub(crate) fn time_to_decide(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    incident: &Incident,
) -> Duration {
    let decide_by = decide_by(inputs.settings, inputs.ledger, scenario, incident.outage_start);
    match inputs.times.since_outage(&incident.id, now.mono) {
        Some(elapsed) => decide_by.since(incident.outage_start).saturating_sub(elapsed),
        None => decide_by.since(now.wall),
    }
}

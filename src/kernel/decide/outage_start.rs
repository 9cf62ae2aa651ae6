//! Dates an outage that has no incident yet.

use crate::decide::context::Inputs;
use crate::journal::state::run::RunLedger;
use crate::model::{MonoTime, Now, ScenarioSettings};

/// Returns the time since which the scenario's condition has kept customers down, or `None` if it is not met.
///
/// The health check of a cold standby fails all the time. If a service does not come up after a move there, its customers have
/// been down only since that move, or since the outage that it was to end.
pub(crate) fn start_of_outage(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> Option<MonoTime> {
    let failing_since = inputs.monitor.outage_start(&scenario.when, now.mono)?;
    let roles = inputs.ledger.roles.get(&scenario.service).filter(|_| scenario.regions.is_some());
    let Some((roles, moved_at)) = roles.and_then(|roles| Some((roles, roles.moved_at?))) else {
        return Some(failing_since);
    };
    if failing_since >= now.mono_of(moved_at) {
        return Some(failing_since);
    }
    // A member whose run was given up has arrived with the run of another, which began no later.
    let began = roles.moved_by.as_ref().and_then(|run| inputs.ledger.runs.get(run)).map_or(moved_at, |run| run.started);
    let is_own_move = |run: &RunLedger| {
        let way = inputs.decider.scenario(&run.scenario).and_then(|own| own.regions.as_ref());
        run.service == scenario.service
            && !run.is_reprotect()
            && !run.is_reinstatement()
            && way.is_some_and(|way| way.to == roles.active)
    };
    let own = inputs.ledger.runs.newest(None).take_while(|run| run.started >= began).find(|run| is_own_move(run));
    Some(failing_since.max(now.mono_of(own.map_or(began, |run| run.outage_start))))
}

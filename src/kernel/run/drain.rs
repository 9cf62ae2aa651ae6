//! Lets the drain of a lost region go before the return of another, for a service that is active in all of them.

use crate::decide::regions::all_active::is_drain;
use crate::journal::writer::nothing_depends_on;
use crate::model::indexes::ScenarioIndex;
use crate::model::{AbortCause, Now};
use crate::run::abandon::abandon;
use crate::run::context::RunContext;

/// Ends the gradual return of one region when another must be drained. The return starts again later. Returns true
/// while that outage is being confirmed.
pub(crate) fn give_way_to_drain(cx: &mut RunContext<'_>, now: Now, index: ScenarioIndex) -> bool {
    let scenario = &cx.settings.scenarios[index];
    let Some(met_since) = cx.decider.state(index).met_since else { return false };
    if !is_drain(scenario) {
        return false;
    }
    let ledger = cx.journal.ledger();
    let Some(run) = ledger.active_run_of(&scenario.service) else { return false };
    let is_other_return = run.purpose.is_automatic_failback() && run.scenario != scenario.name;
    let is_drained = ledger.last_failover(&scenario.name).is_some();
    if !is_other_return || is_drained || run.abort.is_some() || run.past_no_return() {
        return false;
    }
    let confirmed = met_since + scenario.confirm_for.get();
    if now.mono < confirmed {
        cx.decider.state_mut(index).wake = Some(confirmed);
        return true;
    }
    let cause = AbortCause::Superseded { reason: scenario.when.to_string() };
    nothing_depends_on(abandon(cx, now, &run.id.clone(), cause));
    false
}

//! Finds out whether a failover only waits for a rejoin that another member of its unit makes.

use crate::decide::context::Inputs;
use crate::decide::placement::observe::assess;
use crate::decide::placement::observe::servers::awaits_any_result;
use crate::decide::placement::work::is_rejoin_worth_waiting_for;
use crate::decide::regions::stored::Direction;
use crate::model::Now;
use crate::model::indexes::ScenarioIndex;

/// True while another service of the unit makes the target a standby, and the RTO has time for that. A page would ask for
/// the same reprotect, or for a loss that is about to be avoidable.
pub(crate) fn awaits_rejoin_by_other(inputs: Inputs<'_>, now: Now, index: ScenarioIndex) -> bool {
    let Some(direction) = Direction::at(inputs.settings, index) else { return false };
    let needs_run = |own: Direction<'_>| own.pending(inputs.ledger).is_some_and(|pending| pending.needs_run);
    let rejoins = |other: Direction<'_>| match other.active_run(inputs.ledger) {
        Some(run) => run.is_reprotect() && !run.is_failing(),
        None if needs_run(other) => false,
        // This service's own reprotect follows as soon as its probe shows that.
        None if needs_run(direction) && inputs.decider.units().covers(other.service(), direction.service()) => true,
        None => awaits_any_result(inputs, now, other.service()),
    };
    direction.moving_along(inputs.settings, inputs).into_iter().any(rejoins)
        && assess(inputs.settings, inputs, now, direction.service()).is_some_and(|own| {
            is_rejoin_worth_waiting_for(&own.member) && own.member.outage.is_some_and(|outage| !outage.is_late)
        })
}

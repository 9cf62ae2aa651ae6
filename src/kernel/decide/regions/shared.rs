//! Queries about services that share a database. The run that starts first *leads*: it fences and promotes. The runs
//! of the other services *accompany* it, and take its results for those steps.

use crate::decide::context::Inputs;
use crate::decide::regions::stored::Direction;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;

/// Returns the run that moves the service's database along this direction, if the service has yet to start its own.
pub(crate) fn awaited_move<'a>(inputs: Inputs<'a>, direction: Direction<'_>) -> Option<&'a RunLedger> {
    let shared =
        inputs.ledger.roles.get(direction.service())?.shared_move.as_ref().filter(|shared| shared.run.is_none())?;
    let lead = inputs.ledger.runs.get(&shared.lead).filter(|lead| lead.abort.is_none())?;
    let to = &inputs.decider.scenario(&lead.scenario)?.regions.as_ref()?.to;
    let is_last_move =
        inputs.ledger.roles.get(&lead.service).is_some_and(|roles| roles.moved_by.as_ref() == Some(&lead.id));
    (*to == direction.pair.to && (lead.ended.is_none() || is_last_move)).then_some(lead)
}

/// Returns the run that this one accompanies.
pub(crate) fn lead_of<'a>(ledger: &'a Ledger, run: &RunLedger) -> Option<&'a RunLedger> {
    let shared = ledger.roles.get(&run.service)?.shared_move.as_ref()?;
    if shared.run.as_ref() != Some(&run.id) {
        return None;
    }
    ledger.runs.get(&shared.lead)
}

/// True if it is for this service to fence and rejoin the database in the direction's `to`, and not for one before it
/// in its group.
pub(crate) fn is_keeper(inputs: Inputs<'_>, direction: Direction<'_>) -> bool {
    let shared = inputs.decider.units();
    let mut earlier = shared.group_of(direction.service()).iter().take_while(|other| *other != direction.service());
    !earlier.any(|other| {
        let roles = inputs.ledger.roles.get(other).filter(|roles| roles.active == direction.pair.from);
        roles.is_some_and(|roles| roles.pending.contains_key(&direction.pair.to))
            && shared.covers(other, direction.service())
    })
}

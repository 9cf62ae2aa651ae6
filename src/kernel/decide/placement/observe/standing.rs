//! Compares the journal's account of a region that was left behind with the epochs that the servers hold.

use crate::decide::context::Inputs;
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::service_state::{Data, Region, Replication, Succession};
use crate::decide::regions::stored::{Direction, last_move};
use crate::detect::detector::Detector;
use crate::journal::state::run::RunLedger;
use crate::model::response::service_roles::{Consent, PendingReason};
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{EffectKind, Epoch, OffsetUnit};

pub(super) fn standing(
    inputs: Inputs<'_>,
    observed: Observed<'_>,
    direction: Direction<'_>,
    region: &Region,
) -> Succession {
    if region.replication == Replication::ToActive {
        return Succession::Current;
    }
    if region.data == Data::Empty && region.database.takes_writes() && region.replication == Replication::None {
        return Succession::Replaced;
    }
    let Some(pending) = direction.pending(inputs.ledger).filter(|pending| pending.is_stale) else {
        return Succession::Current;
    };
    let is_replaced = match pending.reason {
        // The operator who chose against it may have aborted that command.
        PendingReason::Abandoned => pending.consent != Consent::Withdrawn,
        PendingReason::WasActive => {
            let is_promoted_again = observed.pairs().any(|(source, target)| was_promoted_later(source, target));
            last_move(inputs, direction).is_some_and(|run| !run.has_skipped_route())
                && (!is_promoted_again || is_caused(Harm::EpochsIgnored))
        }
        PendingReason::Lost | PendingReason::Orphaned => false,
    };
    if is_replaced { Succession::Replaced } else { Succession::Outdated }
}

/// True if the epochs of a former primary and its successor do not fit the move that the journal knows.
pub(super) fn is_move_disputed(inputs: Inputs<'_>, observed: Observed<'_>, direction: Direction<'_>) -> bool {
    let pending = direction.pending(inputs.ledger).filter(|pending| pending.reason == PendingReason::WasActive);
    let Some((pending, run)) = pending.zip(last_move(inputs, direction)) else { return false };
    let is_untouched = has_missed_fence(run) && pending.attempts == 0;
    let contradicts = |(source, target): (&Detector, &Detector)| {
        let Some(held) = target.epoch().filter(|epoch| *epoch > Epoch(0)) else { return false };
        // Only the promoted server got the run's epoch. So it has lost that since, or this one has been its copy.
        let is_level = is_untouched && held <= run.epoch && source.epoch().is_some_and(|promoted| promoted <= held);
        is_level || !is_own_epoch(inputs, direction, held)
    };
    observed.pairs().any(contradicts) && !is_caused(Harm::EpochsIgnored)
}

/// True if the former primary has been promoted again, further along the log than its successor.
///
/// MySQL counts the transactions of each server separately, so the positions of two promotions need not be on one scale.
/// But there the epoch of a promotion is its first transaction. A server with a lower epoch has not received that, and so
/// has not followed its successor (`mysql_gives_the_same_answers_as_its_twin`).
fn was_promoted_later(source: &Detector, target: &Detector) -> bool {
    let counts_transactions = target.facts.as_ref().is_some_and(|facts| facts.offset_unit == OffsetUnit::Transactions);
    if counts_transactions && target.epoch().zip(source.epoch()).is_some_and(|(target, source)| target < source) {
        return false;
    }
    let promoted_at = |detector: &Detector| detector.facts.as_ref()?.promoted_at;
    promoted_at(source).zip(promoted_at(target)).is_some_and(|(source, target)| target > source)
}

/// True if the run would have fenced the old side, but never reached it.
fn has_missed_fence(run: &RunLedger) -> bool {
    let mut fences = run.steps_with(EffectKind::Fence).peekable();
    fences.peek().is_some() && fences.all(|step| run.steps[step].attempts == 0 && !run.is_done(step))
}

/// True if a run on this database has had this epoch or a later one. An old journal grants the epochs that it has lost
/// a second time, to other services.
fn is_own_epoch(inputs: Inputs<'_>, direction: Direction<'_>, epoch: Epoch) -> bool {
    let ledger = inputs.ledger;
    let has_reached = |direction: Direction<'_>| {
        !ledger.is_epoch_current(direction.service(), epoch) || !ledger.is_epoch_current(&direction.fence_lane(), epoch)
    };
    let adopted = ledger.roles.get(direction.service()).and_then(|roles| roles.adopted_epoch);
    Some(epoch) <= adopted || has_reached(direction) || direction.sharing(inputs.settings, inputs).any(has_reached)
}

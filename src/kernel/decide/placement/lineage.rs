//! Determines how the data of a region relates to that of the active region.

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::state::{Database, Lineage};
use crate::decide::regions::observed::{Observed, is_empty};
use crate::decide::regions::stored::Direction;
use crate::detect::detector::Detector;
use crate::detect::replication::lineage::{has_lost_log_of, same_cluster, was_replaced_beside};
use crate::journal::state::run::RunLedger;
use crate::model::response::service_roles::{Consent, PendingReason};
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{EffectKind, Epoch, Importance, Now};

/// Returns the lineage of the direction's `to`.
pub(crate) fn lineage(inputs: Inputs<'_>, observed: Observed<'_>, direction: Direction<'_>) -> Lineage {
    if observed.is_target_all_writable() && observed.source_follows() {
        return Lineage::Newer;
    }
    if is_fuller_copy(inputs, direction) {
        return Lineage::Fuller;
    }
    if observed.target_replicates() {
        return Lineage::Follows;
    }
    if !observed.target().takes_writes() {
        return Lineage::Unknown;
    }
    let is_emptied = |(source, target): (&Detector, &Detector)| is_empty(target) && !is_empty(source);
    let is_copy =
        |(source, target): (&Detector, &Detector)| same_cluster(source, target) && !is_emptied((source, target));
    let is_withdrawn = direction.pending(inputs.ledger).is_some_and(|pending| pending.consent == Consent::Withdrawn);
    match direction.pending(inputs.ledger).filter(|pending| pending.is_stale).map(|pending| pending.reason) {
        _ if observed.pairs().all(is_emptied) => Lineage::Superseded,
        // The operator who chose against it has aborted that command.
        Some(PendingReason::Abandoned) if is_withdrawn => Lineage::Behind,
        Some(PendingReason::Abandoned) => Lineage::Superseded,
        Some(PendingReason::WasActive) => former_primary(inputs, observed, direction),
        Some(PendingReason::Lost | PendingReason::Orphaned) => Lineage::Behind,
        None if observed.is_target_all_writable() && observed.pairs().all(is_copy) => Lineage::Newer,
        None => Lineage::Unknown,
    }
}

/// Compares the journal's account of a former primary with the epochs that the servers hold.
fn former_primary(inputs: Inputs<'_>, observed: Observed<'_>, direction: Direction<'_>) -> Lineage {
    let roles = inputs.ledger.roles.get(direction.service());
    let Some(run) = roles.and_then(|roles| inputs.ledger.runs.get(roles.moved_by.as_ref()?)) else {
        return Lineage::Behind;
    };
    let is_untouched =
        has_missed_fence(run) && direction.pending(inputs.ledger).is_some_and(|pending| pending.attempts == 0);
    let contradicts = |(source, target): (&Detector, &Detector)| {
        let Some(held) = target.epoch().filter(|epoch| *epoch > Epoch(0)) else { return false };
        // Only the promoted server got the run's epoch. So it has lost that since, or this one has been its copy.
        let is_level = is_untouched && held <= run.epoch && source.epoch().is_some_and(|promoted| promoted <= held);
        is_level || !is_own_epoch(inputs, direction, held)
    };
    if observed.pairs().any(contradicts) && !is_caused(Harm::EpochsIgnored) {
        Lineage::Unknown
    } else if observed.pairs().any(|(source, target)| was_promoted_later(source, target))
        && !is_caused(Harm::EpochsIgnored)
    {
        Lineage::Behind
    } else {
        Lineage::Superseded
    }
}

/// True if the former primary has been promoted again, further along the log than its successor.
fn was_promoted_later(source: &Detector, target: &Detector) -> bool {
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

/// True if the direction's `to` is recorded to have data that the active region has lost.
pub(crate) fn is_fuller_copy(inputs: Inputs<'_>, direction: Direction<'_>) -> bool {
    inputs.ledger.roles.get(direction.service()).is_some_and(|roles| roles.fuller_copies.contains(&direction.pair.to))
}

/// Records that the direction's `to` has data that the active region has lost, until it replicates again. The evidence
/// does not last: new writes soon take the active database past its former position.
pub(crate) fn track_fuller_copy(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let (inputs, region) = (cx.inputs(), &direction.pair.to);
    let observed = Observed::new(inputs, now, direction);
    let (is_recorded, follows) = (is_fuller_copy(inputs, direction), observed.target_follows());
    if is_recorded && follows {
        direction.update_roles(cx, now, |roles| {
            roles.fuller_copies.remove(region);
        });
    } else if !is_recorded && !follows && has_active_lost_data(inputs, observed, direction) {
        direction.update_roles(cx, now, |roles| {
            roles.fuller_copies.insert(region.clone());
        });
    }
}

fn has_active_lost_data(inputs: Inputs<'_>, observed: Observed<'_>, direction: Direction<'_>) -> bool {
    let is_moving = inputs.ledger.active_run_of(direction.service()).is_some_and(|run| run.may_have_promoted());
    if is_moving || !observed.source().answers() || is_caused(Harm::SetbackIgnored) {
        return false;
    }
    // After a failover, the other regions are expected to have writes that the active one lacks.
    let was_standby = direction.pending(inputs.ledger).is_none_or(|pending| pending.reason == PendingReason::Lost);
    observed.pairs().filter(|(_, target)| !is_empty(target)).any(|(source, target)| {
        let is_copy = was_standby || has_gone_back_in_shared_history(source, target);
        was_replaced_beside(source, target) || (is_copy && has_lost_log_of(source, target))
    })
}

/// True if the primary was seen to go backwards, and the standby has replicated from it since its promotion, whatever
/// the journal says. The name of the history alone proves nothing: a former primary that restarts may begin a timeline
/// with the same number, and pass it on to a third region.
fn has_gone_back_in_shared_history(primary: &Detector, standby: &Detector) -> bool {
    let history = standby.received.as_ref().and_then(|received| received.history.as_deref());
    primary.setback.is_some() && history.is_some() && history == primary.log_history.history()
}

/// Pages once when a database of the active region has returned without its data. A Redis replica copies that within
/// seconds, and nothing shows it afterwards.
pub(crate) fn report_replaced_database(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    for probe in direction.scenario.replication.iter().filter_map(|pair| pair.primary.as_ref()) {
        if cx.monitor.take_unreported_replacement(probe)
            && Observed::new(cx.inputs(), now, direction).source() == Database::Writable
        {
            let (service, region) = (direction.service(), &direction.pair.from);
            let subject = format!(
                "{service}: the database in {region} has returned without its data, and accepts writes. Check at once \
                 whether a standby still has that data"
            );
            direction.notify(cx, now, Importance::Page, subject);
        }
    }
}

//! Finds out whether the databases that a move is leaving still have their data.
//!
//! After the promotion the target is expected to be ahead, so the usual signs of lost data say nothing. But if the move stalls,
//! the old side is the way back, and going back overwrites the target.

use crate::decide::context::Inputs;
use crate::decide::placement::observe::servers::{Observed, is_empty};
use crate::decide::regions::stored::Direction;
use crate::detect::detector::Detector;
use crate::detect::replication::lineage::{may_have_returned_with_less, same_cluster, setback_since_stream};
use crate::detect::replication::setback::SetbackKind;
use crate::journal::state::run::RunLedger;
use crate::model::{Now, ReplicationEvidence, Role};

/// True if the probes show now that a database in `from` has lost data which its promoted successor has.
///
/// That does not last: clients that write to the old server soon take it past its former position. The run's epoch shows that
/// the target is still the server that it has promoted.
pub(super) fn has_source_lost_data_in_move(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let Some(run) = direction.active_move(inputs.ledger).filter(|run| run.may_have_promoted()) else { return false };
    // The lead promotes a database that they share.
    let epoch = inputs.ledger.lead_of(run).unwrap_or(run).epoch;
    let has_lost_data = |(source, target): (&Detector, &Detector)| {
        // Any restart of Redis begins a new history, and may count from zero although it has kept everything. Its keys show
        // a loss, and so does the position of an older snapshot.
        let is_proved = !source.has_keys()
            || has_lost_most(run, source, target)
            || (position(source) > Some(0) && is_below_start(run, source, target));
        let has_less = !same_cluster(source, target) || (may_have_less(run, source, target) && is_proved);
        has_less && !is_empty(target) && target.epoch() >= Some(epoch)
    };
    // A server that was restored from a dump has an identity of its own.
    run.restored_backups().next().is_none() && main_databases(Observed::new(inputs, now, direction)).any(has_lost_data)
}

/// True during a move if the main databases in `from` have kept most of their data. To stay is then still a choice, at a cost.
/// An empty server is none. Of several stores of keys, one that restarts empty is taken for the cache.
pub(super) fn has_source_kept_most(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let Some(run) = direction.active_move(inputs.ledger) else { return false };
    let observed = Observed::new(inputs, now, direction);
    let has_kept_most = |(source, target): (&Detector, &Detector)| !has_lost_most(run, source, target);
    if observed.sources().all(Detector::has_keys) {
        observed.pairs().any(has_kept_most)
    } else {
        main_databases(observed).all(has_kept_most)
    }
}

/// True if the source may have returned without data that the target has.
pub(super) fn may_have_less(run: &RunLedger, source: &Detector, target: &Detector) -> bool {
    may_have_returned_with_less(source, target) || is_below_start(run, source, target)
}

/// True if the source's log ends before a position that both servers had when the run began. Unlike a setback, that outlasts a
/// restart of the daemon.
fn is_below_start(run: &RunLedger, source: &Detector, target: &Detector) -> bool {
    let common = stored(run, target).and_then(|stored| Some(stored.written?.1.min(stored.received?.1)));
    position(source).zip(common).is_some_and(|(own, common)| own < common)
}

/// What clients have written to the source since it returned is not data that it has kept.
fn has_lost_most(run: &RunLedger, source: &Detector, target: &Detector) -> bool {
    let returned_with = match setback_since_stream(source, target) {
        Some(SetbackKind::Replaced) => return true,
        Some(SetbackKind::Older { offset }) => Some(offset),
        None => position(source),
    };
    let keys = |server: &Detector| server.facts.as_ref()?.keys;
    let positions = || returned_with.zip(Some(stored(run, target)?.received?.1));
    let sizes = keys(source).zip(keys(target)).or_else(positions);
    !same_cluster(source, target) || sizes.is_some_and(|(own, of_target)| own < of_target.div_ceil(2))
}

/// Leaves out a store of keys beside a relational database. A cache that restarts empty must not take away the way back.
fn main_databases<'a>(observed: Observed<'a>) -> impl Iterator<Item = (&'a Detector, &'a Detector)> {
    let has_only_keys = observed.sources().all(Detector::has_keys);
    observed.pairs().filter(move |(source, _)| has_only_keys || !source.has_keys())
}

fn stored<'a>(run: &'a RunLedger, target: &Detector) -> Option<&'a ReplicationEvidence> {
    run.replication.iter().find(|stored| stored.standby == target.settings.name)
}

fn position(primary: &Detector) -> Option<u64> {
    primary.facts.as_ref().filter(|facts| facts.role == Some(Role::Primary))?.offset
}

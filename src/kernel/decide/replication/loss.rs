//! Measured data loss in bytes and transactions, from the log positions that both servers report.
//!
//! The RPO is in seconds, which `predicted_loss` computes. Bytes and transactions are what an operator can assess, and
//! what can be counted afterwards.

use crate::decide::context::DecideContext;
use crate::detect::detector::Detector;
use crate::detect::monitor::Monitor;
use crate::detect::replication::lineage::{check_lineage, may_have_returned_with_less, same_cluster};
use crate::detect::replication::setback::Setback;
use crate::journal::state::ledger::Ledger;
use crate::model::{
    Divergence, HumanDuration, Importance, JournalEntry, NoticeKind, Now, PredictedLoss, ReplicationPair, Role, RunId,
    ScenarioSettings, Writes,
};
use crate::notify::context::Emitter;
use crate::wording::OutageFact;
use crate::wording::loss::Incomparable;

/// An old primary that keeps writing is recorded again once it has diverged by this many more bytes.
const DIVERGENCE_REPORT_BYTES: u64 = 1_000_000;

/// The state of an old primary relative to the server that was promoted in its place.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Comparison {
    /// It replicates from the new primary, so any divergence is resolved.
    Follows,
    /// It is not a replica, and only it has these writes.
    Diverged(Divergence),
    /// The two cannot be compared, for the given reason.
    Unknown(Incomparable),
}

/// Compares an old primary with the server that was promoted in its place.
pub(crate) fn compare_primaries(monitor: &Monitor, now: Now, pair: &ReplicationPair) -> Comparison {
    let detector = |probe| monitor.detector(probe);
    let Some(name) = &pair.primary else {
        return Comparison::Unknown(Incomparable::NoPrimaryNamed { new: pair.standby.clone() });
    };
    let (Some(old), Some(new)) = (detector(name), detector(&pair.standby)) else {
        return Comparison::Unknown(Incomparable::ProbeRemoved { old: name.clone(), new: pair.standby.clone() });
    };
    // The position must come from the newest observation. One from before the failure may be out of date.
    let is_fresh = |detector: &Detector| {
        let newest = detector.positions.newest().map(|(at, _)| at);
        let observed_at = detector.latest.as_ref().map(|latest| latest.started);
        newest.is_some_and(|at| observed_at <= Some(at) && now.mono.since(at) <= detector.settings.max_age.get())
    };
    let (Some(old_facts), true) = (old.facts.as_deref(), is_fresh(old)) else {
        return Comparison::Unknown(Incomparable::NoAnswer(name.clone()));
    };
    if !same_cluster(old, new) {
        return Comparison::Unknown(Incomparable::DifferentClusters { old: name.clone(), new: pair.standby.clone() });
    }
    if old_facts.role == Some(Role::Replica) {
        // It need not be streaming now, because its source may be down. But it must have been observed to follow
        // that source.
        let has_followed = old.received.as_ref().is_some_and(|received| received.history.is_some());
        return match check_lineage(new, old) {
            Err(diverged) => Comparison::Unknown(Incomparable::OtherLineage(diverged.into())),
            Ok(()) if has_followed || old_facts.streaming == Some(true) || !is_fresh(new) => Comparison::Follows,
            Ok(()) => Comparison::Unknown(Incomparable::NotStreaming { old: name.clone() }),
        };
    }
    let (Some(new_facts), true) = (new.facts.as_deref(), is_fresh(new)) else {
        return Comparison::Unknown(Incomparable::NoAnswer(pair.standby.clone()));
    };
    let Some((promoted, promoted_transaction)) = new.positions.promoted() else {
        return Comparison::Unknown(Incomparable::PromotionForgotten { new: pair.standby.clone() });
    };
    let Some((_, old_position)) = old.positions.newest() else {
        return Comparison::Unknown(Incomparable::NoPosition { old: name.clone() });
    };
    let has_written_since = |setback: &Setback| old.log_history.writes_since(setback.at).0 > 0;
    if may_have_returned_with_less(old, new) && old.setback.as_deref().is_some_and(has_written_since) {
        return Comparison::Unknown(Incomparable::WrittenAfterSetback { old: name.clone() });
    }
    let writes = Writes {
        bytes: Some(old_position.offset.saturating_sub(promoted)),
        transactions: old_position
            .transaction
            .zip(promoted_transaction)
            .map(|(old_position, at_promotion)| old_position.saturating_sub(at_promotion)),
    };
    let writes = old.in_own_unit(writes);
    let time = old_facts
        .last_commit
        .zip(new_facts.last_commit)
        .map(|(last, at_promotion)| HumanDuration(last.since(at_promotion)));
    Comparison::Diverged(Divergence { old: name.clone(), new: pair.standby.clone(), writes, time, seen: now.wall })
}

/// Records the actual data loss once an old primary is reachable again.
pub(crate) fn record_loss(cx: &mut DecideContext<'_>, now: Now, scenario: &ScenarioSettings) {
    if scenario.replication.is_empty() || !can_measure_loss(cx.monitor, cx.journal.ledger(), now, scenario) {
        return;
    }
    let Some(run) = cx.journal.ledger().last_failover(&scenario.name) else { return };
    let id = run.id.clone();
    record_loss_of(cx, now, scenario, &id);
}

/// Records the actual data loss of a finished failover of this scenario, if its old primaries respond.
pub(crate) fn record_loss_of(cx: &mut DecideContext<'_>, now: Now, scenario: &ScenarioSettings, id: &RunId) {
    let run = cx.journal.run(id);
    let recorded = run.measured.clone();
    let predicted = PredictedLoss { time: run.predicted_loss, writes: run.predicted_writes };
    for pair in &scenario.replication {
        let Comparison::Diverged(divergence) = compare_primaries(cx.monitor, now, pair) else { continue };
        let previous =
            recorded.iter().find(|recorded| (&recorded.old, &recorded.new) == (&divergence.old, &divergence.new));
        let grown = previous.is_none_or(|previous| {
            let bytes = |measurement: &Divergence| measurement.writes.bytes.unwrap_or_default();
            bytes(&divergence) >= bytes(previous).saturating_add(DIVERGENCE_REPORT_BYTES)
                || (previous.is_none() && !divergence.is_none())
        });
        if !grown {
            continue;
        }
        // Writes made after it came back could not have been predicted.
        let underpredicted = previous.is_none() && exceeds_prediction(&divergence, &predicted);
        let subject = OutageFact::LossUnderpredicted { predicted: &predicted, measured: &divergence }.of(scenario);
        let entry = JournalEntry::LossMeasured { run: id.clone(), divergence, underpredicted };
        if cx.commit(now, entry) && underpredicted {
            cx.notify_run(now, NoticeKind::LossUnderpredicted, Importance::Page, id, subject);
        }
    }
}

/// A cheap test that is almost always false: true if an old primary has a fresh observation and no run is active. A
/// run may be about to promote the old primary again.
fn can_measure_loss(monitor: &Monitor, ledger: &Ledger, now: Now, scenario: &ScenarioSettings) -> bool {
    let primary_index = |pair: &ReplicationPair| pair.primary.as_ref().and_then(|primary| monitor.index_of(primary));
    let is_reachable = |index: usize| monitor.detector_at(index).is_fresh(now.mono);
    ledger.active_run_of(&scenario.service).is_none()
        && scenario.replication.iter().filter_map(primary_index).any(is_reachable)
}

/// True if the loss exceeds the prediction: by time if the old primary reports it, otherwise by transactions. False if
/// there was no prediction.
fn exceeds_prediction(lost: &Divergence, predicted: &PredictedLoss) -> bool {
    let PredictedLoss { time, writes } = *predicted;
    match (lost.time, time) {
        _ if lost.is_none() => false,
        (Some(lost), Some(predicted)) => lost > predicted,
        _ => lost.writes.transactions.zip(writes.transactions).is_some_and(|(lost, predicted)| lost > predicted),
    }
}

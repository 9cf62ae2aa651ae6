//! Bounds a data loss that cannot be predicted.
//!
//! A process that starts while a standby is behind never saw the primary at the standby's position, so it cannot say
//! since when writes are missing. Any allowance accepts an unknown loss. Without these bounds, a script's
//! `--allow-data-loss 1s` would give up a gap of minutes that the previous process had measured and reported.

use std::time::Duration;

use crate::detect::detector::Detector;
use crate::detect::monitor::Monitor;
use crate::detect::replication::earlier_lag::{EarlierLag, KnownGap};
use crate::model::{MonoTime, Now, ReplicationEvidence, ReplicationPair, ScenarioSettings};

/// True if the standby has received all that its primary had written at a measurement.
pub(crate) fn has_reached(standby: &Detector, written: Option<u64>) -> bool {
    standby.received.as_ref().zip(written).is_some_and(|(received, written)| received.proven() >= written)
}

/// Takes over a lag from the journal, whatever its age. The larger of two counts.
pub(crate) fn restore_gap(monitor: &mut Monitor, now: Now, evidence: &ReplicationEvidence) {
    let (Some((at, lag)), Some(index)) = (evidence.lag, monitor.index.get(&evidence.standby)) else { return };
    let earlier = &mut monitor.detectors[*index].earlier_lag;
    if earlier.as_ref().is_none_or(|earlier| earlier.lag < lag.time) {
        let (written, age) = (evidence.written.map(|(_, offset)| offset), now.wall.since(at));
        *earlier = Some(Box::new(EarlierLag { lag: lag.time, written, age, restored_at: now.mono }));
    }
}

/// Returns the bounds for a pair whose lag is not measured, or `None` if nothing is known to be missing.
pub(super) fn known_gap(
    monitor: &Monitor,
    scenario: &ScenarioSettings,
    pair: &ReplicationPair,
    now: MonoTime,
) -> Option<KnownGap> {
    let standby = monitor.detector(&pair.standby)?;
    let log = monitor.primary_of(scenario, pair).map(|primary| &primary.log_history);
    let observed = log.zip(standby.received.as_ref()).and_then(|(log, has)| log.writes_beyond(has.proven()));
    let earlier = standby.earlier_lag.as_deref().filter(|earlier| !has_reached(standby, earlier.written));
    let gap = match earlier {
        Some(earlier) => KnownGap {
            at_least: observed.map_or(earlier.lag, |writes| earlier.until(writes.end)),
            up_to: Some(earlier.until(monitor.last_writes(scenario, pair, now).ended_at.unwrap_or(now))),
        },
        None => KnownGap { at_least: observed.map(|writes| writes.end.since(writes.start))?, up_to: None },
    };
    Some(gap).filter(|gap| scenario.rpo.is_some_and(|rpo| gap.at_least > rpo.get()))
}

/// Returns the allowance that accepts all that is known of a scenario's unknown loss.
pub(crate) fn allowance_for_gap(monitor: &Monitor, scenario: &ScenarioSettings, now: MonoTime) -> Option<Duration> {
    let unknown = scenario.replication.iter().filter(|pair| monitor.pair_loss(scenario, pair, now).is_err());
    let gaps = unknown.filter_map(|pair| known_gap(monitor, scenario, pair, now));
    gaps.map(|gap| gap.up_to.unwrap_or_default().max(gap.at_least)).max()
}

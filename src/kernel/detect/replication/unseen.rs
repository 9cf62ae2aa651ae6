//! What standbys have received from a primary since it was last seen.
//!
//! A primary that is down may only be out of the daemon's reach. If it goes on feeding one standby, that proves what the
//! others lack, and its own last position no longer says how far behind that one is.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::detect::detector::Detector;
use crate::detect::monitor::Monitor;
use crate::detect::replication::lineage::check_lineage;
use crate::detect::replication::replica_position::Delivery;
use crate::model::{Health, MonoTime, ReplicationPair};

/// The time without a delivery after which a stream counts as ended. A replica takes a minute to notice that itself, and
/// an idle Redis sends a ping every 10 s.
const MAX_SILENCE: Duration = Duration::from_secs(15);

/// The lag that a synchronous standby may report while the commits that it has yet to flush wait for it.
const MAX_SYNCHRONOUS_LAG: Duration = Duration::from_secs(1);

/// Returns how much log the pair's standby has beyond the last known position of a primary that is down.
pub(crate) fn received(monitor: &Monitor, pair: &ReplicationPair, now: MonoTime) -> Option<u64> {
    beyond(monitor.detector_at(down_primary(monitor, pair, now)?), monitor.detector(&pair.standby)?)
}

/// Returns the other standbys of the pair's primary that have received more of that log.
pub(super) fn standbys_ahead<'a>(
    monitor: &'a Monitor,
    pair: &ReplicationPair,
    now: MonoTime,
) -> impl Iterator<Item = &'a Detector> + use<'a> {
    let own = received(monitor, pair, now).unwrap_or(0);
    down_primary(monitor, pair, now).into_iter().flat_map(move |primary| {
        let indexes = monitor.standbys_by_primary.get(&primary).into_iter().flatten();
        let standbys = indexes.map(|index| monitor.detector_at(*index));
        standbys.filter(move |other| beyond(monitor.detector_at(primary), other) > Some(own))
    })
}

/// Returns for how long the primary may have written without the pair's standby, as far as the standbys show that it went
/// on. That standby had all writes until `complete_until` when the primary was last seen.
pub(super) fn loss(monitor: &Monitor, pair: &ReplicationPair, complete_until: MonoTime, now: MonoTime) -> Duration {
    let advanced_after = |standby: &Detector| standby.received.as_ref()?.advanced_after;
    let advanced_by = |standby: &Detector| {
        let next_attempt = advanced_after(standby)? + standby.settings.interval.get();
        Some(standby.received.as_ref()?.advanced_by.unwrap_or(next_attempt))
    };
    let late = late_delivery(monitor, pair, now);
    let fed_to_own = late.map(|last| last.by).or_else(|| fed_unwatched_until(monitor, pair, now));
    let Some(fed_until) = standbys_ahead(monitor, pair, now).filter_map(advanced_by).chain(fed_to_own).max() else {
        return Duration::ZERO;
    };
    let kept_up_until = match late {
        // A stream may fall behind at any time, so without the standby's own report it may lack everything since.
        Some(last) => last.missing.map(|missing| last.after.minus(missing)),
        None if received(monitor, pair, now) > Some(0) => monitor.detector(&pair.standby).and_then(advanced_after),
        None => None,
    };
    fed_until.since(kept_up_until.map_or(complete_until, |at| at.max(complete_until)))
}

/// True if that loss grows, because the standby still streams and cannot tell how far it is behind.
pub(super) fn is_loss_growing(monitor: &Monitor, pair: &ReplicationPair, now: MonoTime) -> bool {
    late_delivery(monitor, pair, now).is_some_and(|last| last.missing.is_none() && now.since(last.by) <= MAX_SILENCE)
}

/// True if a primary has gone on out of reach, and its commits may have stopped waiting for the standby since.
pub(super) fn may_have_turned_asynchronous(monitor: &Monitor, pair: &ReplicationPair, now: MonoTime) -> bool {
    let late = late_delivery(monitor, pair, now);
    let Some(fed_until) = late.map(|last| last.by).or_else(|| fed_unwatched_until(monitor, pair, now)) else {
        return false;
    };
    let has_kept_up = late.is_some_and(|last| last.missing.is_some_and(|missing| missing <= MAX_SYNCHRONOUS_LAG))
        && !monitor.detector(&pair.standby).is_some_and(has_advanced_unwatched);
    let waits_until = |primary: &Detector| Some(primary.facts_at? + primary.facts.as_ref()?.synchronous_for?);
    let waits_until = pair.primary.as_ref().and_then(|primary| monitor.detector(primary)).and_then(waits_until);
    !has_kept_up && waits_until.is_none_or(|until| until < fed_until)
}

/// Returns the last time that the standby has received something, if the primary was out of reach by then.
fn late_delivery(monitor: &Monitor, pair: &ReplicationPair, now: MonoTime) -> Option<Delivery> {
    let (primary, standby) = (monitor.detector_at(down_primary(monitor, pair, now)?), monitor.detector(&pair.standby)?);
    check_lineage(primary, standby).ok()?;
    let (last_position, _) = primary.log_history.newest()?;
    // A Redis master that refuses all writes goes on sending pings, which its replicas count like writes.
    let last_seen = primary.not_serving_at.map_or(last_position, |at| at.max(last_position));
    // A primary that dies during the next attempt may send until that times out.
    let lost_by = last_seen + primary.settings.interval.get() + primary.settings.timeout.get();
    standby.received.as_ref()?.last_delivery.filter(|last| last.after > lost_by)
}

/// Returns the latest end of the primary's writes, if it has gone on feeding the pair's standby while the daemon reached neither,
/// as when its route to all regions was broken. Nothing shows whether the standby kept up until then.
fn fed_unwatched_until(monitor: &Monitor, pair: &ReplicationPair, now: MonoTime) -> Option<MonoTime> {
    let index = down_primary(monitor, pair, now)?;
    let (primary, standby) = (monitor.detector_at(index), monitor.detector(&pair.standby)?);
    let own = standby.received.as_ref()?;
    // The writes of its last moments are no sign that it has outlived its probe.
    let (last_seen, _) = primary.positions.newest()?;
    let last_moments = primary.positions.extrapolate(last_seen + primary.settings.max_age.get())?;
    // Nor are positions that a restored primary had reached before it went back.
    let is_comparable = primary.setback.is_none() && beyond(primary, standby).is_some();
    // Vantages that lost it when this daemon did have not seen what the standby proves.
    let is_later = |at: &MonoTime| Some(at.minus(primary.settings.interval.get())) > primary.failing_since();
    let seen_by_others = failure_seen_by_others(monitor, index, now).filter(is_later);
    let until = own.advanced_by.into_iter().chain(primary.refusing_since()).chain(seen_by_others).min();
    until.filter(|_| has_advanced_unwatched(standby) && is_comparable && own.proven() > last_moments.offset)
}

/// True if a standby has reached its position in a gap of its observations.
fn has_advanced_unwatched(standby: &Detector) -> bool {
    let observations = standby.received.as_ref().and_then(|own| own.advanced_after.zip(own.advanced_by));
    observations.is_some_and(|(before, after)| after.since(before) > standby.settings.max_age.get())
}

/// Returns the time at which a quorum of other vantages, and at least two, have seen a primary fail. One alone may only have lost
/// the link that the standby has lost too.
pub(super) fn failure_seen_by_others(monitor: &Monitor, primary: usize, now: MonoTime) -> Option<MonoTime> {
    let max_age = monitor.detector_at(primary).settings.max_age;
    let down =
        || monitor.peers[primary].iter().filter(|vote| vote.health == Health::Down && vote.is_fresh(now, max_age));
    let domains: BTreeSet<_> = down().map(|vote| &vote.domain).collect();
    down().filter_map(|vote| vote.first_bad).max().filter(|_| domains.len() >= monitor.settings.quorum.max(2) as usize)
}

fn down_primary(monitor: &Monitor, pair: &ReplicationPair, now: MonoTime) -> Option<usize> {
    monitor.index_of(pair.primary.as_ref()?).filter(|index| monitor.down_since(*index, now).is_some())
}

fn beyond(primary: &Detector, standby: &Detector) -> Option<u64> {
    check_lineage(primary, standby).ok()?;
    let (_, last_known) = primary.log_history.newest()?;
    standby.received.as_ref()?.proven().checked_sub(last_known)
}

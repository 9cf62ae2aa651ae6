//! What standbys have received from a primary since it was last seen.
//!
//! A primary that is down may only be out of the daemon's reach. If it goes on feeding one standby, that proves what the
//! others lack.

use std::time::Duration;

use crate::detect::detector::Detector;
use crate::detect::monitor::Monitor;
use crate::detect::replication::lineage::check_lineage;
use crate::model::{MonoTime, ReplicationPair};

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

/// Returns for how long the primary has fed another standby but not the pair's, which had all writes until
/// `complete_until` when the primary was last seen.
pub(super) fn loss(monitor: &Monitor, pair: &ReplicationPair, complete_until: MonoTime, now: MonoTime) -> Duration {
    let advanced_after = |standby: &Detector| standby.received.as_ref()?.advanced_after;
    let next_attempt = |standby: &Detector| Some(advanced_after(standby)? + standby.settings.interval.get());
    let Some(fed_until) = standbys_ahead(monitor, pair, now).filter_map(next_attempt).max() else {
        return Duration::ZERO;
    };
    let mut missing_since = complete_until;
    if received(monitor, pair, now) > Some(0)
        && let Some(own) = monitor.detector(&pair.standby).and_then(advanced_after)
    {
        missing_since = missing_since.max(own);
    }
    fed_until.since(missing_since)
}

fn down_primary(monitor: &Monitor, pair: &ReplicationPair, now: MonoTime) -> Option<usize> {
    monitor.index_of(pair.primary.as_ref()?).filter(|index| monitor.down_since(*index, now).is_some())
}

fn beyond(primary: &Detector, standby: &Detector) -> Option<u64> {
    check_lineage(primary, standby).ok()?;
    let (_, last_known) = primary.log_history.newest()?;
    standby.received.as_ref()?.proven().checked_sub(last_known)
}

//! Tells the failures of a probe that this daemon's own network may explain (S15).
//!
//! The first failure of a primary dates the end of its writes. One that is ours must not: the primary may have gone on for
//! minutes, while a standby fell behind.

use crate::detect::detector::Detector;
use crate::detect::monitor::Monitor;
use crate::model::MonoTime;

/// True if nothing else has answered since a probe began to fail: the anchors, or the standbys of that primary.
pub(super) fn is_failure_ours(monitor: &Monitor, index: usize, now: MonoTime) -> bool {
    let target = monitor.detector_at(index);
    let Some(since) = target.failing_since().max(target.isolated_until()) else { return false };
    // What has answered while that attempt was under way may have done so just before the network failed.
    let failed_by = since + target.settings.timeout.get();
    !monitor.is_anchor(index)
        && (is_isolated(monitor, target, failed_by, now) || have_standbys_vanished(monitor, index, failed_by))
}

fn is_isolated(monitor: &Monitor, target: &Detector, failed_by: MonoTime, now: MonoTime) -> bool {
    if monitor.settings.anchors.is_empty() {
        // Silence is the only sign of a lost witness, so it must have lasted.
        let since = failed_by.min(now.minus(target.settings.max_age.get()));
        return target.refusing_since().is_none() && monitor.is_isolated_since(since);
    }
    let answered = monitor.anchors().filter(|anchor| anchor.last_up >= Some(failed_by)).count();
    monitor.are_anchors_lost()
        && answered < monitor.settings.anchors_at_least as usize
        && monitor.anchors().any(|anchor| may_have_common_cause(target, anchor))
}

/// Two regions are seldom lost in the same moment. It is far likelier that our route to both is. A standby
/// beside its primary is lost with it in any regional outage.
fn have_standbys_vanished(monitor: &Monitor, primary: usize, failed_by: MonoTime) -> bool {
    let target = monitor.detector_at(primary);
    let Some(last_up) = target.last_up else { return false };
    let standbys =
        || monitor.standbys_by_primary.get(&primary).into_iter().flatten().map(|own| monitor.detector_at(*own));
    let has_failed_with_it = |standby: &Detector| {
        let regions = standby.settings.region.as_ref().zip(target.settings.region.as_ref());
        regions.is_some_and(|(own, other)| own != other)
            && standby.last_up >= Some(last_up.minus(standby.settings.interval.get()))
            && may_have_common_cause(target, standby)
    };
    standbys().all(|standby| !standby.is_responding() && standby.last_up < Some(failed_by))
        && standbys().any(has_failed_with_it)
}

/// A refusal comes from the target's machine, unless others are refused too, as by our own firewall.
fn may_have_common_cause(target: &Detector, other: &Detector) -> bool {
    target.refusing_since().is_none() || (other.was_refused() && target.latest_cause() == other.latest_cause())
}

//! Records the standbys that lag by more than the RPO, so that the next process knows what they lack.

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::regions::stored::{Direction, active_directions};
use crate::detect::replication::known_gap::has_reached;
use crate::model::{Now, ReplicationEvidence};

/// Brings the stored lags of all services up to date.
pub(crate) fn record_lagging_standbys(cx: &mut DecideContext<'_>, now: Now) {
    if cx.status.is_follower() || cx.status.is_standalone() {
        return;
    }
    let settings = cx.settings;
    for service in settings.services.iter().filter(|service| service.placement.is_some()) {
        let directions = active_directions(settings, cx.inputs(), &service.name);
        let Some(&first) = directions.first() else { continue };
        let stored = cx.journal.ledger().roles.get(&service.name).map_or(&[][..], |roles| &roles.lagging);
        let lagging: Vec<_> = directions.iter().flat_map(|own| lagging(cx.inputs(), now, *own, stored)).collect();
        if lagging != stored {
            first.update_roles(cx, now, |roles| roles.lagging = lagging);
        }
    }
}

/// Returns the evidence to store for the direction's standbys.
///
/// A standby may be down for weeks, so its record is renewed only when the lag has doubled, when it has made up for the
/// recorded lag, and at a shutdown.
fn lagging(
    inputs: Inputs<'_>,
    now: Now,
    direction: Direction<'_>,
    stored: &[ReplicationEvidence],
) -> Vec<ReplicationEvidence> {
    let (monitor, scenario) = (inputs.monitor, direction.scenario);
    let Some(rpo) = scenario.rpo else { return Vec::new() };
    let mut lagging = Vec::new();
    for pair in &scenario.replication {
        let earlier = stored.iter().find(|evidence| evidence.standby == pair.standby);
        let Ok((_, lag)) = monitor.measured_lag(scenario, pair, monitor.last_writes(scenario, pair, now.mono)) else {
            lagging.extend(earlier.cloned());
            continue;
        };
        if lag.time <= rpo.get() || monitor.pair_loss(scenario, pair, now.mono).is_ok_and(|loss| loss <= rpo.get()) {
            continue;
        }
        let is_current = |earlier: &&ReplicationEvidence| {
            let written = earlier.written.map(|(_, offset)| offset);
            !inputs.status.is_shutting_down()
                && earlier.lag.is_some_and(|(_, recorded)| lag.time < recorded.time * 2)
                && !monitor.detector(&pair.standby).is_some_and(|standby| has_reached(standby, written))
        };
        match earlier.filter(is_current) {
            Some(earlier) => lagging.push(earlier.clone()),
            None => lagging.extend(monitor.pair_evidence(scenario, pair, now)),
        }
    }
    lagging
}

//! A replica that still receives messages from its primary vetoes the verdict that the primary is down.
//!
//! A `streaming` status is no evidence, because it lasts until the replica's timeout after the primary's host goes
//! silent. A message *received* after the primary's probe failed is evidence. The absence of a veto proves nothing: an
//! idle primary may be silent for half a minute.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::roles::stored::active_legs;
use crate::detect::monitor::Monitor;
use crate::detect::replication::unseen;
use crate::model::{HoldReason, Now, ReplicationPair, ScenarioSettings};

/// Maximum age of a message that shows the primary to be alive. An idle primary may send only every 30 s (PostgreSQL:
/// half of `wal_receiver_timeout`; Redis: every 10 s). It also bounds how long a slowly dying primary that sends until
/// the end is considered alive.
const MAX_HEARTBEAT_AGE: Duration = Duration::from_secs(35);

/// Returns a replica's veto, if the scenario enables `replica_veto`.
pub(crate) fn replica_veto(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> Option<HoldReason> {
    if !scenario.replica_veto {
        return None;
    }
    let required_down = scenario.when.down_probes();
    let mut pairs = scenario
        .replication
        .iter()
        .filter(|pair| pair.primary.as_ref().is_some_and(|primary| required_down.contains(primary)));
    pairs.find_map(|pair| {
        pair_veto(inputs.monitor, now, pair).or_else(|| other_region_veto(inputs, now, scenario, pair))
    })
}

/// Returns the veto of a standby in a third region. Only one that is ahead of the target counts: the messages of any
/// other may come from the target, and would block the failover for good.
fn other_region_veto(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    target: &ReplicationPair,
) -> Option<HoldReason> {
    let monitor = inputs.monitor;
    let legs = active_legs(inputs.settings, inputs, &scenario.service);
    let standbys = legs.iter().filter(|leg| leg.scenario.replica_veto && leg.pending(inputs.ledger).is_none());
    standbys
        .flat_map(|leg| &leg.scenario.replication)
        .filter(|pair| pair.primary == target.primary)
        .filter(|pair| unseen::received(monitor, pair, now.mono) > unseen::received(monitor, target, now.mono))
        .find_map(|pair| pair_veto(monitor, now, pair))
}

fn pair_veto(monitor: &Monitor, now: Now, pair: &ReplicationPair) -> Option<HoldReason> {
    let primary = pair.primary.as_ref()?;
    let index = monitor.index_of(primary)?;
    let standby = monitor.detector(&pair.standby)?;
    let (observed_at, received_at) = standby.primary_contact?;
    // Applies only if every vantage reports the primary down, and only from the time that the last one did.
    let failed = monitor.last_writes_of(index, now.mono).ended_at?;
    // A primary that dies during a probe attempt may send until the attempt times out.
    let detector = monitor.detector_at(index);
    let dead = failed.minus(detector.time_to_failure()) + detector.settings.timeout.get();
    let is_recent = now.mono.since(observed_at) <= standby.settings.max_age.get()
        && now.mono.since(received_at) <= MAX_HEARTBEAT_AGE;
    (received_at > dead && is_recent).then(|| HoldReason::ReplicaStreams {
        standby: pair.standby.clone(),
        primary: primary.clone(),
        heard: now.wall_of(received_at),
    })
}

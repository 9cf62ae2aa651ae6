//! A replica that still receives messages from its primary vetoes the verdict that the primary is down.
//!
//! A `streaming` status is no evidence, because it lasts until the replica's timeout after the primary's host goes
//! silent. A message *received* after the primary's probe failed is evidence. The absence of a veto proves nothing: an
//! idle primary may be silent for half a minute.

use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::detect::monitor::Monitor;
use crate::detect::replication::lineage::check_lineage;
use crate::model::response::service_roles::PendingReason;
use crate::model::{CauseKind, Hold, Now, ReplicationPair, ScenarioSettings};

/// Maximum age of a message that shows the primary to be alive. An idle primary may send only every 30 s (PostgreSQL:
/// half of `wal_receiver_timeout`; Redis: every 10 s). It also bounds how long a slowly dying primary that sends until
/// the end is considered alive.
const MAX_HEARTBEAT_AGE: Duration = Duration::from_secs(35);

/// Returns a replica's veto, if the scenario enables `replica_veto`.
pub(crate) fn replica_veto(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> Option<Hold> {
    if !scenario.replica_veto {
        return None;
    }
    let is_orphan = Direction::named(inputs.settings, inputs, &scenario.name)
        .and_then(|direction| direction.pending(inputs.ledger))
        .is_some_and(|pending| pending.reason == PendingReason::Orphaned);
    // An orphan hears from its former primary if it has another log, or if that has become a standby.
    let follows =
        |pair| !is_orphan || (position(inputs.monitor, pair).is_some() && !may_cascade(inputs, now, scenario, pair));
    let required_down = scenario.when.down_probes();
    let mut pairs = scenario
        .replication
        .iter()
        .filter(|pair| pair.primary.as_ref().is_some_and(|primary| required_down.contains(primary)));
    pairs.find_map(|pair| {
        pair_veto(inputs.monitor, now, pair)
            .filter(|_| follows(pair))
            .or_else(|| other_region_veto(inputs, now, scenario, pair))
    })
}

/// Returns the veto of a standby in a third region. Only one that is ahead of the target counts: the messages of any
/// other may come from the target, and would block the failover for good.
fn other_region_veto(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    target: &ReplicationPair,
) -> Option<Hold> {
    let monitor = inputs.monitor;
    let directions = active_directions(inputs.settings, inputs, &scenario.service);
    let standbys = directions
        .iter()
        .filter(|direction| direction.scenario.replica_veto && direction.pending(inputs.ledger).is_none());
    standbys
        .flat_map(|direction| &direction.scenario.replication)
        .filter(|pair| pair.primary == target.primary)
        .filter(|pair| position(monitor, pair) > position(monitor, target))
        .find_map(|pair| pair_veto(monitor, now, pair))
}

/// True if another standby has all that this one has, and hears nothing from the primary.
fn may_cascade(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, own: &ReplicationPair) -> bool {
    let (monitor, directions) = (inputs.monitor, active_directions(inputs.settings, inputs, &scenario.service));
    let pairs = directions.iter().flat_map(|direction| &direction.scenario.replication);
    let mut others = pairs.filter(|other| other.primary == own.primary && other.standby != own.standby);
    others.any(|other| position(monitor, other) >= position(monitor, own) && pair_veto(monitor, now, other).is_none())
}

/// Returns how much of its primary's log a standby has.
fn position(monitor: &Monitor, pair: &ReplicationPair) -> Option<u64> {
    let (primary, standby) = (monitor.detector(pair.primary.as_ref()?)?, monitor.detector(&pair.standby)?);
    check_lineage(primary, standby).ok()?;
    Some(standby.received.as_ref()?.proven())
}

fn pair_veto(monitor: &Monitor, now: Now, pair: &ReplicationPair) -> Option<Hold> {
    let primary = pair.primary.as_ref()?;
    let index = monitor.index_of(primary)?;
    let standby = monitor.detector(&pair.standby)?;
    let (observed_at, received_at) = standby.primary_contact?;
    let detector = monitor.detector_at(index);
    // The server itself says that it cannot serve, so the fault is not in the network.
    if detector
        .latest
        .as_ref()
        .and_then(|latest| latest.cause.as_ref())
        .is_some_and(|cause| cause.kind == CauseKind::NotServing)
    {
        return None;
    }
    // A primary that dies during a probe attempt may send until the attempt times out.
    let timeout = detector.settings.timeout.get();
    let first_seemed_dead = monitor.down_since(index, now.mono)? + timeout;
    // That is later if the primary has answered since: a single attempt, or a vantage that is outvoted.
    let ended_at = monitor.last_writes_of(index, now.mono).ended_at;
    let last_seemed_dead = ended_at.map_or(now.mono, |at| at.minus(detector.time_to_failure())) + timeout;
    // Such an answer must not end a veto, so the standby gets the time to report a newer message.
    let max_age = standby.settings.max_age.get();
    let awaits_message = received_at > first_seemed_dead && now.mono < last_seemed_dead + max_age;
    let is_recent = now.mono.since(observed_at) <= max_age && now.mono.since(received_at) <= MAX_HEARTBEAT_AGE;
    if !is_recent || (received_at <= last_seemed_dead && !awaits_message) {
        return None;
    }
    let (standby, primary) = (pair.standby.clone(), primary.clone());
    Some(Hold::ReplicaStreams { standby, primary, heard: now.wall_of(received_at) })
}

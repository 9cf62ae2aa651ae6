//! Notices that a lost primary is back. A person who accepted the loss of its writes did so for the time without it.

use crate::detect::detector::Detector;
use crate::detect::monitor::Monitor;
use crate::journal::state::run::RunLedger;
use crate::model::{Health, MonoTime, Now, ReplicationPair, Role, ScenarioSettings};

/// True if a primary was down at `at` or since, and all of them work now.
pub(crate) fn has_returned_since(monitor: &Monitor, scenario: &ScenarioSettings, at: MonoTime, now: MonoTime) -> bool {
    has_returned(monitor, scenario, now, |_, primary| was_down_since(primary, at))
}

fn was_down_since(primary: &Detector, at: MonoTime) -> bool {
    primary.last_bad.is_some() && (primary.health() != Some(Health::Up) || primary.since() > at)
}

/// True if a primary was down when the run started, and all of them work now.
pub(crate) fn has_returned_during(monitor: &Monitor, scenario: &ScenarioSettings, run: &RunLedger, now: Now) -> bool {
    has_returned(monitor, scenario, now.mono, |pair, primary| {
        let Some(stored) = run.replication.iter().find(|stored| stored.standby == pair.standby) else {
            // The run goes without this database.
            return !primary.is_fenced() && was_down_since(primary, now.mono_of(run.started));
        };
        // A server that answered while it was down, as with a full disk, may pass only because of the fence.
        let was_silent = stored.written.is_none_or(|(at, _)| Some(at) <= stored.down_since);
        stored.down_since.is_some() && (was_silent || !primary.is_fenced())
    })
}

fn has_returned(
    monitor: &Monitor,
    scenario: &ScenarioSettings,
    now: MonoTime,
    was_lost: impl Fn(&ReplicationPair, &Detector) -> bool,
) -> bool {
    let works = |primary: &Detector| {
        primary.is_responding() && primary.has_current_facts(now) && primary.role() == Some(Role::Primary)
    };
    let primaries = || scenario.replication.iter().map(|pair| (pair, monitor.primary_of(scenario, pair)));
    primaries().all(|(_, primary)| primary.is_some_and(works))
        && primaries().any(|(pair, primary)| primary.is_some_and(|primary| was_lost(pair, primary)))
}

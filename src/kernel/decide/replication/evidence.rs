//! Persists the replication state from an incident's opening, or from a later failure of the primary, for a process
//! that starts during the incident.
//!
//! Such a process has never observed the primary and could not predict the data loss. A failover that a crash
//! interrupted would then wait for an operator indefinitely.

use std::time::Duration;

use crate::decide::context::DecideContext;
use crate::detect::monitor::Monitor;
use crate::journal::state::incident::Incident;
use crate::journal::writer::nothing_depends_on;
use crate::model::{JournalEntry, Now, ScenarioSettings, Verdict, WallTime};
use crate::notify::context::Emitter;

/// Maximum age of usable evidence. Confirming an outage takes less time, and it is too short for a primary to be made
/// asynchronous unobserved and then fail again.
const MAX_EVIDENCE_AGE: Duration = Duration::from_secs(60);
/// Maximum number of updates per incident, so that a flapping primary cannot fill the journal. The last update records
/// that nothing is known.
const MAX_EVIDENCE_UPDATES: u32 = 20;

/// True if a primary has failed or recovered since the evidence was recorded.
fn replication_changed(monitor: &Monitor, now: Now, scenario: &ScenarioSettings, incident: &Incident) -> bool {
    scenario.replication.iter().any(|pair| {
        let evidence = incident.replication.iter().find(|evidence| evidence.standby == pair.standby);
        let was_down = evidence.is_some_and(|evidence| evidence.down_since.is_some());
        if monitor.last_writes(scenario, pair, now.mono).ended_at.is_some() {
            return !was_down;
        }
        // A primary in an unknown state has not recovered.
        let primary = pair.primary.as_ref().and_then(|primary| monitor.index_of(primary));
        was_down && primary.is_some_and(|index| monitor.verdict(index, now.mono) == Verdict::Up)
    })
}

/// Retains the replication state from a primary's failure, and records it in the journal if an incident is open.
pub(crate) fn record_replication(cx: &mut DecideContext<'_>, now: Now, scenario: &ScenarioSettings) {
    if scenario.replication.is_empty() {
        return;
    }
    cx.monitor.retain_lag(now, scenario);
    let Some(incident) = cx.journal.ledger().open_incident(&scenario.name) else { return };
    // This also matters during the run: a restart must not forget that the primary had recovered.
    let run = incident.run.as_ref().map(|run| cx.journal.run(run));
    let has_run = run.is_some_and(|run| run.counts() && (run.is_recovered() || run.ended.is_some()));
    if has_run
        || incident.replication_changes >= MAX_EVIDENCE_UPDATES
        || !replication_changed(cx.monitor, now, scenario, incident)
    {
        return;
    }
    let is_last = incident.replication_changes + 1 == MAX_EVIDENCE_UPDATES;
    let id = incident.id.clone();
    let replication = if is_last { Vec::new() } else { cx.monitor.replication_evidence(scenario, now) };
    nothing_depends_on(cx.commit(now, JournalEntry::ReplicationSeen { incident: id, replication }));
}

/// Restores the replication evidence of the open incidents.
///
/// The lag is counted from its measurement until this process first observes the primary, as if the primary had
/// accepted writes throughout. Under synchronous commit, the standby has every acknowledged write.
pub(crate) fn restore_replication(cx: &mut DecideContext<'_>, now: Now) {
    let settings = cx.settings;
    for scenario in &settings.scenarios {
        let incident = cx.journal.ledger().open_incident(&scenario.name);
        // A future time means that the clock was set back, so the evidence may be of any age.
        let is_recent =
            |recorded_at: WallTime| recorded_at <= now.wall && now.wall.since(recorded_at) <= MAX_EVIDENCE_AGE;
        let recorded_at = |incident: &Incident| incident.replication_seen.unwrap_or(incident.opened);
        let Some(incident) = incident.filter(|incident| is_recent(recorded_at(incident))) else { continue };
        for evidence in incident.replication.clone() {
            cx.monitor.restore_pair(now, scenario, &evidence);
        }
    }
}

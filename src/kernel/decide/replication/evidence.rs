//! Persists the replication state from an incident's opening, or from a later failure of the primary, for a process
//! that starts during the incident.
//!
//! Such a process has never observed the primary and could not predict the data loss. A failover that a crash
//! interrupted would then wait for an operator indefinitely.

use std::time::Duration;

use crate::decide::decider::Decider;
use crate::decide::replication::predicted_loss::LastWrites;
use crate::detect::monitor::Monitor;
use crate::journal::state::incident::Incident;
use crate::model::{Entry, ExpectedState, Now, ProbeName, ReplicationEvidence, ScenarioSettings, Verdict, WallTime};

/// Maximum age of usable evidence. Confirming an outage takes less time, and it is too short for a primary to be made
/// asynchronous unobserved and then fail again.
const MAX_EVIDENCE_AGE: Duration = Duration::from_secs(60);
/// Maximum number of updates per incident, so that a flapping primary cannot fill the journal. The last update records
/// that nothing is known.
const MAX_EVIDENCE_UPDATES: u32 = 20;

impl Monitor {
    /// Returns the current evidence for each pair.
    pub(crate) fn replication_evidence(&self, scenario: &ScenarioSettings, now: Now) -> Vec<ReplicationEvidence> {
        let pair_evidence = |pair: &crate::model::ReplicationPair| {
            let writes = self.last_writes(scenario, pair, now.mono);
            let standby = self.index.get(&pair.standby).map(|index| &self.detectors[*index])?;
            let lag = self.measured_lag(scenario, pair, writes).ok();
            let end = self.primary_of(scenario, pair).and_then(|primary| primary.log_history.newest());
            Some(ReplicationEvidence {
                standby: pair.standby.clone(),
                lag: lag.map(|(at, lag)| (now.wall_of(at), lag)),
                primary_up: writes.trusted_until.map(|at| now.wall_of(at)),
                down_since: writes.ended_at.map(|at| now.wall_of(at)),
                // While a primary still accepts writes, it is unknown whether its last commit will be synchronous.
                synchronous: writes.ended_at.is_some() && self.is_synchronous(scenario, pair, writes, now.mono),
                written: end.map(|(at, offset)| (now.wall_of(at), offset)),
                received: standby.received.as_ref().map(|received| (now.wall_of(received.at), received.offset)),
                source: standby.source.clone(),
            })
        };
        scenario.replication.iter().filter_map(pair_evidence).collect()
    }

    /// Retains each standby's lag from the time that its primary failed.
    pub(crate) fn retain_lag(&mut self, now: Now, scenario: &ScenarioSettings) {
        for pair in &scenario.replication {
            let LastWrites { trusted_until: Some(trusted_until), ended_at: Some(_) } =
                self.last_writes(scenario, pair, now.mono)
            else {
                continue;
            };
            if let Some(index) = self.index.get(&pair.standby) {
                self.detectors[*index].pin_lag(trusted_until);
            }
        }
    }

    /// True if a primary has failed or recovered since the evidence was recorded.
    fn replication_changed(&self, now: Now, scenario: &ScenarioSettings, incident: &Incident) -> bool {
        scenario.replication.iter().any(|pair| {
            let evidence = incident.replication.iter().find(|evidence| evidence.standby == pair.standby);
            let was_down = evidence.is_some_and(|evidence| evidence.down_since.is_some());
            if self.last_writes(scenario, pair, now.mono).ended_at.is_some() {
                return !was_down;
            }
            // A primary in an unknown state has not recovered.
            let primary = pair.primary.as_ref().and_then(|primary| self.index.get(primary));
            was_down && primary.is_some_and(|index| self.verdict(*index, now.mono) == Verdict::Up)
        })
    }

    fn restore_pair(&mut self, now: Now, scenario: &ScenarioSettings, evidence: &ReplicationEvidence) {
        let Some(pair) = scenario.replication.iter().find(|pair| pair.standby == evidence.standby) else { return };
        let primaries: Vec<ProbeName> = match &pair.primary {
            Some(primary) => vec![primary.clone()],
            None => {
                let subjects = scenario.when.subjects();
                subjects
                    .iter()
                    .filter(|subject| subject.is == ExpectedState::Down)
                    .map(|subject| subject.probe.clone())
                    .collect()
            }
        };
        for index in primaries.iter().filter_map(|primary| self.index.get(primary)) {
            // Prefer this process's own observations to times from another machine's clock. A fast clock would extend
            // the trust in a standby past the primary's failure.
            if let Some(at) = evidence.primary_up.filter(|_| self.detectors[*index].last_up.is_none()) {
                self.detectors[*index].restore_last_up(now.mono_of(at).min(now.mono));
            }
            if evidence.synchronous && evidence.down_since.is_some() {
                self.detectors[*index].restore_waits_for(now.mono, &evidence.standby);
            }
        }
        if let (Some((at, lag)), Some(index)) = (evidence.lag, self.index.get(&pair.standby)) {
            self.detectors[*index].restore_lag(now.mono_of(at).min(now.mono), lag);
        }
    }
}

impl Decider {
    /// Retains the replication state from a primary's failure, and records it in the journal if an incident is open.
    pub(crate) fn record_replication(&mut self, now: Now, scenario: &ScenarioSettings) {
        if scenario.replication.is_empty() {
            return;
        }
        self.monitor.retain_lag(now, scenario);
        let Some(incident) = self.journal.ledger.open_incident(&scenario.name) else { return };
        // This also matters during the run: a restart must not forget that the primary had recovered.
        let run = incident.run.as_ref().map(|run| &self.journal.ledger.runs[run]);
        let has_run = run.is_some_and(|run| run.counts() && (run.is_recovered() || run.ended.is_some()));
        if has_run
            || incident.replication_changes >= MAX_EVIDENCE_UPDATES
            || !self.monitor.replication_changed(now, scenario, incident)
        {
            return;
        }
        let is_last = incident.replication_changes + 1 == MAX_EVIDENCE_UPDATES;
        let id = incident.id.clone();
        let replication = if is_last { Vec::new() } else { self.monitor.replication_evidence(scenario, now) };
        self.journal.commit(now, Entry::ReplicationSeen { incident: id, replication });
    }

    /// Restores the replication evidence of the open incidents.
    ///
    /// The lag is counted from its measurement until this process first observes the primary, as if the primary had
    /// accepted writes throughout. Under synchronous commit, the standby has every acknowledged write.
    pub(crate) fn restore_replication(&mut self, now: Now) {
        let settings = std::sync::Arc::clone(&self.monitor.settings);
        for scenario in &settings.scenarios {
            let incident = self.journal.ledger.open_incident(&scenario.name);
            // A future time means that the clock was set back, so the evidence may be of any age.
            let is_recent =
                |recorded_at: WallTime| recorded_at <= now.wall && now.wall.since(recorded_at) <= MAX_EVIDENCE_AGE;
            let recorded_at = |incident: &Incident| incident.replication_seen.unwrap_or(incident.opened);
            let Some(incident) = incident.filter(|incident| is_recent(recorded_at(incident))) else { continue };
            for evidence in incident.replication.clone() {
                self.monitor.restore_pair(now, scenario, &evidence);
            }
        }
    }
}

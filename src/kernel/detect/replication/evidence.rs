//! Exports the replication state of a scenario's servers for the journal, and restores it after a restart.

use crate::detect::monitor::Monitor;
use crate::detect::replication::predicted_loss::LastWrites;
use crate::detect::replication::unseen;
use crate::model::response::service_roles::PromotedLog;
use crate::model::{ExpectedState, Now, ProbeName, ReplicationEvidence, ScenarioSettings, WallTime};

impl Monitor {
    /// Returns the current evidence for each pair.
    pub(crate) fn replication_evidence(&self, scenario: &ScenarioSettings, now: Now) -> Vec<ReplicationEvidence> {
        scenario.replication.iter().filter_map(|pair| self.pair_evidence(scenario, pair, now)).collect()
    }

    pub(crate) fn pair_evidence(
        &self,
        scenario: &ScenarioSettings,
        pair: &crate::model::ReplicationPair,
        now: Now,
    ) -> Option<ReplicationEvidence> {
        let writes = self.last_writes(scenario, pair, now.mono);
        let standby = self.index.get(&pair.standby).map(|index| &self.detectors[*index])?;
        let lag = self.measured_lag(scenario, pair, writes).ok();
        let primary = self.primary_of(scenario, pair);
        let end = primary.and_then(|primary| primary.log_history.newest());
        // The record has room for one downtime. What an earlier process saw of the same outage is joined to this one's,
        // or a second restart would count it as lost writes.
        let earlier = primary.and_then(|primary| primary.earlier_downtime.as_deref());
        let earlier = earlier.filter(|down| writes.trusted_until <= Some(down.start));
        let down_since =
            writes.ended_at.map(|at| earlier.map_or(at, |down| at.minus(down.end.min(at).since(down.start))));
        // The next process cannot see what the standbys have shown since, and takes the downtime for a time without writes.
        let written_until = lag.map(|(at, lag)| {
            let complete_until = at.minus(lag.time);
            (complete_until + unseen::loss(self, pair, complete_until, now.mono)).min(now.mono)
        });
        let down_since = down_since.map(|at| written_until.map_or(at, |until| at.max(until)));
        Some(ReplicationEvidence {
            standby: pair.standby.clone(),
            lag: lag.map(|(at, lag)| (now.wall_of(at), lag)),
            primary_up: writes.trusted_until.map(|at| now.wall_of(at)),
            down_since: down_since.map(|at| now.wall_of(at)),
            // While a primary still accepts writes, it is unknown whether its last commit will be synchronous.
            synchronous: writes.ended_at.is_some() && self.is_synchronous(scenario, pair, writes, now.mono),
            written: end.map(|(at, offset)| (now.wall_of(at), offset)),
            received: standby.received.as_ref().map(|received| (now.wall_of(received.at), received.offset)),
            source: standby.source.clone(),
        })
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

    /// Notes that a primary was down when an earlier process last saw it. If it answers now, it has returned meanwhile, and
    /// an approval from before does not cover its writes.
    pub(crate) fn restore_failure(&mut self, now: Now, scenario: &ScenarioSettings, evidence: &ReplicationEvidence) {
        let pair = scenario.replication.iter().find(|pair| pair.standby == evidence.standby);
        let primary = pair.and_then(|pair| self.index.get(pair.primary.as_ref()?));
        if let (Some(since), Some(index)) = (evidence.down_since, primary) {
            self.detectors[*index].last_bad.get_or_insert(now.mono_of(since).min(now.mono));
        }
    }

    /// Takes over what an earlier process saw of a promoted server's log, unless this one has watched it too.
    pub(crate) fn restore_log(&mut self, now: Now, log: &PromotedLog) {
        let Some(index) = self.index.get(&log.server) else { return };
        if self.detectors[*index].log_history.is_empty() {
            self.detectors[*index].log_history.restore(now, log);
        }
    }

    pub(crate) fn restore_pair(
        &mut self,
        now: Now,
        scenario: &ScenarioSettings,
        evidence: &ReplicationEvidence,
        recorded_at: WallTime,
    ) {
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
            if let Some(at) = evidence.primary_up
                && self.detectors[*index].last_up.is_none()
            {
                self.detectors[*index].restore_last_up(now.mono_of(at).min(now.mono));
                if let Some(since) = evidence.down_since
                    && scenario.regions.is_some()
                {
                    self.detectors[*index].earlier_downtime =
                        Some(Box::new(now.mono_of(since)..now.mono_of(recorded_at)));
                }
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

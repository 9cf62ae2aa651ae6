//! Indexes that answer the queries of decisions and views without scanning years of history.
//!
//! They are derived from the ledger's incidents and runs, and are updated by the same records.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use crate::journal::state::id_counters::IdCounters;
use crate::journal::state::incident::Incident;
use crate::journal::state::outcome::Outcomes;
use crate::journal::state::run::RunLedger;
use crate::model::{Grade, IncidentId, PlanName, Purpose, RunId, RunResult, ScenarioName, ServiceName, WallTime};

/// Number of recent runs whose start time is indexed. It exceeds the count of any limit.
pub(crate) const MAX_RECENT_RUNS: usize = 10_000;

/// A scenario and a grade. The grade is `None` for ungraded incidents.
type GradeKey = (ScenarioName, Option<Grade>);

/// The most recently finished runs of a service, with their end times.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LastFinished {
    /// The newest run of any kind.
    pub(crate) any: (WallTime, RunId),
    /// The newest failover.
    #[serde(rename = "counted")]
    pub(crate) failover: Option<(WallTime, RunId)>,
}

/// The indexes over the ledger's incidents and runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Index {
    /// The next id number of each day.
    pub(crate) numbers: IdCounters,
    /// The run outcomes of each plan.
    pub(crate) outcomes: Outcomes,
    /// The newest runs with their start times, in start order.
    #[serde(rename = "begun")]
    recent_runs: VecDeque<(RunId, WallTime)>,
    /// The most recently finished runs of each service.
    #[serde(rename = "ended")]
    last_finished: BTreeMap<ServiceName, LastFinished>,
    /// The newest successful run of each scenario that counts as a move.
    #[serde(rename = "done")]
    last_moves: BTreeMap<ScenarioName, RunId>,
    /// The incidents in which alert-only mode would have acted.
    would_act: BTreeSet<IncidentId>,
    /// The number of those incidents per scenario and grade.
    #[serde(with = "crate::model::serde_helpers::pairs")]
    grades: BTreeMap<GradeKey, u64>,
    /// The runs with open operator tasks.
    with_tasks: BTreeSet<RunId>,
    /// The incidents with open operator duties.
    with_duties: BTreeSet<IncidentId>,
    /// The finished outages of each service.
    outages: BTreeMap<ServiceName, Outages>,
    /// The daemon version that wrote the records, keyed by its first sequence number.
    versions: BTreeMap<u64, String>,
    /// The time of the newest backup that a passed drill of each plan has restored.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) verified_backups: BTreeMap<PlanName, WallTime>,
    /// The name of its file, if it is a dump.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) verified_files: BTreeMap<PlanName, String>,
}

/// Outage counts, keyed by end time and start time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Outages(#[serde(with = "crate::model::serde_helpers::pairs")] BTreeMap<(WallTime, WallTime), u32>);

/// Returns the key under which an incident is counted in the scorecard.
pub(crate) fn grade_key(incident: &Incident) -> Option<GradeKey> {
    incident.would_act.as_ref()?;
    Some((incident.scenario.clone(), incident.grade.as_ref().map(|graded| graded.grade)))
}

impl Index {
    /// Records that a daemon started at record `seq`.
    pub(crate) fn record_daemon_start(&mut self, seq: u64, version: &str) {
        if self.versions.values().next_back().is_none_or(|latest| latest != version) {
            self.versions.insert(seq, version.to_owned());
        }
    }

    /// Updates the indexes after a record changed `incident`. `before` is its previous scorecard key.
    pub(crate) fn update_incident(
        &mut self,
        incident: &mut Incident,
        run: Option<&RunLedger>,
        before: Option<GradeKey>,
    ) {
        let current = grade_key(incident);
        if current != before {
            if let Some(before) = before
                && let Some(count) = self.grades.remove(&before).filter(|count| *count > 1)
            {
                self.grades.insert(before, count - 1);
            }
            *current.map_or(&mut 0, |current| self.grades.entry(current).or_default()) += 1;
            self.would_act.insert(incident.id.clone());
        }
        if incident.told.duties.iter().any(|duty| duty.done.is_none()) {
            self.with_duties.insert(incident.id.clone());
        } else {
            self.with_duties.remove(&incident.id);
        }
        self.update_outage(incident, run);
    }

    /// Indexes the outage of a closed incident. The outage lasts until the earliest recovery.
    fn update_outage(&mut self, incident: &mut Incident, run: Option<&RunLedger>) {
        if incident.left_by.is_some() {
            // The service was running in another region.
            return;
        }
        let (Some(service), Some(closed)) = (incident.service(run).cloned(), incident.closed) else { return };
        let end = incident.recovered_at(run).unwrap_or(closed);
        let outage = (service, end, incident.outage_start);
        if incident.outage.as_ref() == Some(&outage) {
            return;
        }
        // A run may finish after its incident was closed and report an earlier recovery time.
        if let Some((service, end, start)) = incident.outage.take()
            && let Some(Outages(counts)) = self.outages.get_mut(&service)
            && let Some(count) = counts.get_mut(&(end, start))
        {
            *count -= 1;
            if *count == 0 {
                counts.remove(&(end, start));
            }
        }
        *self.outages.entry(outage.0.clone()).or_default().0.entry((outage.1, outage.2)).or_default() += 1;
        incident.outage = Some(outage);
    }

    pub(crate) fn record_run_start(&mut self, run: &RunLedger) {
        self.numbers.record(run.id.as_str());
        self.recent_runs.push_back((run.id.clone(), run.started));
        if self.recent_runs.len() > MAX_RECENT_RUNS {
            self.recent_runs.pop_front();
        }
        self.outcomes.record(run);
    }

    pub(crate) fn record_verified_backup(&mut self, run: &RunLedger) {
        if let Some((taken, file)) = run.verified_backup()
            && self.verified_backups.get(&run.plan.name).is_none_or(|newest| taken >= *newest)
        {
            self.verified_backups.insert(run.plan.name.clone(), taken);
            self.verified_files.remove(&run.plan.name);
            self.verified_files.extend(file.map(|file| (run.plan.name.clone(), file.clone())));
        }
    }

    /// Updates the indexes after a record changed a finished run.
    pub(crate) fn record_run_end(&mut self, run: &RunLedger, incident: Option<&mut Incident>) {
        let is_failback = matches!(run.purpose, Purpose::Failback { .. });
        if run.counts() && matches!(run.ended, Some((RunResult::Done, _))) && (is_failback || run.moves()) {
            let newest = self.last_moves.entry(run.scenario.clone()).or_insert_with(|| run.id.clone());
            *newest = run.id.clone().max(newest.clone());
        }
        if let Some((_, at)) = run.ended {
            let end = (at, run.id.clone());
            let entry = self.last_finished.entry(run.service.clone());
            let newest = entry.or_insert_with(|| LastFinished { any: end.clone(), failover: None });
            newest.any = end.clone().max(newest.any.clone());
            if run.is_failover() {
                newest.failover = newest.failover.take().max(Some(end));
            }
        }
        self.record_verified_backup(run);
        if run.open_tasks().next().is_some() {
            self.with_tasks.insert(run.id.clone());
        } else {
            self.with_tasks.remove(&run.id);
        }
        if let Some(incident) = incident.filter(|incident| incident.run.as_ref() == Some(&run.id)) {
            self.update_outage(incident, Some(run));
        }
    }

    /// True if decisions still need this finished run.
    pub(crate) fn needs_run(&self, run: &RunLedger) -> bool {
        self.with_tasks.contains(&run.id) || self.last_moves.get(&run.scenario) == Some(&run.id)
    }

    /// True if this closed incident has open duties.
    pub(crate) fn needs_incident(&self, incident: &Incident) -> bool {
        self.with_duties.contains(&incident.id)
    }

    /// Returns the newest runs with their start times.
    pub(crate) fn recent_runs(&self) -> impl Iterator<Item = &(RunId, WallTime)> {
        self.recent_runs.iter()
    }

    /// Returns the most recently finished runs of each service.
    pub(crate) fn last_finished(&self) -> impl Iterator<Item = (&ServiceName, &LastFinished)> {
        self.last_finished.iter()
    }

    /// Returns the newest run of a scenario that failed its service over or back.
    pub(crate) fn last_move(&self, scenario: &ScenarioName) -> Option<&RunId> {
        self.last_moves.get(scenario)
    }

    /// Records that the scenario's service is back in its home region.
    pub(crate) fn forget_move(&mut self, scenario: &ScenarioName) {
        self.last_moves.remove(scenario);
    }

    /// Returns the newest finished failover of a service.
    pub(crate) fn newest_failover(&self, service: &ServiceName) -> Option<&RunId> {
        self.last_finished.get(service)?.failover.as_ref().map(|(_, run)| run)
    }

    /// Returns the newest failover or failback of each scenario.
    pub(crate) fn last_moves(&self) -> impl Iterator<Item = &RunId> {
        self.last_moves.values()
    }

    /// Returns the incidents in which alert-only mode would have acted, oldest first.
    pub(crate) fn would_act(&self) -> &BTreeSet<IncidentId> {
        &self.would_act
    }

    pub(crate) fn grades(&self) -> &BTreeMap<GradeKey, u64> {
        &self.grades
    }

    pub(crate) fn runs_with_tasks(&self) -> impl Iterator<Item = &RunId> {
        self.with_tasks.iter()
    }

    pub(crate) fn incidents_with_duties(&self) -> impl Iterator<Item = &IncidentId> {
        self.with_duties.iter()
    }

    /// Returns the start and end of each outage of `service` that ended at or after `from`.
    pub(crate) fn outages(&self, service: &ServiceName, from: WallTime) -> impl Iterator<Item = (WallTime, WallTime)> {
        let in_range = self.outages.get(service).map(|Outages(counts)| counts.range((from, WallTime(i64::MIN))..));
        in_range.into_iter().flatten().map(|((end, start), _)| (*start, *end))
    }

    /// Returns the version of the daemon that wrote a record.
    pub(crate) fn version(&self, seq: u64) -> Option<&String> {
        self.versions.range(..seq).next_back().map(|(_, version)| version)
    }
}

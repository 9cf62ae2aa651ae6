//! The ages of durable events, on the monotonic clock.
//!
//! The journal stores wall times, and the wall clock may jump. A cool-down or a decision deadline must not jump with
//! it. The wall clock is therefore read once, at process start or when a record is written, and only the monotonic
//! clock is used afterwards.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::journal::failover_window::{FailoverGroup, FailoverWindow};
use crate::journal::state::index::MAX_RECENT_RUNS;
use crate::journal::state::ledger::Ledger;
use crate::model::access::person_name;
use crate::model::{IncidentId, JournalEntry, MonoTime, Now, RunId, ServiceName, StepName, WallTime, Work};

/// An event's age at a monotonic instant.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Mark {
    at: MonoTime,
    age: Duration,
}

impl Mark {
    /// Marks an event that happened at `wall`. A future time is treated as now, so a wait lasts its full length but no
    /// longer.
    fn new(now: Now, wall: WallTime) -> Self {
        Self { at: now.mono, age: now.wall.since(wall) }
    }

    fn age(&self, now: MonoTime) -> Duration {
        self.age + now.since(self.at)
    }

    /// Returns the event's monotonic time, which may precede the clock's start. Origins order events the same way as
    /// their ages.
    fn origin(&self) -> i128 {
        let age = i128::try_from(self.age.as_nanos()).unwrap_or(i128::MAX);
        i128::from(self.at.0).saturating_sub(age)
    }
}

/// Returns the time elapsed since `origin`.
fn since(origin: i128, now: MonoTime) -> Duration {
    let nanos = i128::from(now.0).saturating_sub(origin);
    Duration::from_nanos(u64::try_from(nanos.max(0)).unwrap_or(u64::MAX))
}

/// The marks of all events whose age affects a decision.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct MonotonicTimes {
    /// The starts of the newest runs.
    starts: HashMap<RunId, Mark>,
    /// The ends of each service's most recently finished runs.
    ends: HashMap<RunId, Mark>,
    outages: HashMap<IncidentId, Mark>,
    /// Each approver's newest response.
    #[serde(rename = "answers")]
    responses: HashMap<IncidentId, HashMap<String, Mark>>,
    /// The time at which each `wait` step of an active run became ready.
    #[serde(default, skip_serializing_if = "HashMap::is_empty")]
    waits: HashMap<RunId, BTreeMap<StepName, MonoTime>>,
    /// The runs in start order.
    #[serde(skip)]
    start_order: BTreeSet<(i128, RunId)>,
    #[serde(skip)]
    last_finished: HashMap<ServiceName, LastFinished>,
    /// The cached failover groups of the most recently queried window.
    #[serde(skip)]
    failovers: RefCell<Option<FailoverWindow>>,
}

/// The most recently finished runs of a service.
#[derive(Clone, Debug)]
struct LastFinished {
    any: (i128, RunId),
    /// The newest failover.
    failover: Option<(i128, RunId)>,
}

impl MonotonicTimes {
    /// Builds the marks from the ledger that earlier processes left.
    pub(crate) fn from_ledger(ledger: &Ledger, now: Now) -> Self {
        let mut marks = Self::default();
        for (id, started) in ledger.index.recent_runs() {
            marks.record_start(id, Mark::new(now, *started));
        }
        for (service, ended) in ledger.index.last_finished() {
            let counted = ended.failover.iter().map(|(at, run)| (at, run, true));
            for (at, run, is_failover) in [(&ended.any.0, &ended.any.1, false)].into_iter().chain(counted) {
                marks.record_end(service, run, is_failover, Mark::new(now, *at));
            }
        }
        for incident in ledger.open_incidents() {
            marks.outages.insert(incident.id.clone(), Mark::new(now, incident.outage_start));
            for approval in &incident.approvals {
                let by_approver = marks.responses.entry(incident.id.clone()).or_default();
                by_approver.insert(person_name(&approval.by).to_owned(), Mark::new(now, approval.at));
            }
        }
        marks
    }

    /// Rebuilds the sorted indexes, because a recording holds only the marks.
    pub(crate) fn rebuild_indexes(&mut self, ledger: &Ledger) {
        self.start_order = self.starts.iter().map(|(run, mark)| (mark.origin(), run.clone())).collect();
        self.last_finished.clear();
        for (id, mark) in std::mem::take(&mut self.ends) {
            if let Some(run) = ledger.runs.get(&id) {
                self.record_end(&run.service, &id, run.is_failover(), mark);
            }
        }
    }

    fn record_start(&mut self, run: &RunId, mark: Mark) {
        self.starts.insert(run.clone(), mark);
        self.start_order.insert((mark.origin(), run.clone()));
        if self.start_order.len() > MAX_RECENT_RUNS
            && let Some((_, oldest)) = self.start_order.pop_first()
        {
            self.starts.remove(&oldest);
        }
    }

    /// Records the end of a run. Only the newest of each service are retained.
    fn record_end(&mut self, service: &ServiceName, run: &RunId, is_failover: bool, mark: Mark) {
        let end = (mark.origin(), run.clone());
        let entry = self.last_finished.entry(service.clone());
        let newest = entry.or_insert_with(|| LastFinished { any: end.clone(), failover: None });
        let former = newest.clone();
        newest.any = end.clone().max(newest.any.clone());
        if is_failover {
            newest.failover = newest.failover.take().max(Some(end));
        }
        self.ends.insert(run.clone(), mark);
        let is_retained = |run: &RunId| {
            newest.any.1 == *run || newest.failover.as_ref().is_some_and(|(_, failover_id)| failover_id == run)
        };
        for (_, run) in [former.any].into_iter().chain(former.failover).chain([(0, run.clone())]) {
            if !is_retained(&run) {
                self.ends.remove(&run);
            }
        }
    }

    /// Updates the marks for a record that this process has just applied to the ledger.
    pub(crate) fn record(&mut self, now: Now, entry: &JournalEntry, ledger: &Ledger) {
        match entry {
            JournalEntry::RunStarted { run, .. } => {
                let mark = Mark::new(now, now.wall);
                self.record_start(run, mark);
                self.record_waits(now.mono, run, ledger);
                if let (Some(failovers), Some(run)) = (self.failovers.get_mut(), ledger.runs.get(run)) {
                    failovers.record_start(run, mark.origin());
                }
            }
            // The run may no longer count as a failover.
            JournalEntry::RunAborting { .. } => *self.failovers.get_mut() = None,
            JournalEntry::StepEnded { run, .. } => self.record_waits(now.mono, run, ledger),
            JournalEntry::RunEnded { run, .. } => {
                self.waits.remove(run);
                if let Some(ended) = ledger.runs.get(run) {
                    self.record_end(&ended.service, run, ended.is_failover(), Mark::new(now, now.wall));
                }
            }
            JournalEntry::IncidentOpened { incident, outage_start, .. } => {
                self.outages.insert(incident.clone(), Mark::new(now, *outage_start));
            }
            JournalEntry::ApprovalAnswered { incident, by, .. } => {
                let by_approver = self.responses.entry(incident.clone()).or_default();
                by_approver.insert(person_name(by).to_owned(), Mark::new(now, now.wall));
            }
            JournalEntry::IncidentClosed { incident, .. } => {
                self.outages.remove(incident);
                self.responses.remove(incident);
            }
            _ => {}
        }
    }

    fn record_waits(&mut self, now: MonoTime, id: &RunId, ledger: &Ledger) {
        let Some(run) = ledger.runs.get(id).filter(|run| run.ended.is_none()) else { return };
        for (index, step) in run.plan.steps.iter().enumerate() {
            if matches!(step.work, Work::Wait { .. }) && run.is_ready(index) {
                self.waits.entry(id.clone()).or_default().entry(step.name.clone()).or_insert(now);
            }
        }
    }

    /// Returns the time at which this process first saw that a `wait` step was ready.
    pub(crate) fn waits_since(&self, run: &RunId, step: &StepName) -> Option<MonoTime> {
        self.waits.get(run)?.get(step).copied()
    }

    /// Calls `inspect` with the failover groups of the runs that started within `window`, and a function that gives the
    /// age of a group's newest run.
    pub(crate) fn with_failovers<T>(
        &self,
        window: Duration,
        now: MonoTime,
        ledger: &Ledger,
        inspect: impl FnOnce(&[FailoverGroup], &dyn Fn(&FailoverGroup) -> Duration) -> T,
    ) -> T {
        let from = i128::from(now.0).saturating_sub(i128::try_from(window.as_nanos()).unwrap_or(i128::MAX));
        let in_window = || self.start_order.range((from.saturating_add(1), RunId::new(""))..);
        let first = in_window().next().map(|(_, run)| run);
        let mut cached = self.failovers.borrow_mut();
        let failovers = match cached.take().filter(|failovers| failovers.is_valid_for(window, first)) {
            Some(failovers) => failovers,
            None => {
                let by_name: BTreeMap<&RunId, i128> = in_window().map(|(origin, run)| (run, *origin)).collect();
                FailoverWindow::from_runs(window, first, by_name.into_iter(), ledger)
            }
        };
        inspect(&cached.insert(failovers).groups, &|group| since(group.newest, now))
    }

    /// Returns the time since a run started.
    pub(crate) fn since_start(&self, run: &RunId, now: MonoTime) -> Option<Duration> {
        self.starts.get(run).map(|mark| mark.age(now))
    }

    /// Returns the time since the service's newest run finished.
    pub(crate) fn since_run(&self, service: &ServiceName, now: MonoTime) -> Option<Duration> {
        self.last_finished.get(service).map(|ended| since(ended.any.0, now))
    }

    /// Returns the time since the service's newest failover finished, for the cool-down.
    pub(crate) fn since_failover(&self, service: &ServiceName, now: MonoTime) -> Option<Duration> {
        self.last_finished.get(service)?.failover.as_ref().map(|(counted, _)| since(*counted, now))
    }

    /// Returns the duration so far of an open incident's outage.
    pub(crate) fn since_outage(&self, incident: &IncidentId, now: MonoTime) -> Option<Duration> {
        self.outages.get(incident).map(|mark| mark.age(now))
    }

    /// Returns the age of an approver's newest response to an open incident.
    pub(crate) fn since_response(&self, incident: &IncidentId, by: &str, now: MonoTime) -> Option<Duration> {
        self.responses.get(incident)?.get(person_name(by)).map(|mark| mark.age(now))
    }
}

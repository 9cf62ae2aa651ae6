//! The maintenance windows that operators started or ended, and the windows that are open at a given time.

use serde::{Deserialize, Serialize};

use crate::model::access::is_same_person;
use crate::model::{MAX_MAINTENANCE, MaintenanceScope, MaintenanceWindow, PlannedMaintenance, WallTime};

/// The durable part of maintenance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MaintenanceLog {
    /// The windows that operators started, one per scope and person.
    started: Vec<MaintenanceWindow>,
    /// The last time that an operator ended the windows within each scope. This ends planned windows early.
    ended: Vec<(MaintenanceScope, WallTime)>,
    /// The number of changes so far.
    revision: u64,
}

impl MaintenanceLog {
    pub(crate) fn is_empty(&self) -> bool {
        self.revision == 0
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// Starts a window. It replaces one of the same scope.
    pub(crate) fn start(&mut self, at: WallTime, window: MaintenanceWindow) {
        self.begin_change(at);
        self.started.retain(|other| other.scope != window.scope);
        self.started.push(window);
    }

    /// Ends the windows within a scope.
    pub(crate) fn end(&mut self, at: WallTime, scope: MaintenanceScope) {
        self.begin_change(at);
        self.started.retain(|window| !window.scope.is_within(&scope));
        self.ended.retain(|(other, _)| *other != scope);
        self.ended.push((scope, at));
    }

    /// Starts a window. It replaces only that of the same scope and person.
    pub(crate) fn start_own(&mut self, at: WallTime, window: MaintenanceWindow) {
        self.begin_change(at);
        self.started.retain(|other| other.scope != window.scope || !is_same_person(&other.by, &window.by));
        self.started.push(window);
    }

    /// Ends one person's windows within a scope.
    pub(crate) fn end_own(&mut self, at: WallTime, scope: &MaintenanceScope, by: &str) {
        self.begin_change(at);
        self.started.retain(|window| !window.scope.is_within(scope) || !is_same_person(&window.by, by));
    }

    /// Counts a change, and forgets what has expired.
    fn begin_change(&mut self, at: WallTime) {
        self.revision += 1;
        self.started.retain(|window| at < window.end);
        self.ended.retain(|(_, ended)| at.since(*ended) < MAX_MAINTENANCE.get());
    }

    /// Returns the windows that are open at `now`.
    pub(crate) fn open_windows(&self, planned: &[PlannedMaintenance], now: WallTime) -> Vec<MaintenanceWindow> {
        let started = self.started.iter().filter(|window| now < window.end).cloned();
        started.chain(planned.iter().filter_map(|planned| self.open_occurrence(planned, now))).collect()
    }

    fn open_occurrence(&self, planned: &PlannedMaintenance, now: WallTime) -> Option<MaintenanceWindow> {
        let ended = self.ended.iter().filter(|(scope, _)| planned.scope.is_within(scope)).map(|(_, at)| *at);
        let after = ended.fold(now.minus(planned.duration.get()), WallTime::max);
        let start = planned.start.next_after(after).filter(|start| *start <= now)?;
        Some(MaintenanceWindow {
            scope: planned.scope.clone(),
            start,
            end: start + planned.duration.get(),
            by: format!("[maintenance.{}]", planned.name),
            reason: planned.reason.clone(),
        })
    }
}

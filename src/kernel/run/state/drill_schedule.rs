//! The due times of scheduled drills and plans.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::{MonoTime, PlanName, WallTime};

/// The in-memory schedule of drills.
#[derive(Debug, Default, Clone, serde::Serialize, serde::Deserialize)]
pub(crate) struct DrillScheduler {
    /// The time of the previous process's last record. Drills due after it were missed.
    #[serde(rename = "last_life")]
    pub(crate) last_record_at: Option<WallTime>,
    /// The next due time of each configured drill. Empty if it must be recomputed.
    pub(crate) next: Vec<NextDrill>,
    /// The time of the next drill or announcement.
    pub(crate) wake: Option<MonoTime>,
    /// The same on the wall clock, so that the drills need no visit before. `None` if it must be recomputed.
    #[serde(skip)]
    pub(crate) quiet_until: Option<WallTime>,
    /// The next due time of each scheduled plan. A missing one must be recomputed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) plans: BTreeMap<PlanName, Option<WallTime>>,
    /// The time at which a plan is next due, or tried again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) plan_wake: Option<MonoTime>,
    /// The scheduled plans that are reported as overdue, until they start.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) overdue_plans: BTreeSet<PlanName>,
}

#[derive(Clone, Copy, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct NextDrill {
    pub(crate) at: Option<WallTime>,
    #[serde(rename = "is_told")]
    pub(crate) is_announced: bool,
}

impl DrillScheduler {
    pub(crate) fn new(last_record_at: Option<WallTime>) -> Self {
        Self { last_record_at, ..Self::default() }
    }

    /// Discards the due times after the settings have changed.
    pub(crate) fn invalidate(&mut self) {
        self.next.clear();
        self.quiet_until = None;
        self.plans.clear();
    }
}

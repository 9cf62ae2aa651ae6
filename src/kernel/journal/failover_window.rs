//! Groups recent failovers by outage: a region that takes down a thousand services counts as one failover.
//!
//! The groups are cached, because every scenario of a region reads them at every decision. They are recomputed only
//! when a run leaves the window or stops counting.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::journal::state::incident::GROUPING_WINDOW;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::{RunId, ServiceName, WallTime};

/// The failovers of services that failed together.
#[derive(Clone, Debug)]
pub(crate) struct FailoverGroup {
    outage_start: WallTime,
    services: BTreeSet<ServiceName>,
    /// The monotonic start time of the group's newest run.
    pub(crate) newest: i128,
}

impl FailoverGroup {
    /// True if an outage of `service` that started at `outage_start` belongs to this group.
    pub(crate) fn accepts(&self, service: &ServiceName, outage_start: WallTime) -> bool {
        let distance = outage_start.since(self.outage_start).max(self.outage_start.since(outage_start));
        distance <= GROUPING_WINDOW && !self.services.contains(service)
    }
}

/// The failover groups of the runs that started within a time window.
#[derive(Clone, Debug)]
pub(crate) struct FailoverWindow {
    window: Duration,
    /// The oldest run in the window.
    first: Option<RunId>,
    pub(crate) groups: Vec<FailoverGroup>,
}

impl FailoverWindow {
    /// Groups `runs`, which are in start order.
    pub(crate) fn from_runs<'r>(
        window: Duration,
        first: Option<&RunId>,
        runs: impl Iterator<Item = (&'r RunId, i128)>,
        ledger: &Ledger,
    ) -> Self {
        let mut failovers = Self { window, first: first.cloned(), groups: Vec::new() };
        runs.for_each(|(run, origin)| failovers.add_run(&ledger.runs[run], origin));
        failovers
    }

    /// True if these groups are still valid for the given window and its oldest run.
    pub(crate) fn is_valid_for(&self, window: Duration, first: Option<&RunId>) -> bool {
        self.window == window && self.first.as_ref() == first
    }

    /// Adds a run that has just started.
    pub(crate) fn record_start(&mut self, run: &RunLedger, origin: i128) {
        if self.window > Duration::ZERO {
            self.first.get_or_insert_with(|| run.id.clone());
            self.add_run(run, origin);
        }
    }

    fn add_run(&mut self, run: &RunLedger, origin: i128) {
        if !run.is_failover() || run.finishes_move {
            return;
        }
        match self.groups.iter_mut().rev().find(|group| group.accepts(&run.service, run.outage_start)) {
            Some(group) => {
                group.services.insert(run.service.clone());
                group.newest = group.newest.max(origin);
            }
            None => self.groups.push(FailoverGroup {
                outage_start: run.outage_start,
                services: BTreeSet::from([run.service.clone()]),
                newest: origin,
            }),
        }
    }
}

//! Executes plans as runs and drills.

pub(crate) mod activity;
pub(crate) mod budgets;
pub mod drills;
pub(crate) mod driver;
pub(crate) mod guards;
pub(crate) mod outcome;
mod overdue;
pub(crate) mod pace;
pub mod parameters;
pub(crate) mod retry;
pub(crate) mod shared;
pub(crate) mod start_step;
pub(crate) mod undo;
pub mod values;

use crate::model::{MonoTime, RunId, WallTime};

#[doc(hidden)]
pub use crate::compat::run::*;

/// The active runs, and the state that future runs depend on.
#[derive(Debug)]
pub(crate) struct Runs {
    /// The drivers of the active runs, in start order.
    pub(crate) drivers: Vec<driver::Driver>,
    /// The resources that the active runs change.
    pub(crate) touched: shared::ResourceIndex,
    /// The steps whose result another run has reused. They are no longer compensated.
    pub(crate) relied_on: std::collections::BTreeSet<(RunId, usize)>,
    /// The id of the newest call.
    pub(crate) next_call: u64,
    /// The recovery budget of each scenario.
    pub(crate) budgets: budgets::Budgets,
    /// The drill schedule.
    pub(crate) drill_clock: drills::schedule::DrillScheduler,
    /// Metadata about action kinds.
    pub(crate) facts: parameters::ActionFacts,
    /// The changes that require several approvers.
    pub(crate) guarded: guards::approvers::ApprovalRequirements,
}

impl Runs {
    /// `last_record_at` is the time of the previous process's newest record.
    pub(crate) fn new(last_record_at: Option<WallTime>) -> Self {
        Self {
            drivers: Vec::new(),
            touched: shared::ResourceIndex::default(),
            relied_on: std::collections::BTreeSet::new(),
            next_call: 0,
            // Measurements from earlier processes count from the start.
            budgets: budgets::Budgets::unknown(),
            drill_clock: drills::schedule::DrillScheduler::new(last_record_at),
            facts: parameters::ActionFacts::default(),
            guarded: guards::approvers::ApprovalRequirements::default(),
        }
    }

    /// Returns the times at which a timer expires.
    pub(crate) fn wakeups(&self) -> impl Iterator<Item = MonoTime> {
        self.drivers.iter().filter_map(driver::Driver::earliest_wake).chain(self.drill_clock.wake)
    }

    /// Returns the driver of a run, if the run is active.
    pub(crate) fn driver(&self, run: &RunId) -> Option<&driver::Driver> {
        self.drivers.iter().find(|driver| driver.run == *run)
    }

    pub(crate) fn driver_mut(&mut self, run: &RunId) -> Option<&mut driver::Driver> {
        self.drivers.iter_mut().find(|driver| driver.run == *run)
    }
}

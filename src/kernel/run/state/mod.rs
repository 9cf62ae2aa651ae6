//! The in-memory state of runs. The durable state is in the ledger.

pub(crate) mod activity;
pub(crate) mod budgets;
pub(crate) mod drill_schedule;
pub(crate) mod driver;
pub(crate) mod driver_index;
pub(crate) mod precheck;
pub(crate) mod shared;
pub(crate) mod waiting;

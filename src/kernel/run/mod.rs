//! Executes plans as runs and drills.

pub(crate) mod abandon;
pub(crate) mod backup;
pub(crate) mod budgets;
pub(crate) mod context;
pub(crate) mod drain;
pub mod drills;
pub(crate) mod drive;
pub(crate) mod finish;
pub(crate) mod guards;
pub(crate) mod holdup;
pub(crate) mod move_check;
pub(crate) mod one_way;
mod overdue;
pub(crate) mod pace;
pub mod parameters;
pub(crate) mod placement;
pub(crate) mod resize;
pub(crate) mod runs;
pub(crate) mod schedule;
pub(crate) mod start;
pub(crate) mod state;
pub(crate) mod steps;
mod title;
pub(crate) mod undo;

#[doc(hidden)]
pub use crate::compat::run::*;

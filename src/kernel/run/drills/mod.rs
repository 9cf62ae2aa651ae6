//! Drills: starting, scheduling and cleaning up, and the check that they change only substitutes.

pub(crate) mod lifecycle;
pub(crate) mod schedule;
pub(crate) mod start;
pub mod substitutes;

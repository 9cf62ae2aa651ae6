//! Turns facts into what people read, in pages, in the terminal and in the console.
//!
//! A notice takes only a `Headline`, and only the facts of this module make one. So each subject begins with what it is
//! about, and `tests/snapshots/` shows them all together. Add an example to `tests/` with each new fact.

pub(crate) mod advice;
pub(crate) mod approval;
mod bound;
pub(crate) mod cluster;
pub(crate) mod commands;
pub(crate) mod conflicts;
mod daemon;
pub(crate) mod detection;
pub(crate) mod drills;
pub(crate) mod endings;
pub(crate) mod guards;
pub(crate) mod hazards;
mod headline;
pub(crate) mod loss;
pub mod names;
mod outage;
pub(crate) mod placement;
mod region;
mod run;
mod service;
pub(crate) mod situation;
pub(crate) mod steps;
pub(crate) mod stops;
#[cfg(test)]
mod tests;
pub(crate) mod timeline;
pub(crate) mod views;
mod worded;

pub(crate) use daemon::DaemonFact;
pub(crate) use headline::{About, Headline};
pub(crate) use outage::{Caution, OutageFact, Request, RequestOccasion};
pub(crate) use region::{Addition, RegionFact};
pub use region::{count_services, list_names};
pub(crate) use run::{Due, Lateness, Prompt, RunFact, RunTime, SlowStep, StepTitle};
pub(crate) use service::{DrillFact, OldSide, ServiceFact};

pub use crate::model::response::hold_wording as holds;

//! Turns facts into what people read, in pages, in the terminal and in the console.
//!
//! A notice takes only a `Headline`, and only the facts of this module make one. So each subject begins with what it is
//! about, and `snapshots/` shows them all together. Add an example to `tests.rs` with each new fact.

mod daemon;
mod headline;
pub mod holds;
pub mod names;
mod outage;
mod region;
mod run;
mod service;
#[cfg(test)]
mod tests;

pub(crate) use daemon::DaemonFact;
pub(crate) use headline::{About, Headline};
pub(crate) use outage::{Caution, OutageFact, Request, RequestOccasion};
pub(crate) use region::{Addition, RegionFact};
pub use region::{count_services, list_names};
pub(crate) use run::{Due, Lateness, Prompt, RunFact, RunTime, SlowStep};
pub(crate) use service::{DrillFact, ServiceFact};

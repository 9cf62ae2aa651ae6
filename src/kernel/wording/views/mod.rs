//! The details that the engine puts into views, summaries and records. Add an example to `tests.rs` with each new fact.

mod guards;
mod protection;
mod records;
mod replay;
mod steps;
mod summaries;
#[cfg(test)]
mod tests;

pub(crate) use guards::{GuardDetail, NothingToCheck, PassedCheck};
pub(crate) use protection::{CommitHang, ProtectionGap};
pub(crate) use records::RecordText;
pub(crate) use replay::ReplayText;
pub(crate) use steps::{StepDetail, StepTarget};
pub(crate) use summaries::SummaryLine;

//! The details that the engine puts into views, summaries and records.

mod guards;
mod protection;
mod records;
mod replay;
mod steps;
mod summaries;

pub(crate) use guards::{GuardDetail, NothingToCheck};
pub(crate) use protection::{CommitHang, ProtectionGap};
pub(crate) use records::RecordText;
pub(crate) use replay::ReplayText;
pub(crate) use steps::{StepDetail, StepTarget};
pub(crate) use summaries::SummaryLine;

//! Subcommands that analyse recorded history: the journal, incidents, drills and probe results.

pub mod audit;
pub mod backtest;
pub mod grade;
pub mod matrix;
pub mod replay;
pub mod report;
pub mod scorecard;
pub(crate) mod slo;

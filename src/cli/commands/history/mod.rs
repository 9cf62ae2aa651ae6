//! Subcommands that analyse recorded history: the journal, incidents and probe results.

pub(crate) mod audit;
pub mod backtest;
pub(crate) mod replay;
pub(crate) mod report;
pub mod scorecard;

//! Output of the subcommands that analyse recorded history.

pub mod backtest;
pub mod matrix;
pub mod scorecard;

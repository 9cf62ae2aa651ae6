//! `failoverd backtest`: shows what failure detection would have done with recorded history.
//!
//! The recorded samples of each probe give the state of its target at each instant. The daemon's own engine is driven
//! through them in virtual time, with the current configuration and with variants of it, and its decisions are compared
//! with the outages that an operator labelled.
//!
//! This module holds the history and its sources (`csv`, `source_csv`, `source_daemon`, `source_prometheus`), the
//! replay ([`run`]), the variants ([`sweep`]), the scoring ([`score`]) and the HTML report ([`page`]). It contains no
//! decision logic. It imports `model`, `core`, `config` and `clients`.

mod csv;
pub mod history;
pub mod labels;
pub mod page;
pub mod replay;
pub mod report;
pub mod score;
pub mod source_csv;
pub mod source_daemon;
pub mod source_prometheus;
pub mod sweep;
mod timeline;

pub use csv::parse_timestamp as moment;
pub use history::{History, Point, Series};
pub use labels::Outage;
pub use report::Report;

#[doc(hidden)]
pub use crate::compat::backtest::*;

/// A backtest error. The message is one line and contains no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BacktestError {
    /// The input, such as a file or flag, is invalid.
    #[error("{0}")]
    Given(String),
    /// A data source did not respond or returned an error.
    #[error("{0}")]
    Failed(String),
}

impl BacktestError {
    /// Creates an invalid-input error.
    pub fn invalid_input(message: impl Into<String>) -> Self {
        Self::Given(message.into())
    }
}

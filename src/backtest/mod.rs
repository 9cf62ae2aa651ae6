//! `failoverd backtest`: shows what failure detection would have done with recorded history.
//!
//! The recorded samples of each probe give the state of its target at each instant. The daemon's own engine is driven
//! through them in virtual time, with the current configuration and with variants of it, and its decisions are compared
//! with the outages that an operator labelled.
//!
//! The [`history`] comes from [`source_csv`], [`source_daemon`] or [`source_prometheus`], and the outages from
//! [`labels`]. [`report`] drives one [`replay`] for each variant of a [`sweep`] and rates it with [`score`]; [`page`]
//! renders the result as HTML. All decisions are made by the kernel, which `driver` runs in virtual time.

pub(crate) mod active_regions;
mod csv;
pub(crate) mod driver;
mod error;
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
mod timestamp;

pub use error::BacktestError;
pub use history::{History, Point, Series};
pub use labels::Outage;
pub use report::Report;
pub(crate) use timestamp::parse_timestamp;

#[doc(hidden)]
pub use crate::compat::backtest::*;

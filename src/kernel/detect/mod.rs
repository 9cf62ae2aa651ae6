//! Turns observations into verdicts: rise and fall, windows, votes and quorum.

pub(crate) mod condition;
pub(crate) mod detector;
pub(crate) mod extent;
pub(crate) mod flap;
pub(crate) mod ingest;
pub(crate) mod local_failover;
pub(crate) mod monitor;
mod own_failure;
pub(crate) mod replication;
pub(crate) mod settings_ref;
pub(crate) mod sparse;
mod tally;
pub mod voting;
pub(crate) mod window;

#[doc(hidden)]
pub use crate::compat::detect::*;

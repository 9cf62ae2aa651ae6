//! The implementations of the subcommands.

pub mod history;
pub mod operate;
pub mod setup;

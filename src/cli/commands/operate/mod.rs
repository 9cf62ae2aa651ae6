//! Subcommands that inspect and control a running daemon.

pub mod control;
pub mod drill;
pub(crate) mod follow_up;
pub(crate) mod members;
pub mod readiness;
pub(crate) mod region;
pub mod show;
pub mod token;
pub mod watch;

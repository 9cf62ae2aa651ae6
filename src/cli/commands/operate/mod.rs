//! Subcommands that inspect and control a running daemon.

pub mod approve;
pub mod declare;
pub mod drill;
pub(crate) mod events;
pub mod execute;
pub mod failover;
pub mod follow_up;
pub(crate) mod incidents;
pub mod mode;
pub mod readiness;
pub(crate) mod region;
#[doc(hidden)]
pub mod restore;
pub(crate) mod runs;
pub mod services;
pub(crate) mod status;
pub mod step;
pub mod watch;

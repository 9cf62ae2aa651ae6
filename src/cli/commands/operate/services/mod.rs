//! The subcommands that act on services: `services`, `switchover`, `reprotect`, `failback`, and maintenance windows.

pub(crate) mod failback;
pub(crate) mod list;
pub mod pause;
pub mod reprotect;
pub mod switchover;

//! Subcommands for writing, validating and installing a configuration, and for creating credentials.

pub(crate) mod actions;
pub mod certs;
pub mod check;
pub mod dry_run;
pub(crate) mod expand;
pub mod init;
mod init_database;
pub(crate) mod man;
pub mod notify;
mod old_copy;
pub(crate) mod permissions;
pub(crate) mod probes;
pub mod token;

//! Subcommands for writing, validating and installing a configuration.

pub(crate) mod actions;
pub(crate) mod certs;
pub mod check;
pub mod dry_run;
pub mod init;
pub(crate) mod permissions;
pub(crate) mod probes;

//! The lines that `failoverd` writes into a server's configuration (S21).
//!
//! [`lines`] lists them. [`Configuration`] decides how one is written and taken back, without I/O. It is read and saved
//! through SQL ([`alter_system`]), or through the files where the server may be stopped ([`files`]).

pub(crate) mod alter_system;
pub(crate) mod earlier_release;
mod entries;
pub(crate) mod files;
pub(crate) mod lines;
pub(crate) mod recovery;
pub(crate) mod standby_names;
pub(crate) mod upkeep;

pub(crate) use entries::{AUTO_CONF, Configuration, SettingLine, digest};

#[cfg(test)]
mod tests;

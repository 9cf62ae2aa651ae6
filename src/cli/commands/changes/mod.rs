//! Subcommands for changing a configuration safely: test it, compare it, and load it.

pub mod diff;
pub(crate) mod random;
pub(crate) mod reload;
pub mod test;
pub(crate) mod what_if;

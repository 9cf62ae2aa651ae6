//! Parses the sentences of a test. Every name in them must exist in the configuration.

pub(super) mod events;
pub(super) mod expectations;
pub(super) mod names;
mod orders;
mod parts;
mod surroundings;

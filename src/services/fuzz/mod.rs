//! Fuzzing entry points for the parsers of service responses.

pub(crate) mod actions;
pub(crate) mod probes;

//! Fuzzing entry points for the parsers of service responses.

pub mod actions;
pub mod input;
pub mod probes;

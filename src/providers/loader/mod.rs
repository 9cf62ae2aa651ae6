//! Reads and merges the sources of a configuration, and remembers where each key was written.

pub mod layers;
pub mod path;

//! The daemon under test, its targets and references, and the measurements that the benchmarks share.

pub mod endpoint;
pub mod harness;
pub mod memory;
pub mod reference;
pub mod stats;
pub mod steps;
pub mod target;

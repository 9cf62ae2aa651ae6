//! Collecting and rendering configuration errors and warnings, with source locations and suggested fixes.

pub mod diagnostic;
pub mod report;
pub mod suggest;

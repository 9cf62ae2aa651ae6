//! Validation of the sections that detect an outage: probes, windows and conditions.

pub mod conditions;
pub mod probes;
pub mod windows;

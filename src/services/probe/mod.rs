//! What all kinds of probes share: what they see besides Up, and what their parameters tell.

pub mod causes;
pub(crate) mod parameters;

pub use parameters::ProbeParameters;

#[cfg(test)]
pub(super) mod tests;

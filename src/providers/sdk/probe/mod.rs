//! Code that all probe kinds share: their failure causes and the trait for their parameters.

pub mod causes;
pub(crate) mod manager_epoch;
pub(crate) mod parameters;
pub(crate) mod traffic;

pub use parameters::ProbeParameters;

#[cfg(test)]
pub(crate) mod tests;

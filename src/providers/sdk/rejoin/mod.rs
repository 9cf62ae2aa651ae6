//! The order in which a rejoin replaces the data of a server (S20): fence and compare, save, prove the copy, record it,
//! prepare the replacement, and swap. Each database supplies the steps, and the action's `verify` checks the result.

pub(crate) mod receipt;
pub(crate) mod room;
pub(crate) mod steps;
#[cfg(test)]
mod tests;

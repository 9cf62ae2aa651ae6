//! Combines the votes of several vantages into verdicts.

pub mod ballot;
pub(crate) mod last_up;
pub(crate) mod quorum;
pub(crate) mod quorum_loss;
pub(crate) mod verdict;

//! Evaluates the results of readiness checks. This module performs no checks itself.

mod dependency_proof;
mod drift;
mod findings;
mod lag_history;
mod rounds;

pub use dependency_proof::{PlanDependency, lost_regions, prove_independence};
pub use drift::drift;
pub use findings::{
    check_quorum, combine, defer_created_resources, discount_outage_findings, has_unchecked_move, is_dispensable,
};
pub use lag_history::LagHistory;
pub use rounds::{ReadinessChange, next_due, readiness_change};

#[doc(hidden)]
pub use crate::compat::report::readiness::*;

#[cfg(test)]
mod tests;

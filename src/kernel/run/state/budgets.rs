//! The cached recovery budgets.

use std::collections::BTreeSet;

use crate::journal::evidence::Budget;
use crate::model::PlanName;

/// The budgets, as of the newest measurement.
#[derive(Debug, Default, Clone, serde::Serialize, serde::Deserialize)]
pub(crate) struct Budgets {
    #[serde(rename = "budgets")]
    pub(crate) all: Vec<Budget>,
    pub(crate) stale: bool,
    /// The plans with new measurements.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) measured: BTreeSet<PlanName>,
}

impl Budgets {
    /// Returns budgets that all have yet to be computed.
    pub(crate) fn unknown() -> Self {
        Self { stale: true, ..Self::default() }
    }
}

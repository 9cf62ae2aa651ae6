//! The released predictions that include a record's TTL. They cannot ask an action's provider, so they know only the
//! actions that were released with them.

use std::time::Duration;

use crate::journal::state::ledger::Ledger;
use crate::model::execution::action_facts::released_ttl;
use crate::model::{Plan, ScenarioSettings, Settings, WallTime};
use crate::plan::{RecoveryBudget, RegionOutlook, cache_time, cache_time_of, predict_regions, recovery_budgets};
use crate::report::matrix::{EvidenceView, build_evidence};

#[cfg_attr(clippy, deprecated = "use `cache_time`")]
pub fn resolver_time(plan: &Plan) -> Duration {
    cache_time(plan, released_ttl)
}

#[cfg_attr(clippy, deprecated = "use `cache_time_of`")]
pub fn resolver_time_of(settings: &Settings, scenario: &ScenarioSettings) -> Duration {
    cache_time_of(settings, scenario, released_ttl)
}

#[cfg_attr(clippy, deprecated = "use `predict_regions`")]
pub fn region_outlooks(settings: &Settings, budgets: &[Option<RecoveryBudget>]) -> Vec<RegionOutlook> {
    predict_regions(settings, budgets, released_ttl)
}

#[cfg_attr(clippy, deprecated = "use `predict_regions`")]
pub fn outlooks(settings: &Settings) -> Vec<RegionOutlook> {
    region_outlooks(settings, &recovery_budgets(settings))
}

#[cfg_attr(clippy, deprecated = "use `Engine::evidence`")]
pub fn evidence(settings: &Settings, ledger: &Ledger, now: WallTime) -> EvidenceView {
    build_evidence(settings, ledger, now, released_ttl)
}

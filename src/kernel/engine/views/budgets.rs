//! Adds the measured delays to the predicted recovery of each scenario.

use std::collections::HashMap;

use crate::decide::context::Inputs;
use crate::decide::placement::observe::delays::Delays;
use crate::journal::evidence::Budget;
use crate::model::{HumanDuration, ScenarioName};
use crate::wording::views::ProtectionGap;

/// The budgets of one status.
pub(crate) struct ObservedBudgets {
    pub(crate) all: Vec<Budget>,
    /// The scenarios that would miss their RTO for a cause that the configuration does not show, each with that cause.
    pub(crate) too_slow: HashMap<ScenarioName, String>,
}

pub(crate) fn observed_budgets(inputs: Inputs<'_>, of_plans: &[Budget]) -> ObservedBudgets {
    let (mut all, mut too_slow) = (of_plans.to_vec(), HashMap::new());
    for budget in &mut all {
        let Some(scenario) = inputs.decider.scenario(&budget.scenario) else { continue };
        let delays = Delays::of(inputs, scenario);
        budget.total = HumanDuration(budget.total.get().saturating_add(delays.observed()));
        if budget.total <= budget.rto {
            continue;
        }

        let (rto, plan) = (budget.rto, inputs.settings.plan(&budget.plan));
        let ttl = plan.and_then(|plan| delays.undeclared_ttl(plan));
        let gap = match (delays.replay, ttl) {
            (Some(replay), _) if ttl.is_none_or(|ttl| ttl.time < replay.time) => {
                ProtectionGap::LongReplay { standby: replay.probe, time: HumanDuration(replay.time), rto }
            }
            (_, Some(ttl)) => ProtectionGap::LongTtl { record: ttl.probe, ttl: HumanDuration(ttl.time), rto },
            (_, None) => continue,
        };
        budget.fits = false;
        too_slow.insert(budget.scenario.clone(), gap.to_string());
    }
    ObservedBudgets { all, too_slow }
}

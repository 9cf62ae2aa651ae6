//! The number of approvers required for a change. The requirement attaches to the resource: any other plan or scenario
//! that changes it needs as many.

use std::collections::HashMap;

use crate::model::execution::touch::TouchIndex;
use crate::model::{Plan, PlanName, ScenarioName, Settings};
use crate::run::parameters::ActionFacts;
use crate::run::parameters::touched_by;

/// The plans and resources that require more than one approver.
#[derive(Debug, Default)]
pub(crate) struct ApprovalRequirements {
    plans: HashMap<PlanName, u32>,
    /// The protected resources.
    touches: TouchIndex<u32>,
}

impl ApprovalRequirements {
    pub(crate) fn new(settings: &Settings, facts: &ActionFacts) -> Self {
        let mut requirements = Self::default();
        for scenario in settings.scenarios.iter().filter(|scenario| scenario.approvals > 1) {
            let names = [&scenario.plan, &scenario.failback, &scenario.fence_returned];
            for plan in names
                .into_iter()
                .flatten()
                .chain(scenario.regions.iter().flat_map(|pair| pair.plans()))
                .filter_map(|name| settings.plan(name))
            {
                let required = requirements.plans.entry(plan.name.clone()).or_default();
                *required = scenario.approvals.max(*required);
                for (_, touch) in touched_by(plan, facts) {
                    requirements.touches.insert(touch, scenario.approvals);
                }
            }
        }
        requirements
    }

    /// Returns the number of approvers required to run a plan, at least 1.
    pub(crate) fn required_approvers(&self, plan: &Plan, facts: &ActionFacts) -> u32 {
        if self.plans.is_empty() {
            return 1;
        }
        let touches = touched_by(plan, facts);
        let by_touch = touches.iter().flat_map(|(_, touch)| self.touches.overlapping(touch)).copied();
        by_touch.chain(self.plans.get(&plan.name).copied()).max().unwrap_or(1)
    }

    /// Returns the scenarios that require more approvers than they configure.
    pub(crate) fn raised_scenarios(&self, settings: &Settings, facts: &ActionFacts) -> HashMap<ScenarioName, u32> {
        if self.plans.is_empty() {
            return HashMap::new();
        }
        let raised = settings.scenarios.iter().filter_map(|scenario| {
            let count = self.required_approvers(settings.plan(scenario.plan.as_ref()?)?, facts);
            (count > scenario.approvals).then(|| (scenario.name.clone(), count))
        });
        raised.collect()
    }
}

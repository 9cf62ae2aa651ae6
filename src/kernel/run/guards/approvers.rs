//! The number of approvers required for a change. The requirement attaches to the resource: any other plan or scenario
//! that changes it needs as many.

use std::collections::HashMap;

use crate::model::{Plan, PlanName, ResourceKind, ScenarioName, Settings, Touch};
use crate::run::parameters::ActionFacts;

/// A resource kind, and the resource's name if it has one.
type ResourceKey = (ResourceKind, Option<String>);

/// The plans and resources that require more than one approver.
#[derive(Debug, Default)]
pub(crate) struct ApprovalRequirements {
    plans: HashMap<PlanName, u32>,
    /// The protected resources, bucketed by the key that overlapping resources share.
    touches: HashMap<ResourceKey, Vec<(Touch, u32)>>,
}

impl ApprovalRequirements {
    pub(crate) fn new(settings: &Settings, facts: &ActionFacts) -> Self {
        let mut requirements = Self::default();
        for scenario in settings.scenarios.iter().filter(|scenario| scenario.approvals > 1) {
            let names = [&scenario.plan, &scenario.failback, &scenario.fence_returned];
            for plan in names.into_iter().flatten().filter_map(|name| settings.plan(name)) {
                let required = requirements.plans.entry(plan.name.clone()).or_default();
                *required = scenario.approvals.max(*required);
                for (_, touch) in facts.touched_by(plan) {
                    let (kind, name) = touch.bucket();
                    let key = (kind, name.map(str::to_owned));
                    requirements.touches.entry(key).or_default().push((touch, scenario.approvals));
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
        let by_touch = facts.touched_by(plan).into_iter().filter_map(|(_, touch)| {
            let (kind, name) = touch.bucket();
            let candidates = self.touches.iter().filter(|((other_kind, other), _)| {
                *other_kind == kind && (name.is_none() || other.is_none() || other.as_deref() == name)
            });
            candidates
                .flat_map(|(_, entries)| entries)
                .filter(|(other, _)| other.overlaps(&touch))
                .map(|(_, count)| *count)
                .max()
        });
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

//! Derives the plan of one run from configured plans.

use std::collections::BTreeSet;

use crate::model::{Arguments, EffectKind, Plan, PlanName, Settings, Step, StepName, Work};
use crate::plan::ancestors;
use crate::plan::moves::effect;

/// Removes steps. Their successors wait for their predecessors instead.
pub(crate) fn remove_steps(plan: &mut Plan, is_removed: impl Fn(&Step) -> bool) {
    while let Some(position) = plan.steps.iter().position(&is_removed) {
        let removed = plan.steps.remove(position);
        for step in &mut plan.steps {
            if step.after.contains(&removed.name) {
                step.after.retain(|name| *name != removed.name && !removed.after.contains(name));
                step.after.extend(removed.after.iter().cloned());
            }
            if let Work::Gather { of, .. } = &mut step.work {
                of.retain(|name| *name != removed.name);
            }
        }
    }
}

/// Lets a step start at once, and the promotions wait for it.
pub(crate) fn move_before_promotions(plan: &mut Plan, name: &StepName) {
    let Some(step) = plan.step(name).cloned() else { return };
    remove_steps(plan, |other| other.name == *name);
    for promotion in plan.steps.iter_mut().filter(|other| effect(other) == Some(EffectKind::Promote)) {
        promotion.after.push(name.clone());
    }
    plan.steps.insert(0, Step { after: Vec::new(), ..step });
}

/// Returns the changes of traffic that no other follows. In a gradual return, they give the full share.
pub(crate) fn final_routes(plan: &Plan) -> Vec<&Step> {
    let routes = || plan.steps.iter().filter(|step| effect(step) == Some(EffectKind::Route));
    let earlier: BTreeSet<StepName> = routes().flat_map(|step| ancestors(plan, &step.name)).collect();
    routes().filter(|step| !earlier.contains(&step.name)).collect()
}

/// Inserts a step immediately before the plan's changes of traffic.
pub(crate) fn insert_before_routes(plan: &mut Plan, mut new: Step) {
    let is_route = |step: &Step| effect(step) == Some(EffectKind::Route);
    let Some(first) = plan.steps.iter().position(is_route) else { return };
    new.after.clone_from(&plan.steps[first].after);
    let earlier = ancestors(plan, &plan.steps[first].name);
    for route in plan.steps.iter_mut().filter(|step| is_route(step) && !earlier.contains(&step.name)) {
        route.after.push(new.name.clone());
    }
    plan.steps.insert(first, new);
}

pub(crate) fn bind_plan(settings: &Settings, name: Option<&PlanName>, arguments: &Arguments) -> Option<Plan> {
    settings.plan(name?)?.bind(arguments).ok()
}

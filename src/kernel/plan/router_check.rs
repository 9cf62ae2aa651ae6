//! The step that proves the router by a harmless write, before a run cuts off the side that has the clients.

use std::collections::BTreeSet;

use crate::model::execution::reference::Reference;
pub(crate) use crate::model::execution::router_check::is_router_check;
pub use crate::model::execution::router_check::{checked_route, router_check};
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{ActionSpec, AdjustmentKind, EffectKind, HumanDuration, OnError, Plan, Step, StepName, Terms, Work};
use crate::plan::ancestors;
use crate::plan::moves::{effect, steps_before};

/// Returns a check for each router that the move needs after its promotion, and that `needs_proof`.
pub(crate) fn router_checks(plan: &Plan, needs_proof: impl Fn(&ActionSpec) -> bool) -> Vec<Step> {
    if is_caused(Harm::RouterUnproved) {
        return Vec::new();
    }
    let drains = steps_before(plan, EffectKind::Promote);
    let routes = plan.steps.iter().filter(|step| {
        effect(step) == Some(EffectKind::Route)
            && !drains.contains(&step.name)
            && !step.terms.post_recovery
            && !step.terms.is_conditional()
    });
    let mut targets = BTreeSet::new();
    let check = |route: &Step| {
        // The output of an earlier step is not known yet.
        let spec =
            route.work.action().filter(|spec| Reference::find_all(&spec.params).is_empty() && needs_proof(spec))?;
        targets.insert(spec.target.clone()).then(|| Step {
            name: StepName::new(format!("check-{}", route.name)),
            after: Vec::new(),
            work: Work::Action(router_check(spec)),
            on_error: OnError::Park,
            estimate: HumanDuration::secs(1),
            terms: Terms::default(),
            ..route.clone()
        })
    };
    routes.filter_map(check).collect()
}

/// Inserts the checks immediately before the plan first keeps clients from writing.
pub(crate) fn insert_router_checks(plan: &mut Plan, mut checks: Vec<Step>) {
    checks.retain(|check| plan.step(&check.name).is_none());
    let is_fence = |step: &Step| {
        matches!(effect(step), Some(EffectKind::Fence | EffectKind::Promote)) && !step.terms.post_recovery
    };
    // Workloads that clients need and that must not run in two regions are stopped just before the fence, or beside it.
    let before_fence = steps_before(plan, EffectKind::Fence);
    let is_last_stop = |step: &Step| {
        let is_next = |fence: &Step| is_fence(fence) && fence.after.contains(&step.name);
        step.terms.adjustment().is_some_and(|sizing| sizing.change == AdjustmentKind::Stop)
            && !step.terms.post_recovery
            && (!before_fence.contains(&step.name) || plan.steps.iter().any(is_next))
    };
    let interruptions: BTreeSet<StepName> =
        plan.steps.iter().filter(|step| is_fence(step) || is_last_stop(step)).map(|step| step.name.clone()).collect();
    let is_first = |name: &StepName| interruptions.contains(name) && ancestors(plan, name).is_disjoint(&interruptions);
    let firsts: Vec<usize> = (0..plan.steps.len()).filter(|index| is_first(&plan.steps[*index].name)).collect();
    let Some(&position) = firsts.first() else { return };
    let after = plan.steps[position].after.clone();
    for index in firsts {
        plan.steps[index].after.extend(checks.iter().map(|check| check.name.clone()));
    }
    plan.steps.splice(position..position, checks.into_iter().map(|check| Step { after: after.clone(), ..check }));
}

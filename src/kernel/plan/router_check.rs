//! The step that proves the router by a harmless write, before a run cuts off the side that has the clients.

use std::collections::BTreeSet;

use crate::model::execution::action_facts::ActionFacts;
use crate::model::execution::reference::Reference;
use crate::model::execution::touch::ResourceKind;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{ActionSpec, EffectKind, HumanDuration, OnError, Plan, Step, StepName, Terms, Work};
use crate::plan::moves::{effect, first_interruptions, steps_before};

pub(crate) use crate::model::execution::router_check::is_router_check;
pub use crate::model::execution::router_check::{checked_route, router_check};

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
    let firsts = first_interruptions(plan);
    let Some(&position) = firsts.first() else { return };
    let after = plan.steps[position].after.clone();
    for index in firsts {
        plan.steps[index].after.extend(checks.iter().map(|check| check.name.clone()));
    }
    plan.steps.splice(position..position, checks.into_iter().map(|check| Step { after: after.clone(), ..check }));
}

/// Returns the steps that prove the routers of a move. This daemon's own switches need no proof.
pub(crate) fn checks_of(facts: &ActionFacts, plan: &Plan) -> Vec<Step> {
    router_checks(plan, |route| {
        let touches = facts.touches(route, &plan.parameters);
        touches.iter().any(|touch| touch.bucket().0 != ResourceKind::HealthSwitch)
    })
}

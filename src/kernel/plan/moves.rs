//! Finds the steps of a plan that move a service, and the gates at which guards are evaluated.

use std::collections::BTreeSet;

use crate::model::{
    ActionSpec, AdjustmentKind, EffectKind, Gate, Plan, ReplicationPair, ScenarioSettings, Step, StepName, Work,
};
use crate::plan::ancestors;

/// True for an action after which the service runs elsewhere.
pub(crate) fn is_move(spec: &ActionSpec) -> bool {
    spec.effect == EffectKind::Route || (spec.effect == EffectKind::Promote && !spec.in_place)
}

/// Returns the actions of a plan that move its service.
pub(crate) fn moves(plan: &Plan) -> impl Iterator<Item = &ActionSpec> {
    plan.steps.iter().filter_map(|step| step.work.action()).filter(|spec| is_move(spec))
}

/// True if both promote the same server, or send the same traffic to the same place.
pub(crate) fn is_same_move(spec: &ActionSpec, other: &ActionSpec) -> bool {
    let is_same_target = spec.kind == other.kind && spec.effect == other.effect && spec.target == other.target;
    is_same_target && (spec.effect == EffectKind::Promote || spec.params == other.params)
}

/// True if `wider` makes every move that `narrower` makes.
pub(crate) fn includes_moves(wider: &Plan, narrower: &Plan) -> bool {
    moves(narrower).all(|spec| moves(wider).any(|other| is_same_move(spec, other)))
}

pub(crate) fn effect(step: &Step) -> Option<EffectKind> {
    step.work.action().map(|spec| spec.effect)
}

/// Returns the steps that precede any step with this effect.
pub(crate) fn steps_before(plan: &Plan, kind: EffectKind) -> BTreeSet<StepName> {
    let steps = plan.steps.iter().filter(|step| effect(step) == Some(kind) && !step.terms.post_recovery);
    steps.flat_map(|step| ancestors(plan, &step.name)).collect()
}

/// True if the old region may no longer serve its clients after this step: a fence, a promotion, or the stop of their
/// application.
///
/// Workloads that clients need and that must not run in two regions are stopped just before the fence, or beside it. A
/// stop that comes earlier is that of a worker.
pub(crate) fn interrupts(plan: &Plan, step: &Step) -> bool {
    let is_fence = |step: &Step| {
        matches!(effect(step), Some(EffectKind::Fence | EffectKind::Promote)) && !step.terms.post_recovery
    };
    let is_stop = step.terms.adjustment().is_some_and(|sizing| sizing.change == AdjustmentKind::Stop);
    if !is_stop || step.terms.post_recovery {
        return is_fence(step);
    }
    plan.steps.iter().any(|next| is_fence(next) && next.after.contains(&step.name))
        || !steps_before(plan, EffectKind::Fence).contains(&step.name)
}

/// Returns the positions of the steps that interrupt the clients, and follow no other that does.
pub(crate) fn first_interruptions(plan: &Plan) -> Vec<usize> {
    let all: BTreeSet<StepName> =
        plan.steps.iter().filter(|step| interrupts(plan, step)).map(|step| step.name.clone()).collect();
    let is_first = |name: &StepName| all.contains(name) && ancestors(plan, name).is_disjoint(&all);
    (0..plan.steps.len()).filter(|index| is_first(&plan.steps[*index].name)).collect()
}

/// Returns the steps that come before the clients are interrupted.
pub(crate) fn preparations(plan: &Plan) -> BTreeSet<StepName> {
    first_interruptions(plan).into_iter().flat_map(|index| ancestors(plan, &plan.steps[index].name)).collect()
}

/// True if a pending step before the move may repair the target: it has one of these effects, or is a manual step.
pub(crate) fn may_prepare_target(plan: &Plan, effects: &[EffectKind], is_pending: impl Fn(usize) -> bool) -> bool {
    let before = steps_before_move(plan);
    plan.steps.iter().enumerate().any(|(index, step)| {
        let repairs = matches!(step.work, Work::Task { .. } | Work::Approval { .. })
            || effect(step).is_some_and(|effect| effects.contains(&effect));
        repairs && is_pending(index) && before.contains(&step.name)
    })
}

/// Returns the steps before the promotions, or before the traffic changes of a plan that promotes nothing.
fn steps_before_move(plan: &Plan) -> BTreeSet<StepName> {
    let promotes = plan.steps.iter().any(|step| effect(step) == Some(EffectKind::Promote));
    steps_before(plan, if promotes { EffectKind::Promote } else { EffectKind::Route })
}

/// Returns the gate before each step, in plan order.
pub(crate) fn gates(plan: &Plan) -> Vec<Option<Gate>> {
    let (before_promotion, mut before_move) = (steps_before(plan, EffectKind::Promote), steps_before_move(plan));
    let switches = plan.steps.iter().filter(|step| step.terms.roles.moves_primary() && !step.terms.post_recovery);
    before_move.extend(switches.flat_map(|step| ancestors(plan, &step.name)));
    let is_traffic = |step: &Step| effect(step) == Some(EffectKind::Route) && !before_promotion.contains(&step.name);
    let has_traffic = plan.steps.iter().any(is_traffic);
    let follows_promotion = |step: &Step| {
        let before = ancestors(plan, &step.name);
        before.iter().filter_map(|name| plan.step(name)?.work.action()).any(is_move)
    };
    let gate = |step: &Step| match effect(step)? {
        _ if step.terms.post_recovery => None,
        EffectKind::Promote => Some(Gate::BeforePromotion),
        EffectKind::Route if is_traffic(step) => Some(Gate::BeforeTraffic),
        EffectKind::Fence | EffectKind::Route => before_move.contains(&step.name).then_some(Gate::BeforeFence),
        EffectKind::Call => (!has_traffic && follows_promotion(step)).then_some(Gate::BeforeCall),
        EffectKind::Scale | EffectKind::Verify | EffectKind::Notify => None,
    };
    plan.steps.iter().map(gate).collect()
}

/// Returns the scenario's replication pairs reversed for failback. A pair that names no primary cannot be measured in
/// reverse and is omitted.
pub(crate) fn reversed_pairs(scenario: &ScenarioSettings) -> Vec<ReplicationPair> {
    let reverse = |pair: &ReplicationPair| {
        Some(ReplicationPair { standby: pair.primary.clone()?, primary: Some(pair.standby.clone()) })
    };
    scenario.replication.iter().filter_map(reverse).collect()
}

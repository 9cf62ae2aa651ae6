//! Ties the other services of a shared database to the run that moves it.

use crate::decide::context::Inputs;
use crate::decide::regions::shared::lead_of;
use crate::decide::regions::stored::Direction;
use crate::journal::state::run::RunLedger;
use crate::model::indexes::StepIndex;
use crate::model::response::service_roles::SharedMove;
use crate::model::{ActionSpec, EffectKind, Now, RunId};
use crate::plan::moves::{moves, steps_before};
use crate::run::context::RunContext;
use crate::run::parameters::ActionFacts;
use crate::run::state::shared::SharedStep;

/// Records for each other service that it must accompany this run.
pub(crate) fn enlist_services(cx: &mut RunContext<'_>, now: Now, direction: Direction<'_>, lead: &RunId) {
    if moves(&cx.journal.run(lead).plan).next().is_none() {
        return;
    }
    for other in direction.moving_along(cx.settings, cx.inputs()) {
        other.update_roles(&mut cx.decide_context(), now, |roles| {
            roles.shared_move = Some(SharedMove { lead: lead.clone(), run: None });
            roles.request = None;
        });
    }
}

/// Returns the steps of an accompanying run that its lead does for it: the fences and promotions of the same servers,
/// the waits for their replication, and the same change of the traffic.
pub(crate) fn delegated_steps(inputs: Inputs<'_>, facts: &ActionFacts, run: &RunLedger) -> Vec<SharedStep> {
    let Some(lead) = lead_of(inputs.ledger, run) else { return Vec::new() };
    let is_covered = inputs.decider.units().covers(&lead.service, &run.service);
    let before_promotion = steps_before(&run.plan, EffectKind::Promote);
    let is_of_database = |spec: &ActionSpec| {
        let mut promotions = run.promotions().filter_map(|step| run.plan.steps[step].work.action());
        promotions.any(|promotion| provider(promotion) == provider(spec))
    };
    let is_same = |step: StepIndex, lead_step: StepIndex| {
        let (own, other) = (&run.plan.steps[step], &lead.plan.steps[lead_step]);
        let Some((spec, lead_spec)) = own.work.action().zip(other.work.action()) else { return false };
        match spec.effect {
            _ if spec.kind != lead_spec.kind => false,
            EffectKind::Fence | EffectKind::Promote if is_of_database(spec) => {
                facts.touches(spec, &run.plan.parameters) == facts.touches(lead_spec, &lead.plan.parameters)
            }
            EffectKind::Fence | EffectKind::Route => spec.params == lead_spec.params,
            EffectKind::Verify if before_promotion.contains(&own.name) && own.name == other.name => {
                spec.params == lead_spec.params || (is_covered && is_of_database(spec))
            }
            _ => false,
        }
    };
    let mut unmatched: Vec<StepIndex> = lead.step_indexes().collect();
    let delegate = |step: StepIndex| {
        let position = unmatched.iter().position(|lead_step| is_same(step, *lead_step))?;
        Some(SharedStep { step, with: (lead.id.clone(), unmatched.remove(position)) })
    };
    run.step_indexes().filter_map(delegate).collect()
}

/// Returns the first part of an action's kind, such as `postgres`.
fn provider(spec: &ActionSpec) -> Option<&str> {
    spec.kind.as_str().split('.').next()
}

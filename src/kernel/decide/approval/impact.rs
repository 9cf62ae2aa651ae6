//! What a failover would change and give up, for the person who decides on it.

use crate::decide::context::Inputs;
use crate::decide::placement::observe::fault::lossless_plan;
use crate::model::{EffectKind, HumanDuration, Now, ScenarioSettings, Step};
use crate::report::view::Impact;

/// Maximum number of changes that are listed.
const MAX_CHANGES: usize = 12;

/// Returns the impact of the plan that an approval would start now.
pub(crate) fn impact(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> Impact {
    let Some(plan) = scenario.plan.as_ref().and_then(|plan| inputs.settings.plan(plan)) else {
        return Impact::default();
    };
    let index = inputs.decider.scenario_index(&scenario.name);
    let loss = match index.and_then(|index| lossless_plan(inputs, now, index)) {
        Some(_) if !scenario.replication.is_empty() => Some(HumanDuration::ZERO),
        _ => inputs.monitor.current_loss(scenario, now.mono).and_then(|loss| loss.time),
    };
    let actions = plan.steps.iter().filter_map(|step| step.work.action());
    let promotions = actions.filter(|spec| spec.effect == EffectKind::Promote);
    let mut changes: Vec<String> = plan.steps.iter().filter_map(describe_change).collect();
    if changes.len() > MAX_CHANGES {
        let more = changes.split_off(MAX_CHANGES).len();
        changes.push(format!(
            "{more} more, which `failoverd plan {}` lists",
            scenario.declared_direction().map_or(plan.name.as_str(), |_| scenario.label())
        ));
    }
    let point = plan.point_of_no_return.as_ref().and_then(|step| plan.step(step));
    Impact {
        loss,
        loss_grows: loss.zip(scenario.rpo).is_some_and(|(loss, rpo)| loss > rpo)
            && inputs.monitor.is_loss_growing(scenario, now.mono),
        promotes: promotions.map(|spec| spec.target.clone()).collect(),
        changes,
        irreversible: point.map(|step| describe_change(step).unwrap_or_else(|| format!("step {}", step.name))),
    }
}

/// Returns `None` for a step that only checks, waits or notifies.
fn describe_change(step: &Step) -> Option<String> {
    let spec = step.work.action()?;
    let target = &spec.target;
    match spec.effect {
        EffectKind::Fence => Some(format!("fence {target}")),
        EffectKind::Promote => Some(format!("promote {target}")),
        EffectKind::Scale => Some(format!("scale {target}")),
        EffectKind::Route => Some(format!("move traffic ({target})")),
        EffectKind::Call => Some(format!("{} ({target})", step.name)),
        EffectKind::Verify | EffectKind::Notify => None,
    }
}

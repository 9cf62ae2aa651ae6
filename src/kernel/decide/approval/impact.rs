//! What a failover would change and give up, for the person who decides on it.

use crate::decide::context::Inputs;
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::fault::lossless_plan;
use crate::decide::regions::stored::Direction;
use crate::model::{AdjustmentKind, EffectKind, HumanDuration, Now, ScenarioSettings, Step};
use crate::report::view::Impact;
use crate::wording::approval::Change;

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
    let mut changes: Vec<String> = plan.steps.iter().filter_map(change_of).collect();
    if changes.len() > MAX_CHANGES {
        let count = changes.split_off(MAX_CHANGES).len();
        let plan = scenario.declared_direction().map_or(plan.name.as_str(), |_| scenario.label());
        changes.push(Change::Omitted { count, plan }.to_string());
    }
    let point = plan.point_of_no_return.as_ref().and_then(|step| plan.step(step));
    Impact {
        loss,
        loss_grows: loss.zip(scenario.rpo).is_some_and(|(loss, rpo)| loss > rpo)
            && inputs.monitor.is_loss_growing(scenario, now.mono),
        may_be_cut_off: Direction::named(inputs.settings, inputs, &scenario.name)
            .is_some_and(|direction| evidence(inputs, now, direction).may_source_be_cut_off),
        promotes: promotions.map(|spec| spec.target.clone()).collect(),
        changes,
        irreversible: point.map(|step| change_of(step).unwrap_or_else(|| Change::Step(&step.name).to_string())),
    }
}

/// Returns `None` for a step that only checks, waits or notifies.
fn change_of(step: &Step) -> Option<String> {
    let (spec, program) = (step.work.action()?, step.label());
    let target = program.as_ref().unwrap_or(&spec.target);
    let change = match spec.effect {
        EffectKind::Fence => Change::Fence { target },
        EffectKind::Promote => Change::Promote { target },
        EffectKind::Scale => match step.terms.adjustment().map(|adjustment| adjustment.change) {
            Some(AdjustmentKind::Grow | AdjustmentKind::Start) if program.is_some() => Change::Start { target },
            Some(_) if program.is_some() => Change::Stop { target },
            _ => Change::Scale { target },
        },
        EffectKind::Route => Change::Route { target },
        EffectKind::Call => Change::Call { step: &step.name, target },
        EffectKind::Verify | EffectKind::Notify => return None,
    };
    Some(change.to_string())
}

//! Moves a declared service without the databases that are missing in its target.
//!
//! Its scenario has one replication pair for each database, and its plan one promotion, in the same order.

use std::borrow::Cow;

use crate::journal::state::run::RunLedger;
use crate::model::{Condition, EffectKind, Plan, ProbeName, ScenarioSettings, Settings, Step};
use crate::plan::edit::remove_steps;
use crate::plan::moves::effect;

/// Returns the probe of each database in the target, with the step that promotes it.
pub(crate) fn promotions<'a>(settings: &'a Settings, scenario: &'a ScenarioSettings) -> Vec<(&'a ProbeName, &'a Step)> {
    if scenario.replication.len() < 2 || scenario.declared_direction().is_none() {
        return Vec::new();
    }
    let steps = scenario.plan.iter().filter_map(|plan| settings.plan(plan)).flat_map(|plan| &plan.steps);
    let steps: Vec<&Step> = steps.filter(|step| effect(step) == Some(EffectKind::Promote)).collect();
    if steps.len() != scenario.replication.len() {
        return Vec::new();
    }
    scenario.replication.iter().map(|pair| &pair.standby).zip(steps).collect()
}

/// Removes the steps that promote and verify these databases. Their old primaries are still fenced.
pub(crate) fn leave_out(settings: &Settings, scenario: &ScenarioSettings, missing: &[ProbeName], plan: &mut Plan) {
    for (_, promotion) in promotions(settings, scenario).into_iter().filter(|(probe, _)| missing.contains(probe)) {
        let target = promotion.work.action().map(|spec| &spec.target);
        remove_steps(plan, |step| {
            matches!(effect(step), Some(EffectKind::Promote | EffectKind::Verify))
                && step.work.action().map(|spec| &spec.target) == target
        });
    }
    if plan.point_of_no_return.as_ref().is_some_and(|point| plan.step(point).is_none()) {
        let first = plan.steps.iter().find(|step| effect(step) == Some(EffectKind::Promote));
        plan.point_of_no_return = first.map(|step| step.name.clone());
    }
}

/// Returns the scenario without the requirements on these databases.
pub(crate) fn without<'a>(scenario: &'a ScenarioSettings, missing: &[ProbeName]) -> Cow<'a, ScenarioSettings> {
    if missing.is_empty() {
        return Cow::Borrowed(scenario);
    }
    let mut scenario = scenario.clone();
    scenario.replication.retain(|pair| !missing.contains(&pair.standby));
    scenario.requires.retain(|need| !matches!(need, Condition::Probe(subject) if missing.contains(&subject.probe)));
    Cow::Owned(scenario)
}

/// Returns the scenario as far as a run of it moves its databases.
pub(crate) fn scenario_of_run<'a>(
    settings: &Settings,
    scenario: &'a ScenarioSettings,
    run: Option<&RunLedger>,
) -> Cow<'a, ScenarioSettings> {
    let Some(run) =
        run.filter(|run| run.purpose.allowed_loss().is_some() && Some(&run.plan.name) == scenario.plan.as_ref())
    else {
        return Cow::Borrowed(scenario);
    };
    let left_out = promotions(settings, scenario).into_iter().filter(|(_, step)| run.plan.step(&step.name).is_none());
    without(scenario, &left_out.map(|(probe, _)| probe.clone()).collect::<Vec<_>>())
}

//! Checks that a drill does not touch production. Each of its steps must change a substitute, be skipped, or be
//! declared harmless.

use std::collections::BTreeSet;

use crate::model::{Arguments, DrillPart, DrillSettings, Plan, ScenarioSettings, Settings, StepName, Touch};
use crate::run::parameters::ActionFacts;
use crate::wording::drills::{DrillObstacle, ProductionTouch};

/// Returns the steps of a drill that would change a resource of a real run, each with a description. They have no
/// substitute and are listed in neither `skip` nor `as_is`.
///
/// `real` holds the production plans, including the one that the drill rehearses.
pub fn touches_production(drill: &DrillSettings, real: &[&Plan], facts: &ActionFacts) -> Vec<(StepName, String)> {
    production_touches(drill, real, facts).iter().map(|touch| (touch.step.clone(), touch.to_string())).collect()
}

fn production_touches(drill: &DrillSettings, real: &[&Plan], facts: &ActionFacts) -> Vec<ProductionTouch> {
    let touched: Vec<(&StepName, BTreeSet<Touch>)> = real.iter().flat_map(|plan| step_touches(plan, facts)).collect();
    let rehearsed = drill.plan.bind(&Arguments::new()).unwrap_or_else(|_| drill.plan.clone());
    let violations = rehearsed.steps.iter().filter_map(|step| {
        if step.terms.drill == DrillPart::LeftOut || drill.is_as_is(&step.name) {
            return None;
        }
        let spec = step.work.action()?;
        let drill_touches = facts.touches(spec, &rehearsed.parameters);
        let is_same = |real_touches: &BTreeSet<Touch>| {
            drill_touches.iter().any(|touch| real_touches.iter().any(|other| touch.overlaps(other)))
        };
        let same_step = touched.iter().find(|(name, real_touches)| **name == step.name && is_same(real_touches));
        let (name, _) = same_step.or_else(|| touched.iter().find(|(_, real_touches)| is_same(real_touches)))?;
        Some(ProductionTouch {
            step: step.name.clone(),
            action_kind: spec.kind.to_string(),
            target: spec.target.clone(),
            real_step: (*name).clone(),
        })
    });
    violations.collect()
}

/// Returns the reason that a drill must not start, if it would touch production.
pub(crate) fn isolation_error(
    settings: &Settings,
    drill: &DrillSettings,
    facts: &ActionFacts,
) -> Option<DrillObstacle<'static>> {
    let real = real_plans(&settings.plans, &settings.scenarios, drill);
    let touches = production_touches(drill, &real, facts);
    (!touches.is_empty()).then_some(DrillObstacle::TouchesProduction(touches))
}

fn step_touches<'p>(plan: &'p Plan, facts: &ActionFacts) -> Vec<(&'p StepName, BTreeSet<Touch>)> {
    let actions = plan.steps.iter().filter_map(|step| Some((&step.name, step.work.action()?)));
    actions.map(|(name, spec)| (name, facts.touches(spec, &plan.parameters))).collect()
}

/// Returns the production plans: those that a scenario names, and the one that the drill rehearses.
pub fn real_plans<'a>(plans: &'a [Plan], scenarios: &[ScenarioSettings], drill: &DrillSettings) -> Vec<&'a Plan> {
    let named = scenarios
        .iter()
        .flat_map(|scenario| scenario.plan.iter().chain(scenario.regions.iter().flat_map(|pair| pair.plans())));
    let real: BTreeSet<_> = named.chain([&drill.plan.name]).collect();
    plans.iter().filter(|plan| real.contains(&plan.name)).collect()
}

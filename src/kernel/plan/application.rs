//! The steps with which a move checks and grows the application in its target region.

use std::collections::BTreeSet;

use crate::model::{
    AdjustmentKind, Condition, EffectKind, ExpectedState, Plan, ProbeName, ScenarioSettings, Settings, Step, StepName,
    Work,
};
use crate::plan::moves::effect;
use crate::plan::step_graph::ancestors;

/// Returns the steps of the scenario's plan that wait for the application in `to`, with their probes.
fn health_steps<'a>(settings: &'a Settings, scenario: &ScenarioSettings) -> Vec<(&'a Step, &'a ProbeName)> {
    let plan = scenario.plan.as_ref().and_then(|plan| settings.plan(plan));
    let Some((pair, plan)) = scenario.regions.as_ref().zip(plan) else { return Vec::new() };
    let is_application = |probe: &ProbeName| {
        settings.probe(probe).is_some_and(|probe| probe.region.as_ref() == Some(&pair.to))
            && scenario.replication.iter().all(|database| database.standby != *probe)
    };
    let checks = plan.steps.iter().filter_map(|step| match &step.work {
        Work::VerifyProbe { probe, .. } if !step.terms.post_recovery && is_application(probe) => Some((step, probe)),
        _ => None,
    });
    checks.collect()
}

/// Returns the probes of the application in the region that the scenario moves its service to.
pub(crate) fn application_probes<'a>(settings: &'a Settings, scenario: &ScenarioSettings) -> Vec<&'a ProbeName> {
    health_steps(settings, scenario).into_iter().map(|(_, probe)| probe).collect()
}

/// Returns the probe of a requirement that the standby's application is up. An operator may overrule such a
/// requirement, because the plan waits for the same probe before it moves traffic.
pub(crate) fn required_application<'a>(
    settings: &Settings,
    scenario: &ScenarioSettings,
    requirement: &'a Condition,
) -> Option<&'a ProbeName> {
    let Condition::Probe(subject) = requirement else { return None };
    let is_health = subject.is == ExpectedState::Up && application_probes(settings, scenario).contains(&&subject.probe);
    is_health.then_some(&subject.probe)
}

/// True if nothing runs in the scenario's target until its plan grows it. No probe can tell such a standby from a lost
/// region.
#[doc(hidden)]
pub fn is_pilot_light(settings: &Settings, scenario: &ScenarioSettings) -> bool {
    let mut steps = scenario.plan.iter().filter_map(|plan| settings.plan(plan)).flat_map(|plan| &plan.steps);
    scenario.replication.is_empty()
        && scenario.regions.as_ref().is_some_and(|pair| pair.reprotect_when.is_none())
        && scenario.requires.iter().all(|required| required_application(settings, scenario, required).is_none())
        && steps.any(|step| is_growth(settings, scenario, &step.name))
}

/// True if the scenario's plan has a step of this name that adds capacity for its check of the application.
pub(crate) fn is_growth(settings: &Settings, scenario: &ScenarioSettings, step: &StepName) -> bool {
    let Some(plan) = scenario.plan.as_ref().and_then(|plan| settings.plan(plan)) else { return false };
    scales_beside_promotion(plan).contains(step)
        && health_steps(settings, scenario).iter().any(|(check, _)| ancestors(plan, &check.name).contains(step))
}

/// Returns the promotions of a plan, and the steps before them.
fn up_to_promotion(plan: &Plan) -> BTreeSet<StepName> {
    let promotions = plan.steps.iter().filter(|step| effect(step) == Some(EffectKind::Promote));
    promotions.flat_map(|step| ancestors(plan, &step.name).into_iter().chain([step.name.clone()])).collect()
}

/// Returns the steps that scale something, and that no promotion waits for.
pub(crate) fn scales_beside_promotion(plan: &Plan) -> BTreeSet<StepName> {
    let early = up_to_promotion(plan);
    let stops = |step: &Step| step.terms.adjustment().is_some_and(|sizing| sizing.change == AdjustmentKind::Stop);
    let recovery = plan.steps.iter().filter(|step| !step.terms.post_recovery);
    let scales = recovery.filter(|step| effect(step) == Some(EffectKind::Scale) && !stops(step));
    scales.map(|step| step.name.clone()).filter(|name| !early.contains(name)).collect()
}

/// Adapts a switchover to an outage. A planned one grows its target first, to keep the pause in writes short. In an
/// outage the service is down already, so what grows beside the promotion in `failover` does so here too.
pub(crate) fn grow_beside_promotion(mut switchover: Plan, failover: &Plan) -> Plan {
    let early = up_to_promotion(&switchover);
    for growth in scales_beside_promotion(failover).intersection(&early) {
        let before = switchover.step(growth).map(|step| step.after.clone()).unwrap_or_default();
        for step in &mut switchover.steps {
            let waits = step.after.contains(growth);
            if !early.contains(&step.name) {
                let follows_promotion = step.after.iter().any(|name| early.contains(name));
                if follows_promotion && !waits {
                    step.after.push(growth.clone());
                }
            } else if waits {
                step.after.retain(|name| name != growth && !before.contains(name));
                step.after.extend(before.iter().cloned());
            }
        }
    }
    switchover
}

/// True if the standby's database may stop serving reads when its writer is lost, as a secondary cluster of Aurora does.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/AuroraUserGuide/aurora-global-database.html#aurora-global-database.limitations>
pub(crate) fn standby_needs_writer(settings: &Settings, scenario: &ScenarioSettings) -> bool {
    let steps = scenario.plan.iter().filter_map(|plan| settings.plan(plan)).flat_map(|plan| &plan.steps);
    steps.filter_map(|step| step.work.action()).any(|action| action.kind.as_str() == "rds.failover_global_cluster")
}

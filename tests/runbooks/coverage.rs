//! Executes everything that an example can do once, to show that each counterpart of a runbook line works.

use std::collections::BTreeSet;
use std::time::Duration;

use failoverd::config::Loaded;
use kernel::Command;
use kernel::model::{Arguments, DrillVerdict, PlanName, RunKind, Severity, Step, StepEndKind, StepGuard, StepName};

use crate::operator::{Faults, Rehearsal, applies_at_start};
use crate::transcripts::{run_scenario, trigger_probes};

/// The steps completed in any simulation, with their plans, and the drills that passed.
pub struct Coverage {
    pub steps: BTreeSet<(PlanName, StepName)>,
    pub drills: BTreeSet<(String, String)>,
}

/// Returns the variants of a plan: the default, each parameter value, each probe down that a step's condition tests,
/// and each step refused that another one replaces.
fn plan_variants(plan: &kernel::model::Plan) -> Vec<(Arguments, Faults)> {
    let arguments = |name: &str, value: Option<&serde_json::Value>| -> Arguments {
        let argument = |parameter: &kernel::model::Parameter| {
            let explicit = (parameter.name == name).then_some(value).flatten().cloned();
            let value = explicit.or_else(|| parameter.value.clone()).or_else(|| parameter.one_of.first().cloned());
            (parameter.name.clone(), value.unwrap_or_else(|| parameter.kind.sample()))
        };
        plan.parameters.iter().map(argument).collect()
    };
    let mut variants = vec![(arguments("", None), Faults::default())];
    for parameter in &plan.parameters {
        variants
            .extend(parameter.one_of.iter().map(|value| (arguments(&parameter.name, Some(value)), Faults::default())));
    }
    for guard in plan.steps.iter().flat_map(|step: &Step| &step.terms.when) {
        let faults = match guard {
            StepGuard::Step { step, ended: StepEndKind::Failed }
                if plan.step(step).is_some_and(|step| step.work.action().is_some()) =>
            {
                Faults { refused: BTreeSet::from([step.clone()]), ..Faults::default() }
            }
            StepGuard::Holds(condition) => {
                Faults { down: condition.down_probes().into_iter().collect(), ..Faults::default() }
            }
            _ => continue,
        };
        variants.push((arguments("", None), faults));
    }
    // Several steps may have the same condition, and a parameter's default is also one of its values.
    let mut distinct = Vec::new();
    for variant in variants {
        if !distinct.contains(&variant) {
            distinct.push(variant);
        }
    }
    distinct
}

/// True for a plan of a declared service.
pub fn is_generated(loaded: &Loaded, plan: &PlanName) -> bool {
    loaded.settings.scenarios.iter().any(|scenario| {
        let Some(pair) = &scenario.regions else { return false };
        [&scenario.plan, &pair.switchover, &pair.fence, &pair.reprotect].iter().any(|name| name.as_ref() == Some(plan))
    })
}

/// Executes each scenario, each plan manually, and each drill.
pub fn execute_all(loaded: &Loaded) -> Coverage {
    let mut coverage = Coverage { steps: BTreeSet::new(), drills: BTreeSet::new() };
    let mut scenario_plans: BTreeSet<&PlanName> = BTreeSet::new();
    for scenario in loaded.settings.scenarios.iter().filter(|scenario| applies_at_start(scenario)) {
        let plan = scenario.plan.as_ref().and_then(|plan| loaded.settings.plan(plan));
        scenario_plans.extend(plan.map(|plan| &plan.name));
        for (_, faults) in plan.map(plan_variants).unwrap_or_default() {
            let down = trigger_probes(loaded, scenario).into_iter().chain(faults.down).collect();
            coverage
                .steps
                .extend(run_scenario(Rehearsal::coarse(loaded), scenario, Faults { down, ..faults }).completed_steps);
        }
    }
    for plan in loaded.settings.plans.iter().filter(|plan| !is_generated(loaded, &plan.name)) {
        for (parameters, faults) in plan_variants(plan) {
            // A scenario's plan was covered above, except for the variants that an operator selects.
            if scenario_plans.contains(&plan.name) && faults.refused.is_empty() && plan.parameters.is_empty() {
                continue;
            }
            for kind in [RunKind::Ungraceful, RunKind::Graceful] {
                let is_graceful = plan.steps.iter().any(|step| step.terms.only_in == Some(RunKind::Graceful));
                if kind == RunKind::Graceful && !is_graceful {
                    continue;
                }
                let mut sim = Rehearsal::coarse(loaded);
                sim.inject(faults.clone());
                sim.run_for(Duration::from_secs(60));
                let severity = loaded.settings.severities.first();
                let severity = severity.map_or_else(|| Severity("P0".into()), |severity| severity.name.clone());
                let declare = Command::Declare {
                    severity,
                    what: format!("A person runs {}", plan.name),
                    since: None,
                    public: false,
                };
                sim.command(declare).expect("declared");
                let incident = sim.engine().status(sim.now()).declared[0].incident.clone();
                let command = Command::Execute {
                    plan: plan.name.clone(),
                    parameters: parameters.clone(),
                    kind,
                    allow_data_loss: Some(kernel::model::HumanDuration::secs(86_400)),
                    incident: Some(incident.clone()),
                    anyway: false,
                };
                if let Err(refusal) = sim.command(command) {
                    panic!("{}: {}", plan.name, refusal.message);
                }
                sim.run_until_idle(Duration::from_secs(36 * 3600));
                // The run ends before its post-recovery tasks are done.
                if plan.steps.iter().any(|step| step.terms.post_recovery) {
                    sim.run_for(Duration::from_secs(900));
                }
                sim.command(Command::Close { incident, note: None }).expect("closed");
                coverage.steps.extend(sim.completed_steps);
            }
        }
    }
    for drill in loaded.settings.drills.all.iter() {
        let mut sim = Rehearsal::coarse(loaded);
        let (plan, target) = (drill.plan.name.clone(), drill.terms.target.clone());
        let answer = sim.command(Command::Drill { plan: plan.clone(), target: Some(target.clone()) });
        let run = answer.unwrap_or_else(|refusal| panic!("drill of {plan}: {}", refusal.message)).run;
        sim.run_until_idle(Duration::from_secs(36 * 3600));
        let run = &sim.engine().ledger().runs[&run.expect("it has begun")];
        if run.judged.as_ref().is_some_and(|judged| judged.verdict == DrillVerdict::Passed) {
            coverage.drills.insert((plan.to_string(), target.to_string()));
        }
    }
    coverage
}

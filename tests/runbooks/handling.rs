//! Derives from the configuration how much of a person's help a plan, a step or a runbook item needs.

use kernel::model::{DrillSettings, Mode, Plan, PlanName, RunKind, Step, StepGuard, Work};
use kernel::plan::ancestors;

use crate::example::Example;
use crate::runbook::{Item, Subject};

/// How something is carried out, ordered by how much a person has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Handling {
    Automatic,
    Approval,
    Command,
    Task,
}

/// Returns the scenarios that start a plan, each with what it needs for that.
pub fn starters<'a>(example: &'a Example, plan: &Plan) -> Vec<(&'a str, Handling)> {
    let settings = &example.loaded.settings;
    let mut starters = Vec::new();
    for scenario in &settings.scenarios {
        let is_plan = |name: &Option<PlanName>| name.as_ref() == Some(&plan.name);
        let starts = is_plan(&scenario.plan)
            || is_plan(&scenario.fence_returned)
            || (is_plan(&scenario.failback) && scenario.failback_after.is_some())
            || scenario.regions.as_ref().is_some_and(|pair| is_plan(&pair.fence) || is_plan(&pair.reprotect));
        match settings.mode.max(scenario.mode) {
            Mode::Auto if starts => starters.push((scenario.name.as_str(), Handling::Automatic)),
            Mode::Approve if starts => starters.push((scenario.name.as_str(), Handling::Approval)),
            _ => {}
        }
    }
    starters
}

fn of_start(example: &Example, plan: &Plan) -> Handling {
    if example.loaded.settings.drills.scheduled_plans.contains_key(&plan.name) {
        return Handling::Automatic;
    }
    starters(example, plan).into_iter().map(|(_, handling)| handling).min().unwrap_or(Handling::Command)
}

/// Returns true if the step can run when nobody gives the plan arguments or `--graceful`.
fn runs_by_default(plan: &Plan, step: &Step) -> bool {
    let allows = |guard: &StepGuard| {
        let StepGuard::Parameter { value, is, .. } = guard else { return true };
        let parameter = plan.parameters.iter().find(|parameter| value["param"] == parameter.name.as_str());
        parameter.map_or(Some(value), |parameter| parameter.value.as_ref()).is_some_and(|value| is.contains(value))
    };
    step.terms.only_in != Some(RunKind::Graceful) && step.terms.when.iter().all(allows)
}

pub fn needs_person(step: &Step) -> bool {
    matches!(step.work, Work::Approval { .. } | Work::Task { .. })
}

fn of_step(example: &Example, plan: &Plan, step: &Step) -> Handling {
    if matches!(step.work, Work::Task { .. }) {
        return Handling::Task;
    }
    if !runs_by_default(plan, step) {
        return Handling::Command;
    }
    // A person who is only asked in a case in which this step may not run does not hold it up.
    let is_shared = |guard: &StepGuard| matches!(guard, StepGuard::Parameter { .. }) || step.terms.when.contains(guard);
    let holds_up =
        |other: &Step| needs_person(other) && runs_by_default(plan, other) && other.terms.when.iter().all(is_shared);
    let waits =
        needs_person(step) || ancestors(plan, &step.name).iter().filter_map(|name| plan.step(name)).any(holds_up);
    of_start(example, plan).max(if waits { Handling::Approval } else { Handling::Automatic })
}

fn of_plan(example: &Example, name: &str) -> Handling {
    let of_use = |(plan, prefix): (&Plan, String)| {
        let is_usual = |step: &&Step| step.name.as_str().starts_with(prefix.as_str()) && runs_by_default(plan, step);
        let steps = plan.steps.iter().filter(is_usual);
        let own = steps.filter(|step| !step.terms.post_recovery && (step.terms.when.is_empty() || !needs_person(step)));
        // A plan with a task is still carried out by the daemon.
        let limit = of_start(example, plan).max(Handling::Approval);
        own.map(|step| of_step(example, plan, step).min(limit)).max().unwrap_or(Handling::Command)
    };
    example.uses_of(name).into_iter().map(of_use).min().unwrap_or(Handling::Command)
}

pub fn find_drill<'a>(example: &'a Example, plan: &str, target: &str) -> Option<&'a DrillSettings> {
    let mut drills = example.loaded.settings.drills.all.iter();
    drills.find(|drill| drill.plan.name.as_str() == plan && drill.terms.target.as_str() == target)
}

/// Returns the handling of a claim's subject, which is known to exist.
pub fn of_subject(example: &Example, items: &[Item], subject: &Subject) -> Handling {
    let of_written_step = |plan: &str, step: &str| {
        let steps = example.steps_of(plan, step).into_iter();
        steps.map(|(plan, step)| of_step(example, plan, step)).min().unwrap_or(Handling::Command)
    };
    match subject {
        Subject::Probe(_) | Subject::Scenario(_) | Subject::Receiver(_) => Handling::Automatic,
        Subject::Plan(plan) => of_plan(example, plan),
        Subject::Step { plan, step } => of_written_step(plan, step),
        Subject::Drill { plan, target } => match find_drill(example, plan, target) {
            Some(drill) if drill.schedule.is_some() => Handling::Automatic,
            _ => Handling::Command,
        },
        Subject::Key(key) => match key.split('.').collect::<Vec<_>>()[..] {
            ["plans", plan, "steps", step, ..] => of_written_step(plan, step),
            ["plans", _, "drills" | "drill_every", ..] => Handling::Automatic,
            ["plans", plan, ..] => of_plan(example, plan),
            ["severities", _, "follow_ups", ..] => Handling::Task,
            _ => Handling::Automatic,
        },
        Subject::SameAs(id) => {
            let original = items.iter().find(|item| item.id == *id);
            original.and_then(|item| of_item(example, items, item)).unwrap_or(Handling::Task)
        }
    }
}

/// Returns the most that any of an item's claims needs, or `None` if it is not covered.
pub fn of_item(example: &Example, items: &[Item], item: &Item) -> Option<Handling> {
    item.claims.iter().map(|claim| of_subject(example, items, &claim.subject)).max()
}

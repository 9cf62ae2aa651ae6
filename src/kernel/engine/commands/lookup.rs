//! Looks up what a command names, or refuses the command.

use std::collections::BTreeSet;

use crate::event::Refusal;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::model::indexes::StepIndex;
use crate::model::{IncidentId, Plan, PlanName, RunId, ScenarioName, ScenarioSettings, Settings, StepName};
use crate::notify::tasks::open_tasks;
use crate::wording::commands::{ActiveRun, LookupRefusal};
use crate::wording::names::PlanNames;

pub(crate) fn require_active_run(ledger: &Ledger, run: Option<RunId>) -> Result<RunId, Refusal> {
    let Some(run) = run else {
        // Resizes and backups come and go by themselves, so a command without a run does not mean one.
        let mut active = ledger.active_runs().filter(|run| !run.purpose.is_background());
        let first = active.next().ok_or_else(|| Refusal::new(LookupRefusal::NoActiveRun))?;
        if active.next().is_none() {
            return Ok(first.id.clone());
        }
        let runs: Vec<ActiveRun<'_>> = ledger
            .active_runs()
            .map(|run| ActiveRun { id: &run.id, scenario: &run.scenario, plan: &run.plan.name })
            .collect();
        return Err(Refusal::new(LookupRefusal::SeveralActiveRuns { runs: &runs }));
    };
    match ledger.runs.get(&run) {
        Some(_) if ledger.is_active(&run) => Ok(run),
        Some(existing) if existing.ended.is_none() => Err(Refusal::new(LookupRefusal::DrillSuspended { run: &run })),
        Some(_) => Err(Refusal::new(LookupRefusal::RunEnded { run: &run })),
        None => Err(Refusal::new(LookupRefusal::NoRun { run: &run })),
    }
}

pub(crate) fn require_step(
    ledger: &Ledger,
    run: Option<RunId>,
    name: &StepName,
) -> Result<(RunId, StepIndex), Refusal> {
    let id = require_active_run(ledger, run)?;
    let run = &ledger.runs[&id];
    if run.abort.is_some() && !run.is_drill() {
        return Err(Refusal::new(LookupRefusal::RunAborting { run: &id }));
    }
    let index = run.step_index(name).ok_or_else(|| Refusal::new(LookupRefusal::NoStep { run: &id, step: name }))?;
    Ok((id, index))
}

/// Returns the run that a task command refers to: the named one, else the active one, else the one that left the
/// task open.
pub(crate) fn find_task_run(ledger: &Ledger, run: Option<RunId>, name: &StepName) -> Result<RunId, Refusal> {
    if let Some(run) = run {
        let exists = ledger.runs.contains_key(&run);
        return if exists { Ok(run) } else { Err(Refusal::new(LookupRefusal::NoRun { run: &run })) };
    }
    let active = ledger.active_runs().filter(|run| run.step_index(name).is_some()).map(|run| run.id.clone());
    let mut active_ids: Vec<RunId> = active.collect();
    let mut open: Vec<RunId> =
        open_tasks(ledger).into_iter().filter(|task| task.step == *name).map(|task| task.run).collect();
    match (active_ids.len(), open.len()) {
        (1, _) => Ok(active_ids.remove(0)),
        (0, 1) => Ok(open.remove(0)),
        (0, 0) => Err(Refusal::new(LookupRefusal::NoOpenTask { step: name })),
        _ => Err(Refusal::new(LookupRefusal::SeveralOpenTasks { step: name })),
    }
}

/// Returns the incident, or a refusal if it does not exist or is closed.
pub(crate) fn require_open(ledger: &Ledger, id: &IncidentId) -> Result<Incident, Refusal> {
    let incident = require_incident(ledger, id)?;
    if incident.closed.is_some() {
        return Err(Refusal::new(LookupRefusal::IncidentClosed { incident: id }));
    }
    Ok(incident.clone())
}

/// Returns the open incident if a plan of `scenario` may be run for it. An incident of another scenario with a plan
/// is refused, because that scenario would treat the run as its own.
pub(crate) fn require_open_for_scenario(
    settings: &Settings,
    ledger: &Ledger,
    id: &IncidentId,
    scenario: &ScenarioName,
) -> Result<Incident, Refusal> {
    let incident = require_open(ledger, id)?;
    let has_plan = settings.scenario(&incident.scenario).is_some_and(|scenario| scenario.plan.is_some());
    if incident.declared.is_none() && incident.scenario != *scenario && has_plan {
        return Err(Refusal::new(LookupRefusal::IncidentOfOtherPlan { incident: id, scenario: &incident.scenario }));
    }
    Ok(incident)
}

pub(crate) fn require_incident<'a>(ledger: &'a Ledger, id: &IncidentId) -> Result<&'a Incident, Refusal> {
    ledger.incidents.get(id).ok_or_else(|| Refusal::new(LookupRefusal::NoIncident { incident: id }))
}

pub(crate) fn require_plan<'a>(settings: &'a Settings, name: &PlanName) -> Result<&'a Plan, Refusal> {
    settings.plan(name).ok_or_else(|| {
        let plans: PlanNames<'_> = settings.plans.iter().map(|plan| &plan.name).collect();
        Refusal::new(LookupRefusal::NoPlan { plan: name, known: &Vec::from_iter(plans.arguments()) })
    })
}

pub(crate) fn require_scenario(settings: &Settings, name: &ScenarioName) -> Result<ScenarioSettings, Refusal> {
    settings.scenario(name).cloned().ok_or_else(|| no_such_scenario(settings, name))
}

pub(crate) fn no_such_scenario(settings: &Settings, name: &ScenarioName) -> Refusal {
    let mut pairs = settings.scenarios.iter().filter_map(|scenario| scenario.regions.as_ref());
    if pairs.any(|pair| pair.from.as_str() == name.as_str()) {
        return Refusal::new(LookupRefusal::RegionInPlaceOfService { name: name.as_str() });
    }
    let names: BTreeSet<&str> = settings.scenarios.iter().map(ScenarioSettings::label).collect();
    let has_services = settings.scenarios.iter().any(|scenario| scenario.declared_direction().is_some());
    Refusal::new(LookupRefusal::NoScenario { scenario: name, known: &Vec::from_iter(names), has_services })
}

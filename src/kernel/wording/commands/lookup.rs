//! Refusals of a command that names something that does not exist, or no longer applies.

use super::reply::RefusalFact;
use crate::model::RefusalCode::{NotFound, NotNow, SeveralRuns};
use crate::model::{
    EventName, IncidentId, PlanName, RefusalCode, RunId, ScenarioName, ServiceName, Severity, StepName, VantageId,
};
use crate::wording::list_names;
use crate::wording::names::run_titles;

/// Why a name in a command leads to nothing that the command could act on.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LookupRefusal<'a> {
    NoActiveRun,
    SeveralActiveRuns { runs: &'a [ActiveRun<'a>] },
    NoRun { run: &'a RunId },
    RunEnded { run: &'a RunId },
    RunAborting { run: &'a RunId },
    DrillSuspended { run: &'a RunId },
    NoStep { run: &'a RunId, step: &'a StepName },
    NoOpenTask { step: &'a StepName },
    SeveralOpenTasks { step: &'a StepName },
    NoIncident { incident: &'a IncidentId },
    IncidentClosed { incident: &'a IncidentId },
    IncidentOfOtherPlan { incident: &'a IncidentId, scenario: &'a ScenarioName },
    NoPlan { plan: &'a PlanName, known: &'a [&'a str] },
    RegionInPlaceOfService { name: &'a str },
    NoScenario { scenario: &'a ScenarioName, known: &'a [&'a str], has_services: bool },
    NoEvent { event: &'a EventName },
    EventEnded { event: &'a EventName },
    NoExceptedService { service: &'a ServiceName },
    NoSeverity { severity: &'a Severity, known: &'a [&'a str] },
    NoMember { member: &'a VantageId },
    NoServiceWithRegions { service: &'a ServiceName },
    NoToken,
}

impl RefusalFact for LookupRefusal<'_> {
    fn code_and_message(&self) -> (RefusalCode, String) {
        match *self {
            Self::NoActiveRun => (NotNow, "no run is active".to_owned()),
            Self::SeveralActiveRuns { runs } => {
                let labels: Vec<String> = runs.iter().map(ActiveRun::label).collect();
                (SeveralRuns, format!("{} runs are active: name one, or add --all: {}", runs.len(), labels.join(", ")))
            }
            Self::NoRun { run } => (NotFound, format!("there is no run {run}")),
            Self::RunEnded { run } => (NotNow, format!("run {run} has ended")),
            Self::RunAborting { run } => (NotNow, format!("run {run} is aborting")),
            Self::DrillSuspended { run } => {
                (NotNow, format!("drill {run} is suspended; it cleans up once the other run is over"))
            }
            Self::NoStep { run, step } => (NotFound, format!("run {run} has no step {step}")),
            Self::NoOpenTask { step } => (NotFound, format!("no task {step} is open")),
            Self::SeveralOpenTasks { step } => {
                (NotFound, format!("several runs left a task {step} open: name one with --run"))
            }
            Self::NoIncident { incident } => (NotFound, format!("there is no incident {incident}")),
            Self::IncidentClosed { incident } => (NotNow, format!("incident {incident} is closed")),
            Self::IncidentOfOtherPlan { incident, scenario } => {
                (NotNow, format!("{incident} is of scenario {scenario}, which has another plan"))
            }
            Self::NoPlan { plan, known } => {
                (NotFound, format!("there is no plan {plan}; there are: {}", list_names(known.iter().copied())))
            }
            Self::RegionInPlaceOfService { name } => {
                (NotFound, format!("{name} is a region; for all its services, write `--region {name}`"))
            }
            Self::NoScenario { scenario, known, has_services } => {
                let noun = if has_services { "service" } else { "scenario" };
                (NotFound, format!("there is no {noun} {scenario}; there are: {}", list_names(known.iter().copied())))
            }
            Self::NoEvent { event } => (NotFound, format!("there is no event {event}: see `failoverd events`")),
            Self::EventEnded { event } => (NotNow, format!("event {event} has ended")),
            Self::NoExceptedService { service } => {
                (NotFound, format!("there is no service {service}; nothing was done"))
            }
            Self::NoSeverity { severity, known } => {
                (NotFound, format!("there is no severity {severity}; there are: {}", known.join(", ")))
            }
            Self::NoMember { member } => (NotFound, format!("there is no member {member}; see `failoverd members`")),
            Self::NoServiceWithRegions { service } => {
                (NotFound, format!("there is no service {service} with `regions`; see `failoverd services`"))
            }
            Self::NoToken => (NotFound, "there is no token of this name: see `failoverd token list`".to_owned()),
        }
    }
}

/// A run that a command may have meant.
#[derive(Debug)]
pub(crate) struct ActiveRun<'a> {
    pub(crate) id: &'a RunId,
    pub(crate) scenario: &'a ScenarioName,
    pub(crate) plan: &'a PlanName,
}

impl ActiveRun<'_> {
    fn label(&self) -> String {
        format!("{} ({})", self.id, run_titles(self.scenario, self.plan).0)
    }
}

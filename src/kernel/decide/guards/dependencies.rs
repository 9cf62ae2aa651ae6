//! Recovery order: a service fails over after the services that it depends on (`[services.NAME] after`).

use crate::decide::condition::{evaluate_condition, has_left_region};
use crate::decide::context::Inputs;
use crate::decide::guards::guard::{Guard, GuardContext};
use crate::decide::maintenance::maintenance_hold;
use crate::detect::monitor::Monitor;
use crate::journal::state::run::StepState;
use crate::model::response::guard_name::GuardName;
use crate::model::{Hold, MonoTime, Now, PolicyDecision, ProbeName, RunResult, ScenarioSettings, ServiceName, Truth};
use crate::plan::fall_budget;
use crate::wording::guards::{DependencyObstacle, DependencyProgress};

/// The recovery state of a service that others depend on.
enum DependencyState {
    /// The service is up, or has been failed over.
    Recovered,
    /// The service will recover without an operator.
    Recovering(DependencyProgress),
    /// The service needs an operator.
    Stuck(DependencyObstacle),
    /// The service itself waits for one that needs an operator. Only that one is worth naming.
    Behind(Hold),
}

/// Returns the guard that makes a service wait for its dependencies, and reports one that cannot be recovered.
pub(crate) fn dependency_guard(cx: GuardContext<'_>) -> Guard {
    let GuardContext { inputs, now, scenario, .. } = cx;
    let service = inputs.decider.service(&scenario.service);
    let dependencies = service.map(|service| service.after.as_slice()).unwrap_or_default();
    let hold_reason = dependencies.iter().find_map(|service| match dependency_state(inputs, service, now) {
        DependencyState::Recovered => None,
        DependencyState::Recovering(detail) => {
            Some(Hold::AfterService { service: service.clone(), what: detail.to_string() })
        }
        DependencyState::Stuck(detail) => {
            Some(Hold::ServiceStuck { service: service.clone(), what: detail.to_string() })
        }
        DependencyState::Behind(cause) => Some(cause),
    });
    Guard::new(GuardName::After, hold_reason)
}

fn dependency_state(inputs: Inputs<'_>, service: &ServiceName, now: Now) -> DependencyState {
    let mut worst = DependencyState::Recovered;
    for (_, scenario) in inputs.decider.services().scenarios(inputs.settings, service) {
        let state = scenario_recovery_state(inputs, scenario, now);
        match state {
            DependencyState::Stuck(_) | DependencyState::Behind(_) => return state,
            DependencyState::Recovering(_) => worst = state,
            DependencyState::Recovered => {}
        }
    }
    worst
}

fn scenario_recovery_state(inputs: Inputs<'_>, scenario: &ScenarioSettings, now: Now) -> DependencyState {
    let Some(incident) = inputs.ledger.open_incident(&scenario.name) else {
        if has_left_region(inputs.ledger, scenario) {
            return DependencyState::Recovered;
        }
        // Scenarios are evaluated in turn, so one that has just failed may have no incident yet.
        if evaluate_condition(inputs, now, scenario).truth == Truth::True {
            // In a window it gets none.
            let window = maintenance_hold(inputs, scenario);
            return window.map_or(DependencyState::Recovering(DependencyProgress::Down), |hold| {
                DependencyState::Stuck(DependencyObstacle::Held(hold))
            });
        }
        // A dependency that is about to be declared down may have caused this service's outage.
        let doubt = in_doubt_probe(inputs.monitor, scenario, now.mono);
        return doubt.map_or(DependencyState::Recovered, |probe| {
            DependencyState::Recovering(DependencyProgress::InDoubt(probe.clone()))
        });
    };
    if let Some(run) = inputs.ledger.newest_run_of(incident) {
        let id = &run.id;
        match run.ended {
            Some((RunResult::Done, _)) => return DependencyState::Recovered,
            Some((RunResult::Aborted, _)) if run.counts() => {
                return DependencyState::Stuck(DependencyObstacle::RunAborted(id.clone()));
            }
            Some((RunResult::Aborted, _)) => {}
            // Post-recovery steps do not block dependents.
            None if run.is_recovered() => return DependencyState::Recovered,
            None if run.steps.iter().any(|step| matches!(step.state, StepState::Parked { .. })) => {
                return DependencyState::Stuck(DependencyObstacle::RunStopped(id.clone()));
            }
            None => return DependencyState::Recovering(DependencyProgress::Running(id.clone())),
        }
    }
    match &incident.policy_decision {
        // Another scenario of the service acts, or pages with the reason that it does not.
        Some(PolicyDecision::Hold(Hold::ExplainedBy { .. })) => DependencyState::Recovered,
        _ if incident.is_asked_despite_restraint() && incident.answered.is_none() => {
            DependencyState::Recovering(DependencyProgress::AwaitsApproval)
        }
        Some(PolicyDecision::Hold(cause @ Hold::ServiceStuck { .. })) => DependencyState::Behind(cause.clone()),
        Some(PolicyDecision::Hold(Hold::AfterService { service, .. })) => {
            DependencyState::Recovering(DependencyProgress::AwaitsService(service.clone()))
        }
        Some(PolicyDecision::Hold(reason)) if reason.pages() || *reason == Hold::NoPlan => {
            DependencyState::Stuck(DependencyObstacle::Held(reason.clone()))
        }
        Some(PolicyDecision::Alert) => DependencyState::Stuck(DependencyObstacle::AlertOnly),
        Some(PolicyDecision::AskApproval { .. }) => DependencyState::Recovering(DependencyProgress::AwaitsApproval),
        _ => DependencyState::Recovering(DependencyProgress::Down),
    }
}

/// Returns a probe of the scenario that has started to fail. A quorum gets the probe's fall time to form, so that a
/// probe that is down for only one vantage does not block dependents forever.
fn in_doubt_probe<'a>(monitor: &'a Monitor, scenario: &ScenarioSettings, now: MonoTime) -> Option<&'a ProbeName> {
    let is_failing = |index: &usize| {
        let detector = monitor.detector_at(*index);
        let since = monitor.in_doubt_since(*index, MonoTime::ZERO, now);
        (detector.in_doubt() && detector.first_bad().is_some())
            || since.is_some_and(|since| now < since + fall_budget(&detector.settings))
    };
    let subjects = scenario.when.subjects();
    let failing = subjects.iter().filter_map(|subject| monitor.index_of(&subject.probe)).find(is_failing);
    failing.map(|index| &monitor.detector_at(index).settings.name)
}

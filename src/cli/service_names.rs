//! Lets the name of a service stand for its scenario, its plan, its incident or its run.

use std::time::Duration;

use super::context::{Context, DEFAULT_ROW_LIMIT};
use super::exit::{Exit, Failure};
use super::options::Global;
use kernel::model::{Decision, HoldReason, PlanName, Settings};
use kernel::report::view::{RunView, ScenarioView, StatusView};

/// The time that a command which also works without the daemon waits for it.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of recent incidents or runs that are searched for those of a service.
const SEARCHED: usize = 10 * DEFAULT_ROW_LIMIT;

/// Returns the scenarios of a service that apply where it runs.
pub(crate) fn scenarios_of<'a>(view: &'a StatusView, service: &str) -> Vec<&'a ScenarioView> {
    let is_own = |scenario: &&ScenarioView| scenario.service.as_ref().is_some_and(|own| own.as_str() == service);
    view.scenarios.iter().filter(is_own).collect()
}

/// Returns the scenario of this name, or else the one that would fail the service over.
///
/// # Errors
/// Fails if the service has several, and nothing shows which is meant.
pub(crate) fn failover_scenario<'a>(view: &'a StatusView, name: &str) -> Result<Option<&'a ScenarioView>, Failure> {
    let named = |name: &str| view.scenarios.iter().find(|scenario| scenario.name.as_str() == name);
    if let Some(scenario) = named(name).or_else(|| named(view.placement(&name.into())?.scenario.as_str())) {
        return Ok(Some(scenario));
    }
    let mut candidates = scenarios_of(view, name);
    candidates.retain(|scenario| scenario.plan.is_some());
    if candidates.iter().copied().any(is_in_charge) {
        candidates.retain(|scenario| is_in_charge(scenario));
    }
    if candidates.len() > 1 {
        let names: Vec<&str> = candidates.iter().map(|scenario| scenario.name.as_str()).collect();
        return Err(Failure::usage(format!("{name} has several failovers; name one of: {}", names.join(", "))));
    }
    Ok(candidates.pop())
}

fn is_in_charge(scenario: &ScenarioView) -> bool {
    let is_handled = matches!(
        scenario.decision,
        Some(Decision::Hold(HoldReason::ExplainedBy { .. } | HoldReason::AlreadyRun { .. }))
    );
    scenario.incident.is_some() && !is_handled
}

/// Returns the plan that would fail a service over now, if the daemon responds.
pub(crate) async fn failover_plan(global: &Global, service: &str) -> Option<PlanName> {
    let context = Context::new(global).ok()?;
    let view = tokio::time::timeout(STATUS_TIMEOUT, context.client.status()).await.ok()?.ok()?;
    failover_scenario(&view, service).ok()??.plan.clone()
}

/// Returns the plan of this name, or the failover of this service. Without the daemon, that leaves its first region.
pub(crate) async fn plan_named(global: &Global, settings: &Settings, name: Option<&str>) -> Option<PlanName> {
    let name = name?;
    let mut own = settings.scenarios.iter().filter(|scenario| {
        scenario.service.as_str() == name && scenario.regions.as_ref().is_none_or(|pair| pair.is_initial)
    });
    match own.find_map(|scenario| scenario.plan.clone()) {
        Some(first) if settings.plan(&name.into()).is_none() => failover_plan(global, name).await.or(Some(first)),
        _ => Some(name.into()),
    }
}

/// True if the run belongs to the service, in any direction.
pub(crate) fn is_run_of(view: &StatusView, service: &str, run: &RunView) -> bool {
    scenarios_of(view, service).iter().any(|scenario| scenario.name == run.scenario)
        || view.placement(&service.into()).is_some_and(|placement| placement.dormant.contains(&run.scenario))
}

/// The ID that a command expects.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Wanted {
    OpenIncident,
    NewestIncident,
    ActiveRun,
    NewestRun,
}

/// Replaces the name of a service with an ID. Anything else is left for the command to accept or reject.
pub(crate) async fn resolve(global: &Global, name: &mut String, wanted: Wanted) -> Result<(), Failure> {
    if ["INC-", "EVT-", "RUN-"].iter().any(|prefix| name.starts_with(prefix)) {
        return Ok(());
    }
    let client = Context::new(global)?.client;
    let view = client.status().await?;
    let mut scenarios = scenarios_of(&view, name);
    if scenarios.is_empty() {
        return Ok(());
    }
    let run_among =
        |runs: &[RunView]| runs.iter().find(|run| is_run_of(&view, name, run)).map(|run| run.id.to_string());
    let (found, noun) = match wanted {
        Wanted::OpenIncident => {
            scenarios.sort_by_key(|scenario| (!is_in_charge(scenario), scenario.plan.is_none()));
            (scenarios.iter().find_map(|scenario| scenario.incident.as_ref()).map(ToString::to_string), "open incident")
        }
        Wanted::NewestIncident => {
            let mut incidents = client.newest_incidents(SEARCHED).await?.into_iter();
            let own = incidents.find(|incident| incident.service == scenarios[0].service);
            (own.map(|incident| incident.id.to_string()), "recent incident")
        }
        Wanted::ActiveRun => (run_among(view.active_runs()), "active run"),
        Wanted::NewestRun => (run_among(&client.newest_runs(SEARCHED).await?), "recent run"),
    };
    *name = found.ok_or_else(|| Failure::new(Exit::Failed, "not_found", format!("{name} has no {noun}")))?;
    Ok(())
}

//! Predicts when each service of a regional event is back if all that need an approval get it now.

use std::collections::HashMap;
use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::placement::observe::delays::Delays;
use crate::decide::policy::plan_duration;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::{Now, ServiceName};
use crate::plan::critical_path_total;
use crate::plan::recovery_schedule::{Failover, schedule};
use crate::report::event_summary::principal_incidents;

/// A service's predicted recovery, counted from now.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Forecast {
    pub(crate) wave: usize,
    pub(crate) starts_in: Duration,
    pub(crate) back_in: Duration,
}

/// Returns the forecast for each service of these incidents that has a plan.
pub(crate) fn forecast(inputs: Inputs<'_>, now: Now, incidents: &[&Incident]) -> HashMap<ServiceName, Forecast> {
    let principals = principal_incidents(incidents);
    let failovers: Vec<Failover<'_>> =
        principals.into_values().filter_map(|incident| remaining_failover(inputs, now, incident)).collect();
    let scheduled = schedule(&failovers, inputs.settings.failovers_at_once).into_iter().map(|(index, recovery)| {
        let starts_in = recovery.back.saturating_sub(failovers[index].plan);
        let mut back_in = recovery.back;
        if !failovers[index].plan.is_zero() {
            let plan = recovery.scenario.plan.as_ref().and_then(|plan| inputs.settings.plan(plan));
            back_in += plan.map(|plan| Delays::of(inputs, recovery.scenario).expected(plan)).unwrap_or_default();
        }
        (recovery.scenario.service.clone(), Forecast { wave: recovery.wave, starts_in, back_in })
    });
    scheduled.collect()
}

/// Returns the time left to start a service's failover, if the services that wait for it are to meet their RTOs.
pub(crate) fn time_for_dependents(inputs: Inputs<'_>, now: Now, service: &ServiceName) -> Option<Duration> {
    if inputs.settings.failovers_at_once.is_none() && !inputs.decider.has_dependencies {
        return None;
    }
    if let Some((at, times)) = &*inputs.decider.times_for_dependents.borrow()
        && *at == now.mono
    {
        return times.get(service).copied();
    }
    let times = times_for_dependents(inputs, now);
    let time = times.get(service).copied();
    inputs.decider.times_for_dependents.replace(Some((now.mono, times)));
    time
}

fn times_for_dependents(inputs: Inputs<'_>, now: Now) -> HashMap<ServiceName, Duration> {
    let open: Vec<&Incident> = inputs.ledger.open_incidents().collect();
    let with_safety = |incident| {
        let failover = remaining_failover(inputs, now, incident)?;
        let plan = failover.plan.saturating_mul(inputs.settings.safety_percent) / 100;
        Some((incident, Failover { lead_time: Duration::ZERO, plan, ..failover }))
    };
    let (incidents, failovers): (Vec<&Incident>, Vec<_>) =
        principal_incidents(&open).into_values().filter_map(with_safety).unzip();
    let mut times: HashMap<ServiceName, Duration> = HashMap::new();
    // Backwards, a service comes after all that wait for it.
    for (index, recovery) in schedule(&failovers, inputs.settings.failovers_at_once).into_iter().rev() {
        let (scenario, incident) = (recovery.scenario, incidents[index]);
        let latest = scenario.rto.get().saturating_sub(recovery.back);
        let elapsed =
            inputs.times.since_outage(&incident.id, now.mono).unwrap_or(now.wall.since(incident.outage_start));
        // An RTO that no answer could have met must not take the others' time.
        let could_be_met = latest >= incident.opened.since(incident.outage_start) + scenario.confirm_for.get();
        let counts = recovery.is_late && could_be_met && !failovers[index].plan.is_zero();
        let own = counts.then(|| latest.saturating_sub(elapsed));
        let Some(time) = own.into_iter().chain(times.get(&scenario.service).copied()).min() else { continue };
        for service in failovers[index].after.iter().chain([&scenario.service]) {
            times.entry(service.clone()).and_modify(|known| *known = time.min(*known)).or_insert(time);
        }
    }
    // Under a limit, any service may wait for any other.
    if let Some(least) = times.values().copied().min().filter(|_| inputs.settings.failovers_at_once.is_some()) {
        return failovers.iter().map(|failover| (failover.scenario.service.clone(), least)).collect();
    }
    times
}

fn remaining_failover<'a>(inputs: Inputs<'a>, now: Now, incident: &Incident) -> Option<Failover<'a>> {
    let index = inputs.decider.scenario_index(&incident.scenario)?;
    let scenario = &inputs.settings.scenarios[index];
    let plan = inputs.settings.plan(scenario.plan.as_ref()?)?;
    let run = inputs.ledger.newest_run_of(incident);
    let (lead_time, plan) = match run.filter(|run| run.ended.is_none()) {
        _ if incident.recovered_at(run).is_some() => (Duration::ZERO, Duration::ZERO),
        Some(run) => (Duration::ZERO, remaining_duration(inputs.ledger, run)),
        None => {
            let confirmed = inputs.decider.state(index).met_since.unwrap_or(now.mono) + scenario.confirm_for.get();
            (confirmed.since(now.mono), plan_duration(inputs.ledger, plan))
        }
    };
    let after = inputs.decider.service(&scenario.service).map(|service| service.after.as_slice()).unwrap_or_default();
    Some(Failover { scenario, lead_time, plan, after })
}

/// Returns the critical path of a run's unfinished steps.
fn remaining_duration(ledger: &Ledger, run: &RunLedger) -> Duration {
    critical_path_total(&run.plan, |step| match run.step_index(&step.name) {
        Some(index) if run.steps[index].is_finished() => Duration::ZERO,
        _ => ledger.expected_time(&run.plan.name, step),
    })
}

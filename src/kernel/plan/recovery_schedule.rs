//! Predicts each service's recovery time if all fail at once. Services may wait for their dependencies
//! (`[services.NAME] after`) or for the concurrency limit (`policy.failovers_at_once`).

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, HashSet};
use std::time::Duration;

use crate::model::{ScenarioSettings, ServiceName, Settings};
use crate::plan::{RecoveryBudget, recovery_budgets};

/// A service that recovers later than it would alone.
#[derive(Clone, Debug, PartialEq)]
pub struct DelayedRecovery<'s> {
    /// The scenario that fails the service over.
    pub scenario: &'s ScenarioSettings,
    /// Maximum time from the start of the outage to the recovery.
    pub back: Duration,
    /// The last dependency that it waits for; `None` if it waits for the concurrency limit.
    pub after: Option<&'s ServiceName>,
}

/// A service's predicted recovery.
#[derive(Clone, Debug, PartialEq)]
pub struct ScheduledRecovery<'s> {
    /// The scenario that fails the service over.
    pub scenario: &'s ScenarioSettings,
    /// Maximum time from the start of the outage to the recovery.
    pub back: Duration,
    /// The last dependency that it waits for.
    pub after: Option<&'s ServiceName>,
    /// The recovery wave; wave 1 has no dependencies.
    pub wave: usize,
    /// True if the service recovers later than it would alone.
    pub is_late: bool,
}

/// The scenario that fails a service over, with its durations.
pub(crate) struct Failover<'s> {
    pub(crate) scenario: &'s ScenarioSettings,
    /// The time until the plan can start, apart from dependencies.
    pub(crate) lead_time: Duration,
    pub(crate) plan: Duration,
    pub(crate) after: &'s [ServiceName],
}

/// Returns the services that recover later than they would alone, in scenario order.
pub fn delayed_recoveries(settings: &Settings) -> Vec<DelayedRecovery<'_>> {
    // Without dependencies or a concurrency limit, no service waits.
    if settings.failovers_at_once.is_none() && settings.services.iter().all(|service| service.after.is_empty()) {
        return Vec::new();
    }
    let late =
        schedule_recoveries(settings, &recovery_budgets(settings)).into_iter().filter(|recovery| recovery.is_late);
    late.map(|ScheduledRecovery { scenario, back, after, .. }| DelayedRecovery { scenario, back, after }).collect()
}

/// Returns each service's recovery, in scenario order. `budgets` holds the recovery budget of each scenario.
pub fn schedule_recoveries<'s>(
    settings: &'s Settings,
    budgets: &[Option<RecoveryBudget>],
) -> Vec<ScheduledRecovery<'s>> {
    let dependencies: HashMap<&ServiceName, &[ServiceName]> =
        settings.services.iter().map(|service| (&service.name, service.after.as_slice())).collect();
    let mut seen: HashSet<&ServiceName> = HashSet::new();
    let mut failovers: Vec<Failover<'_>> = Vec::new();
    for (scenario, budget) in settings.scenarios.iter().zip(budgets) {
        let Some(budget) = budget else { continue };
        // The prediction is for the region in which a service starts.
        let is_way_back = scenario.regions.as_ref().is_some_and(|pair| !pair.is_initial);
        if is_way_back || !seen.insert(&scenario.service) {
            continue;
        }
        let after = dependencies.get(&scenario.service).copied().unwrap_or_default();
        let lead_time = budget.total.saturating_sub(budget.plan_with_safety);
        failovers.push(Failover { scenario, lead_time, plan: budget.plan_with_safety, after });
    }
    let mut scheduled = schedule(&failovers, settings.failovers_at_once);
    scheduled.sort_by_key(|(index, _)| *index);
    scheduled.into_iter().map(|(_, recovery)| recovery).collect()
}

/// Starts each failover as soon as its dependencies have recovered and a slot is free. Returns the recoveries
/// with their positions in `failovers`, which has at most one for each service.
pub(crate) fn schedule<'s>(
    failovers: &[Failover<'s>],
    concurrency: Option<u32>,
) -> Vec<(usize, ScheduledRecovery<'s>)> {
    let indices: HashMap<&ServiceName, usize> =
        failovers.iter().enumerate().map(|(index, failover)| (&failover.scenario.service, index)).collect();
    let mut unmet_dependencies: Vec<usize> = Vec::with_capacity(failovers.len());
    let mut dependents: Vec<Vec<usize>> = vec![Vec::new(); failovers.len()];
    for (index, failover) in failovers.iter().enumerate() {
        let needed: Vec<usize> = failover.after.iter().filter_map(|service| indices.get(service).copied()).collect();
        needed.iter().for_each(|dependency| dependents[*dependency].push(index));
        unmet_dependencies.push(needed.len());
    }
    let mut ready: BinaryHeap<Reverse<(Duration, usize)>> = (0..failovers.len())
        .filter(|index| unmet_dependencies[*index] == 0)
        .map(|index| Reverse((failovers[index].lead_time, index)))
        .collect();
    let mut free: BinaryHeap<Reverse<Duration>> = concurrency
        .into_iter()
        .flat_map(|limit| (0..limit as usize).take(failovers.len()))
        .map(|_| Reverse(Duration::ZERO))
        .collect();
    let mut waits_for: Vec<Option<&'s ServiceName>> = vec![None; failovers.len()];
    let mut wave = vec![1; failovers.len()];
    let mut recoveries = Vec::with_capacity(failovers.len());
    while let Some(Reverse((ready_at, index))) = ready.pop() {
        let start = free.pop().map_or(ready_at, |Reverse(free)| free.max(ready_at));
        let back = start.saturating_add(failovers[index].plan);
        if concurrency.is_some() {
            free.push(Reverse(back));
        }
        let is_late = start > failovers[index].lead_time;
        let after = if is_late && start == ready_at { waits_for[index] } else { None };
        recoveries.push((
            index,
            ScheduledRecovery { scenario: failovers[index].scenario, back, after, wave: wave[index], is_late },
        ));
        for next in std::mem::take(&mut dependents[index]) {
            unmet_dependencies[next] -= 1;
            // The dependency that recovers last is the one that it waits for.
            waits_for[next] = Some(&failovers[index].scenario.service);
            wave[next] = wave[next].max(wave[index] + 1);
            if unmet_dependencies[next] == 0 {
                ready.push(Reverse((failovers[next].lead_time.max(back), next)));
            }
        }
    }
    recoveries
}

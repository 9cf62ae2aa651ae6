//! Selects the plans to check between two rounds: those of a service whose roles have changed, those whose result
//! decides protection and is getting old, and those that have failed recently. A change to one service thus costs the
//! calls of that service alone.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use super::results::Results;
use super::situation::{Situation, situation};
use crate::readiness::ReadinessConfig;
use kernel::model::{PlanName, Readiness, ScenarioName};
use kernel::report::view::StatusView;

/// The age at which a result is renewed. At the default interval, a round comes first.
const RENEW_AFTER: Duration = Duration::from_secs(340);
/// The interval at which the API of a lost pilot light is asked.
const PILOT_LIGHT_INTERVAL: Duration = Duration::from_secs(10);

/// True if a run is changing what the plan's check would read.
pub(super) fn is_disturbed(config: &ReadinessConfig, status: &StatusView, plan: &PlanName) -> bool {
    let is_moving = |name| status.scenario(name).is_some_and(|view| situation(status, view) == Situation::Moving);
    status.run.is_some()
        && (status.active_runs().iter().any(|run| run.plan == *plan)
            || config.scenarios_naming(plan).any(|scenario| {
                is_moving(status.placement(&scenario.service).map_or(&scenario.name, |placement| &placement.scenario))
            }))
}

/// The plans that wait for a renewal, in order.
#[derive(Default)]
pub(super) struct Renewals {
    situations: HashMap<ScenarioName, Situation>,
    queue: VecDeque<PlanName>,
    /// For each of them, the last time at which there was a reason for it.
    queued: HashMap<PlanName, Instant>,
}

impl Renewals {
    /// Queues the plans that this status makes due.
    pub(super) fn update(&mut self, config: &ReadinessConfig, status: &StatusView, results: &Results) {
        let before = std::mem::take(&mut self.situations);
        for scenario in &status.scenarios {
            let Some(plan) = &scenario.plan else { continue };
            let (current, last) = (situation(status, scenario), results.summary(plan));
            self.situations.insert(scenario.name.clone(), current);
            if current == Situation::Moving || (last.is_none() && results.rounds == 0) {
                continue;
            }
            let age = last.map_or(Duration::MAX, |last| status.at.since(last.at));
            let has_changed = before.get(&scenario.name) != Some(&current);
            // A check just before an outage was detected has blamed the standby for it.
            let has_failed = last.is_some_and(|last| matches!(last.verdict, Readiness::NotReady { .. }));
            match current {
                Situation::Steady { .. } if has_changed => {
                    self.push_related(config, plan);
                    // Until it is renewed, a failure from before the change keeps the service unprotected.
                    if has_failed {
                        self.move_to_front(plan);
                    }
                }
                Situation::Outage if has_changed && has_failed => self.push(plan),
                _ if age >= RENEW_AFTER => {
                    self.push(plan);
                    config.ways_back.get(plan).into_iter().for_each(|reprotect| self.push(reprotect));
                }
                _ if age >= PILOT_LIGHT_INTERVAL && results.is_pilot_light_away(config, status, scenario) => {
                    self.push(plan)
                }
                _ => {}
            }
        }
        // One at a time, and none beside a run, so that a fleet of failing plans leaves the APIs to the others.
        if self.is_empty()
            && status.run.is_none()
            && let Some(oldest) = results.due_retries(status.at).min_by_key(|result| result.at)
        {
            self.push(&oldest.plan);
        }
    }

    /// True if a scenario of this plan was steady at the last update. If none was, the plan is renewed when one is.
    pub(super) fn is_steady(&self, config: &ReadinessConfig, plan: &PlanName) -> bool {
        config.scenarios_naming(plan).any(|own| self.situations.get(&own.name).is_some_and(|last| last.is_steady()))
    }

    /// Queues a failover plan, and the other plans of its direction and of the opposite one.
    pub(super) fn push_related(&mut self, config: &ReadinessConfig, failover: &PlanName) {
        let directions = [failover].into_iter().chain(config.ways_back.get(failover));
        for scenario in directions.flat_map(|plan| config.scenarios_naming(plan)) {
            let own = [&scenario.plan, &scenario.failback].into_iter().flatten();
            own.chain(scenario.regions.iter().flat_map(|pair| pair.plans())).for_each(|plan| self.push(plan));
        }
    }

    fn push(&mut self, plan: &PlanName) {
        if self.queued.insert(plan.clone(), Instant::now()).is_none() {
            self.queue.push_back(plan.clone());
        }
    }

    fn move_to_front(&mut self, plan: &PlanName) {
        let position = self.queue.iter().rposition(|queued| queued == plan);
        if let Some(plan) = position.and_then(|position| self.queue.remove(position)) {
            self.queue.push_front(plan);
        }
    }

    /// Returns the next plan, and the time before which nothing may have been read for its check.
    pub(super) fn pop(&mut self) -> Option<(PlanName, Instant)> {
        self.queued.remove_entry(&self.queue.pop_front()?)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}

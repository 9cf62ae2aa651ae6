//! Derives the state of each service from a snapshot: where it runs, whether it is down, and when it is back.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use serde::Serialize;

use super::elements::Tone;
use super::runs::schedule::{expected_end, is_clean_up, is_stopped};
use crate::console::snapshot::{SHOW_FINISHED_FOR, Snapshot};
use kernel::model::{Decision, HoldReason, RegionName, RunId, RunResult, ScenarioName, Truth, WallTime};
use kernel::report::protection::Unprotected;
use kernel::report::view::{
    ClaimView, EventMember, MemberState, PlacementView, RunView, ScenarioView, ServiceClaims, StandbyState,
};

/// The state of a service, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    /// Two databases accept writes.
    Split,
    /// Its run waits for an operator.
    Stopped,
    /// It is down, and a guard or a denial prevents the failover.
    Blocked,
    Down,
    /// It is down, and fails over when its turn comes.
    Queued,
    Moving,
    /// It is up, and has a run that is no failover or switchover.
    Running,
    Unknown,
    Unprotected,
    /// It is protected, with a claim that is not proved.
    Unproved,
    /// It has recently been failed over.
    Back,
    Up,
}

impl State {
    pub(super) fn tone(self) -> Tone {
        match self {
            Self::Split | Self::Stopped | Self::Blocked | Self::Down | Self::Queued => Tone::Bad,
            Self::Moving | Self::Running => Tone::Busy,
            Self::Unknown | Self::Unprotected => Tone::Warn,
            Self::Unproved | Self::Back | Self::Up => Tone::Good,
        }
    }

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Split => "two primaries",
            Self::Stopped => "stopped",
            Self::Blocked => "blocked",
            Self::Down => "down",
            Self::Queued => "queued",
            Self::Moving => "moving",
            Self::Running => "in a run",
            Self::Unknown => "unknown",
            Self::Unprotected => "unprotected",
            Self::Unproved => "protected, not proved",
            Self::Back => "back",
            Self::Up => "protected",
        }
    }
}

pub(super) struct Service<'a> {
    pub(super) name: &'a str,
    /// The scenario that is down, or else the one that would fail the service over.
    pub(super) scenario: &'a ScenarioView,
    pub(super) state: State,
    pub(super) is_down: bool,
    /// The region in which it runs.
    pub(super) region: Option<&'a RegionName>,
    /// Its depth in the order of `after`, from 1.
    pub(super) wave: usize,
    /// Its active run, or else its newest one that was no drill.
    pub(super) run: Option<&'a RunView>,
    pub(super) member: Option<&'a EventMember>,
    pub(super) placement: Option<&'a PlacementView>,
    /// The time of the failover that moved it to where it runs.
    pub(super) moved: Option<WallTime>,
    pub(super) unprotected: Option<&'a Unprotected>,
    pub(super) claims: Option<&'a ServiceClaims>,
    /// While it is down: the time at which it is expected back, if that depends on nothing but an approval.
    pub(super) expected_back: Option<WallTime>,
}

pub(super) struct Fleet<'a> {
    /// The most severe first.
    pub(super) services: Vec<Service<'a>>,
    by_name: HashMap<&'a str, usize>,
    by_scenario: HashMap<&'a ScenarioName, usize>,
}

/// Returns true if this guard blocks the scenario.
pub(super) fn is_blocked_by(scenario: &ScenarioView, guard_name: &str) -> bool {
    scenario.guards.iter().any(|guard| !guard.passes && guard.name == guard_name)
}

/// Returns true if the scenario's outage is one of the service. That of a region which it has left is not.
fn is_outage(scenario: &ScenarioView, failed_over: &HashSet<&ScenarioName>) -> bool {
    let is_former_side = match &scenario.decision {
        Some(Decision::Hold(HoldReason::AlreadyRun { left: true, .. })) => true,
        Some(Decision::Hold(HoldReason::AlreadyRun { .. })) => failed_over.contains(&scenario.name),
        Some(Decision::Hold(HoldReason::ExplainedBy { scenario, .. })) => failed_over.contains(scenario),
        _ => failed_over.contains(&scenario.name) && is_blocked_by(scenario, "already_run"),
    };
    scenario.incident.is_some() && !is_former_side
}

impl<'a> Fleet<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, now: WallTime) -> Self {
        let status = &*snapshot.status;
        let failed_over: HashSet<&ScenarioName> = status.moved.iter().map(|moved| &moved.scenario).collect();
        let mut fleet = Self { services: Vec::new(), by_name: HashMap::new(), by_scenario: HashMap::new() };
        for scenario in &status.scenarios {
            let placement = scenario.service.as_ref().and_then(|name| status.placement(name));
            fleet.add(scenario, placement, &failed_over);
        }
        for protection in &status.protection {
            fleet.update(protection.service.as_str(), |service| service.unprotected = protection.unprotected.as_ref());
        }
        for claims in snapshot.claims.iter().flat_map(|all| all.iter()) {
            fleet.update(claims.service.as_str(), |service| service.claims = Some(claims));
        }
        for moved in &status.moved {
            fleet.update(moved.service.as_str(), |service| {
                if service.placement.is_none() {
                    (service.moved, service.region) = (Some(moved.since), moved.region.as_ref());
                }
            });
        }
        // The status comes last, because the records are older if the event loop is busy.
        for member in snapshot.records.event.iter().chain(&status.events).flat_map(|event| &event.members) {
            fleet.update(member.service.as_str(), |service| {
                if !service.is_down || service.scenario.incident.as_ref() == Some(&member.incident) {
                    service.member = Some(member);
                }
            });
        }
        let planned: HashMap<&RunId, bool> = snapshot.records.runs.iter().map(|run| (&run.id, run.planned)).collect();
        for placement in &status.placements {
            // If the run is not among the newest, a region that has not returned shows that it was a failover.
            let has_lost_region = || placement.standbys.iter().any(|standby| standby.state != StandbyState::Ready);
            let is_failover = |run: &RunId| planned.get(run).map_or_else(has_lost_region, |is_planned| !is_planned);
            if placement.moved_by.as_ref().is_some_and(is_failover) {
                fleet.update(placement.service.as_str(), |service| service.moved = placement.since);
            }
        }
        let finished = snapshot.records.runs.iter().filter(|run| run.ended.is_some());
        let finished_ids: HashSet<&RunId> = finished.clone().map(|run| &run.id).collect();
        let active = status.active_runs().iter().filter(|run| !finished_ids.contains(&run.id));
        for run in active.chain(finished).filter(|run| run.drill_on.is_none() && !is_clean_up(run)) {
            if let Some(index) = fleet.by_scenario.get(&run.scenario) {
                fleet.services[*index].run.get_or_insert(run);
            }
        }
        let requested = status.requests.iter().filter(|request| request.denied_by.is_none());
        for asked in requested.flat_map(|request| &request.services).filter(|asked| asked.blocked.is_none()) {
            fleet.update(asked.service.as_str(), |service| service.expected_back = Some(now + asked.back_in.get()));
        }
        fleet.services.iter_mut().for_each(|service| service.settle(now, now.since(status.at)));
        fleet.assign_waves();
        fleet
    }

    fn add(
        &mut self,
        scenario: &'a ScenarioView,
        placement: Option<&'a PlacementView>,
        failed_over: &HashSet<&ScenarioName>,
    ) {
        let name = scenario.service.as_ref().map_or(scenario.name.as_str(), |service| service.as_str());
        let index = *self.by_name.entry(name).or_insert(self.services.len());
        self.by_scenario.insert(&scenario.name, index);
        if index == self.services.len() {
            self.by_scenario
                .extend(placement.iter().flat_map(|placement| &placement.dormant).map(|name| (name, index)));
            self.services.push(Service {
                name,
                scenario,
                state: State::Up,
                is_down: false,
                region: placement.map(|placement| &placement.active),
                wave: 1,
                run: None,
                member: None,
                placement,
                moved: None,
                unprotected: None,
                claims: None,
                expected_back: None,
            });
        }
        let service = &mut self.services[index];
        let relevance = |scenario: &ScenarioView| {
            let is_covered = matches!(scenario.decision, Some(Decision::Hold(HoldReason::ExplainedBy { .. })));
            let is_target = placement.is_some_and(|placement| placement.scenario == scenario.name);
            (is_outage(scenario, failed_over), !is_covered, is_target, scenario.plan.is_some())
        };
        if relevance(scenario) > relevance(service.scenario) {
            service.scenario = scenario;
        }
        service.is_down |= is_outage(scenario, failed_over);
        service.region = service.region.or(scenario.region.as_ref());
        if scenario.two_primaries.is_some() {
            service.state = State::Split;
        } else if scenario.incident.is_none() && scenario.truth != Truth::False {
            // A follower, or a member without a leader, may see an outage that is not yet an incident.
            service.state = service.state.min(State::Unknown);
        }
    }

    fn update(&mut self, name: &str, change: impl FnOnce(&mut Service<'a>)) {
        if let Some(index) = self.by_name.get(name) {
            change(&mut self.services[*index]);
        }
    }

    /// Numbers the waves in topological order. The configuration has no cycle.
    fn assign_waves(&mut self) {
        let mut dependents = vec![Vec::new(); self.services.len()];
        let mut waiting = vec![0_usize; self.services.len()];
        for (index, service) in self.services.iter().enumerate() {
            for dependency in service.scenario.after.iter().filter_map(|name| self.by_name.get(name.as_str())) {
                dependents[*dependency].push(index);
                waiting[index] += 1;
            }
        }
        let mut ready: Vec<usize> = (0..waiting.len()).filter(|index| waiting[*index] == 0).collect();
        while let Some(index) = ready.pop() {
            for &dependent in &dependents[index] {
                self.services[dependent].wave = self.services[dependent].wave.max(self.services[index].wave + 1);
                waiting[dependent] -= 1;
                if waiting[dependent] == 0 {
                    ready.push(dependent);
                }
            }
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&Service<'a>> {
        self.by_name.get(name).map(|index| &self.services[*index])
    }

    pub(super) fn of_scenario(&self, name: &ScenarioName) -> Option<&Service<'a>> {
        self.by_scenario.get(name).map(|index| &self.services[*index])
    }
}

impl<'a> Service<'a> {
    pub(super) fn active_run(&self) -> Option<&'a RunView> {
        self.run.filter(|run| run.ended.is_none())
    }

    /// Returns the first claim that is not proved, if the service is protected.
    pub(super) fn unproved(&self) -> Option<&'a ClaimView> {
        self.claims.filter(|_| self.unprotected.is_none())?.unproved().next()
    }

    /// Returns the service that it waits for, if that needs an operator.
    pub(super) fn stuck_behind(&self) -> Option<&'a str> {
        match &self.scenario.decision {
            Some(Decision::Hold(HoldReason::ServiceStuck { service, .. })) => Some(service.as_str()),
            _ => None,
        }
    }

    /// Returns the region to which its switchover runs, or will run when its turn comes.
    pub(super) fn switching_to(&self) -> Option<&'a RegionName> {
        self.placement?.switching_to.as_ref()
    }

    /// Returns the start of its outage and the end of its RTO.
    pub(super) fn outage(&self) -> Option<(WallTime, WallTime)> {
        let of_scenario = if self.is_down { self.scenario.outage_start.zip(self.scenario.deadline) } else { None };
        of_scenario.or(self.run.filter(|run| !run.planned).map(|run| (run.outage_start, run.deadline)))
    }

    /// Derives the state from what has been collected.
    fn settle(&mut self, now: WallTime, status_age: Duration) {
        let (run, member) = (self.active_run(), self.member.map(|member| member.state));
        // The roles of the regions change before the failover has ended, and its scenario is dormant from then on.
        let is_leaving = |run: &RunView| {
            !run.planned && self.placement.is_some_and(|placement| placement.dormant.contains(&run.scenario))
        };
        // The last steps of a run may follow the recovery.
        let is_restored = run.is_some() && member == Some(MemberState::Back);
        self.is_down = (self.is_down || run.is_some_and(is_leaving)) && !is_restored;
        let is_switching = self.switching_to().is_some();
        let is_recent = |at: WallTime| now.since(at) < SHOW_FINISHED_FOR;
        let has_recovered = self.moved.is_some_and(is_recent)
            || self.run.is_some_and(|run| {
                run.incident.is_some()
                    && !run.planned
                    && run.result == Some(RunResult::Done)
                    && run.ended.is_some_and(is_recent)
            });
        let state = match run {
            Some(run) if is_stopped(run) => State::Stopped,
            Some(_) if self.is_down || is_switching => State::Moving,
            Some(_) => State::Running,
            None if self.is_down => self.waiting_state(),
            None if has_recovered => State::Back,
            None if self.unprotected.is_some() => State::Unprotected,
            None if self.unproved().is_some() => State::Unproved,
            None => State::Up,
        };
        self.state = self.state.min(state);
        let predicted = self.member.and_then(|member| member.back);
        self.expected_back = match state {
            State::Moving => predicted.or_else(|| run.map(|run| expected_end(run, now))),
            // The status predicts a start at its own time, which may be seconds ago.
            State::Down | State::Queued if self.member.is_some() => predicted.map(|at| at + status_age),
            State::Down | State::Queued => self.expected_back.or(Some(now + self.scenario.budget.get())),
            _ => None,
        };
    }

    fn waiting_state(&self) -> State {
        let member = self.member.map(|member| member.state);
        match &self.scenario.decision {
            _ if member == Some(MemberState::Denied) => State::Blocked,
            Some(Decision::Act) => State::Queued,
            Some(Decision::Hold(
                HoldReason::AfterService { .. } | HoldReason::ServiceStuck { .. } | HoldReason::TooManyAtOnce { .. },
            )) if self.expected_back.is_none() => State::Queued,
            Some(Decision::Hold(
                HoldReason::AfterService { .. }
                | HoldReason::ServiceStuck { .. }
                | HoldReason::TooManyAtOnce { .. }
                | HoldReason::Confirming { .. }
                | HoldReason::Correlating { .. }
                | HoldReason::RunActive { .. }
                | HoldReason::NoAnswer
                | HoldReason::NoQuorum { .. },
            ))
            | Some(Decision::AskApproval { .. })
            | None => State::Down,
            // An approval overrules these.
            Some(Decision::Hold(
                HoldReason::CoolDown { .. } | HoldReason::FailoverLimit { .. } | HoldReason::Flapping { .. },
            )) if self.expected_back.is_some() => State::Down,
            Some(Decision::Hold(_) | Decision::Alert) => State::Blocked,
        }
    }
}

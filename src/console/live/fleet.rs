//! Adds to the kernel's status of each service what only the console shows: its recent past, its claims and its wave.

use std::collections::HashMap;

use serde::Serialize;

use super::elements::Tone;
use crate::console::snapshot::{SHOW_FINISHED_FOR, Snapshot};
use kernel::model::{Decision, HoldReason, RegionName, RunId, RunResult, ScenarioName, WallTime};
use kernel::report::run_schedule::is_clean_up;
use kernel::report::service_status::{Activity, ServiceStatus, ServiceStatuses};
use kernel::report::view::{ClaimView, RunView, ServiceClaims, StandbyState};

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
    status: ServiceStatus<'a>,
    pub(super) state: State,
    /// Its depth in the order of `after`, from 1.
    pub(super) wave: usize,
    /// Its active run, or else its newest one that was no drill.
    pub(super) run: Option<&'a RunView>,
    /// The time of the failover that moved it to where it runs.
    pub(super) moved: Option<WallTime>,
    pub(super) claims: Option<&'a ServiceClaims>,
}

impl<'a> std::ops::Deref for Service<'a> {
    type Target = ServiceStatus<'a>;

    fn deref(&self) -> &Self::Target {
        &self.status
    }
}

pub(super) struct Fleet<'a> {
    /// The most severe first.
    pub(super) services: Vec<Service<'a>>,
    by_name: HashMap<&'a str, usize>,
    by_scenario: HashMap<&'a ScenarioName, usize>,
}

impl<'a> Fleet<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, now: WallTime) -> Self {
        let (status, records) = (&*snapshot.status, &*snapshot.records);
        let ServiceStatuses { all, by_name, by_scenario } = ServiceStatuses::at(status, records.event.as_ref(), now);
        let service = |status: ServiceStatus<'a>| Service {
            run: status.activity.run(),
            status,
            state: State::Up,
            wave: 1,
            moved: None,
            claims: None,
        };
        let mut fleet = Self { services: all.into_iter().map(service).collect(), by_name, by_scenario };
        for claims in snapshot.claims.iter().flat_map(|all| all.iter()) {
            fleet.update(claims.service.as_str(), |service| service.claims = Some(claims));
        }
        for moved in status.moved.iter().filter(|moved| status.placement(&moved.service).is_none()) {
            fleet.update(moved.service.as_str(), |service| service.moved = Some(moved.since));
        }
        let planned: HashMap<&RunId, bool> = records.runs.iter().map(|run| (&run.id, run.planned)).collect();
        for placement in &status.placements {
            // If the run is not among the newest, a region that has not returned shows that it was a failover.
            let has_lost_region = || placement.standbys.iter().any(|standby| standby.state != StandbyState::Ready);
            let is_failover = |run: &RunId| planned.get(run).map_or_else(has_lost_region, |is_planned| !is_planned);
            if placement.moved_by.as_ref().is_some_and(is_failover) {
                fleet.update(placement.service.as_str(), |service| service.moved = placement.since);
            }
        }
        for run in records.runs.iter().filter(|run| run.ended.is_some() && run.drill_on.is_none() && !is_clean_up(run))
        {
            if let Some(index) = fleet.by_scenario.get(&run.scenario) {
                fleet.services[*index].run.get_or_insert(run);
            }
        }
        fleet.services.iter_mut().for_each(|service| service.state = service.shown_state(now));
        fleet.assign_waves();
        fleet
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

    /// Returns the start of its outage and the end of its RTO, or else those of its last one.
    pub(super) fn rto_period(&self) -> Option<(WallTime, WallTime)> {
        let present = self.outage.and_then(|outage| Some((outage.since, outage.deadline?)));
        present.or(self.run.filter(|run| !run.planned).map(|run| (run.outage_start, run.deadline)))
    }

    fn has_recently_recovered(&self, now: WallTime) -> bool {
        let is_recent = |at: WallTime| now.since(at) < SHOW_FINISHED_FOR;
        let is_recovery =
            |run: &&RunView| run.incident.is_some() && !run.planned && run.result == Some(RunResult::Done);
        self.moved.is_some_and(is_recent)
            || self.run.filter(is_recovery).and_then(|run| run.ended).is_some_and(is_recent)
    }

    fn shown_state(&self, now: WallTime) -> State {
        match self.activity {
            _ if self.has_two_primaries => State::Split,
            Activity::Stopped(_) => State::Stopped,
            Activity::Blocked => State::Blocked,
            Activity::Waiting => State::Down,
            Activity::Queued => State::Queued,
            Activity::Moving(_) | Activity::HeldUp(..) | Activity::Suspended(..) => State::Moving,
            Activity::Running(_) => State::Running,
            Activity::Idle if self.is_unclear => State::Unknown,
            Activity::Idle if self.has_recently_recovered(now) => State::Back,
            Activity::Idle if self.unprotected.is_some() => State::Unprotected,
            Activity::Idle if self.unproved().is_some() => State::Unproved,
            Activity::Idle => State::Up,
        }
    }
}

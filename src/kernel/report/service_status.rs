//! The one view of each service: where it runs, whether its customers are served, what is being done, what holds that
//! up, and when it is expected back.
//!
//! `services`, `status`, the console and the metrics word this, and derive none of it themselves. It is made from a
//! [`StatusView`] alone, so a client gets the same answer as the daemon, also from a member that does not lead.

use std::collections::{HashMap, HashSet};

use crate::model::response::guard_name::GuardName;
use crate::model::{Decision, HoldReason, RegionName, ScenarioName, Truth, WallTime};
use crate::report::run_schedule::{Standstill, Suspension, expected_end, is_clean_up, is_stopped, standstill};
use crate::report::view::protection::Unprotected;
use crate::report::view::{
    EventMember, EventView, MemberState, PlacementView, RunView, ScenarioView, StatusView, StepView,
};
use crate::wording::names::{Procedure, is_return_plan};

/// A service, or a scenario that belongs to none.
#[derive(Debug)]
#[doc(hidden)]
pub struct ServiceStatus<'a> {
    pub name: &'a str,
    /// The scenario that is down, or else the one that would fail the service over.
    pub scenario: &'a ScenarioView,
    pub placement: Option<&'a PlacementView>,
    /// The region in which it runs. During a move, that changes at the promotion.
    pub region: Option<&'a RegionName>,
    /// `None` while its customers are served.
    pub outage: Option<ServiceOutage<'a>>,
    pub activity: Activity<'a>,
    /// Its part in a regional event.
    pub member: Option<&'a EventMember>,
    pub unprotected: Option<&'a Unprotected>,
    pub has_two_primaries: bool,
    /// True if a condition is met or unknown without an incident, as on a member that does not lead.
    pub is_unclear: bool,
    /// While it is down or moves: the time at which it is expected back, if that depends on nothing but an approval.
    pub expected_back: Option<WallTime>,
}

/// A period in which the customers of a service are not served.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct ServiceOutage<'a> {
    /// The region that has failed, also once the service has begun to leave it.
    pub region: Option<&'a str>,
    pub since: WallTime,
    /// The end of the RTO.
    pub deadline: Option<WallTime>,
}

/// What is being done for a service.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub enum Activity<'a> {
    /// It is up, and has no run.
    Idle,
    /// It is down, and its failover waits for the outage to be confirmed, or for an approval.
    Waiting,
    /// It is down, and fails over when its turn comes.
    Queued,
    /// It is down, and a guard, a denial or its mode prevents the failover, or its parts are in conflict.
    Blocked,
    /// A failover or a switchover is under way.
    Moving(&'a RunView),
    /// That move goes on by itself, but a step keeps failing or takes far too long.
    HeldUp(&'a RunView, &'a StepView),
    /// That move starts no step for now.
    Suspended(&'a RunView, Suspension),
    /// Its run waits for an operator.
    Stopped(&'a RunView),
    /// It has a run that is no move, such as a reprotect.
    Running(&'a RunView),
}

impl<'a> Activity<'a> {
    #[doc(hidden)]
    pub fn run(self) -> Option<&'a RunView> {
        match self {
            Self::Moving(run)
            | Self::HeldUp(run, _)
            | Self::Suspended(run, _)
            | Self::Stopped(run)
            | Self::Running(run) => Some(run),
            Self::Idle | Self::Waiting | Self::Queued | Self::Blocked => None,
        }
    }
}

impl<'a> ServiceStatus<'a> {
    #[doc(hidden)]
    pub fn is_down(&self) -> bool {
        self.outage.is_some()
    }

    /// Returns the conflict that keeps its customers down, if no region has failed.
    #[doc(hidden)]
    pub fn conflict_of_outage(&self) -> Option<&'a str> {
        self.placement?.conflict.as_deref().filter(|_| self.is_down() && self.scenario.incident.is_none())
    }

    /// Returns the region to which a run is moving it.
    #[doc(hidden)]
    pub fn destination(&self) -> Option<&'a str> {
        let run = self.activity.run()?;
        let switching_to = self.placement?.switching_to.as_ref();
        if !self.is_failing_over(run) && switching_to.is_none() {
            return None;
        }
        regions_of(&run.scenario, self.name).map(|(_, to)| to)
    }
}

/// True for a run that makes the active region the primary again. It has the name of the scenario that leads there, although
/// the service has never left.
fn is_return(run: &RunView) -> bool {
    is_return_plan(run.plan.as_str())
}

/// Returns the regions between which a generated scenario fails its service over.
fn regions_of<'a>(scenario: &'a ScenarioName, service: &str) -> Option<(&'a str, &'a str)> {
    match Procedure::of_scenario(scenario.as_str(), service)? {
        Procedure::Failover { from, to } => Some((from, to)),
        _ => None,
    }
}

/// The status of all services, the most severe first.
#[derive(Debug)]
#[doc(hidden)]
pub struct ServiceStatuses<'a> {
    pub all: Vec<ServiceStatus<'a>>,
    /// The position in `all` of each service.
    pub by_name: HashMap<&'a str, usize>,
    /// The position in `all` of each scenario's service, also for the dormant scenarios.
    pub by_scenario: HashMap<&'a ScenarioName, usize>,
}

impl<'a> ServiceStatuses<'a> {
    #[doc(hidden)]
    pub fn of(status: &'a StatusView) -> Self {
        Self::at(status, None, status.at)
    }

    /// Like [`Self::of`], for a reader at the later time `now`. The status lists only events of several services, so
    /// `event` may add another one with its forecast.
    #[doc(hidden)]
    pub fn at(status: &'a StatusView, event: Option<&'a EventView>, now: WallTime) -> Self {
        let mut this = Self { all: Vec::new(), by_name: HashMap::new(), by_scenario: HashMap::new() };
        let failed_over: HashSet<&ScenarioName> = status.moved.iter().map(|moved| &moved.scenario).collect();
        for scenario in &status.scenarios {
            this.add_scenario(status, scenario, &failed_over);
        }
        for protection in &status.protection {
            this.update(protection.service.as_str(), |service| service.unprotected = protection.unprotected.as_ref());
        }
        for moved in status.moved.iter().filter(|moved| status.placement(&moved.service).is_none()) {
            this.update(moved.service.as_str(), |service| service.region = moved.region.as_ref());
        }
        // The status comes last, because it is the newer one.
        for member in event.into_iter().chain(&status.events).flat_map(|event| &event.members) {
            this.update(member.service.as_str(), |service| {
                if !service.is_down() || service.scenario.incident.as_ref() == Some(&member.incident) {
                    service.member = Some(member);
                }
            });
        }
        let requests = status.requests.iter().filter(|request| request.denied_by.is_none());
        for asked in requests.flat_map(|request| &request.services).filter(|asked| asked.blocked.is_none()) {
            this.update(asked.service.as_str(), |service| service.expected_back = Some(now + asked.back_in.get()));
        }
        let mut runs = vec![None; this.all.len()];
        for run in status.active_runs().iter().filter(|run| run.drill_on.is_none() && !is_clean_up(run)) {
            if let Some(index) = this.by_scenario.get(&run.scenario) {
                runs[*index].get_or_insert(run);
            }
        }
        let suspension = Suspension::of_daemon(status.paused_by.is_some(), status.in_doubt.is_some());
        for (service, run) in this.all.iter_mut().zip(runs) {
            service.follow_run(run);
            service.outage = service.outage.or_else(|| service.outage_without_incident(run));
            service.activity = service.find_activity(run, suspension);
            service.expected_back = service.predict(status.at, now);
        }
        this
    }

    #[doc(hidden)]
    pub fn get(&self, name: &str) -> Option<&ServiceStatus<'a>> {
        self.by_name.get(name).map(|index| &self.all[*index])
    }

    #[doc(hidden)]
    pub fn down(&self) -> impl Iterator<Item = &ServiceStatus<'a>> {
        self.all.iter().filter(|service| service.is_down())
    }

    fn update(&mut self, name: &str, change: impl FnOnce(&mut ServiceStatus<'a>)) {
        if let Some(index) = self.by_name.get(name) {
            change(&mut self.all[*index]);
        }
    }

    fn add_scenario(
        &mut self,
        status: &'a StatusView,
        scenario: &'a ScenarioView,
        failed_over: &HashSet<&ScenarioName>,
    ) {
        let placement = scenario.service.as_ref().and_then(|name| status.placement(name));
        let name = scenario.service.as_ref().map_or(scenario.name.as_str(), |service| service.as_str());
        let index = *self.by_name.entry(name).or_insert(self.all.len());
        self.by_scenario.insert(&scenario.name, index);
        if index == self.all.len() {
            self.by_scenario.extend(placement.iter().flat_map(|own| &own.dormant).map(|name| (name, index)));
            self.all.push(ServiceStatus {
                name,
                scenario,
                placement,
                region: placement.map(|placement| &placement.active),
                outage: None,
                activity: Activity::Idle,
                member: None,
                unprotected: None,
                has_two_primaries: false,
                is_unclear: false,
                expected_back: None,
            });
        }
        let service = &mut self.all[index];
        let relevance = |scenario: &ScenarioView| {
            let is_covered = matches!(scenario.decision, Some(Decision::Hold(HoldReason::ExplainedBy { .. })));
            let is_target = placement.is_some_and(|placement| placement.scenario == scenario.name);
            (is_outage(scenario, failed_over), !is_covered, is_target, scenario.plan.is_some())
        };
        if relevance(scenario) > relevance(service.scenario) {
            service.scenario = scenario;
        }
        let leading = service.scenario;
        service.outage = is_outage(leading, failed_over).then(|| ServiceOutage {
            region: leading.region.as_ref().map(RegionName::as_str),
            since: leading.outage_start.unwrap_or(status.at),
            deadline: leading.deadline,
        });
        service.region = service.region.or(scenario.region.as_ref());
        service.has_two_primaries |= scenario.two_primaries.is_some();
        service.is_unclear |= scenario.incident.is_none() && scenario.truth != Truth::False;
    }
}

/// True if the scenario's incident is an outage of its service. An incident stays open while its condition is met, also
/// when the service has recovered in another region.
fn is_outage(scenario: &ScenarioView, failed_over: &HashSet<&ScenarioName>) -> bool {
    let has_run = || scenario.guards.iter().any(|guard| !guard.passes && guard.name == GuardName::AlreadyRun.as_str());
    let is_former_side = match &scenario.decision {
        Some(Decision::Hold(HoldReason::AlreadyRun { left: true, .. })) => true,
        Some(Decision::Hold(HoldReason::AlreadyRun { .. })) => failed_over.contains(&scenario.name),
        Some(Decision::Hold(HoldReason::ExplainedBy { scenario, .. })) => failed_over.contains(scenario),
        _ => failed_over.contains(&scenario.name) && has_run(),
    };
    scenario.incident.is_some() && scenario.recovered.is_none() && !is_former_side
}

impl<'a> ServiceStatus<'a> {
    /// Corrects the outage by the active run. The regions change their roles at the promotion, and the scenario that
    /// has failed is dormant from then on. But the customers are served only when the run has recovered the service.
    fn follow_run(&mut self, run: Option<&'a RunView>) {
        let Some(run) = run.filter(|run| !run.planned && !is_return(run)) else { return };
        let is_leaving = self.placement.is_some_and(|placement| placement.dormant.contains(&run.scenario));
        if self.member.is_some_and(|member| member.state == MemberState::Back) {
            self.outage = None;
        } else if is_leaving && run.recovered.is_none() && self.outage.is_none() {
            let region = regions_of(&run.scenario, self.name).map(|(from, _)| from);
            self.outage = Some(ServiceOutage { region, since: run.outage_start, deadline: Some(run.deadline) });
        }
    }

    /// Returns the outage that the pages have reported although no region has failed. The kernel gives the scenario of such
    /// a service the start of an outage while its condition is not met.
    fn outage_without_incident(&self, run: Option<&'a RunView>) -> Option<ServiceOutage<'a>> {
        let (placement, scenario) = (self.placement?, self.scenario);
        let since = scenario.outage_start.filter(|_| scenario.incident.is_none() && scenario.truth == Truth::False)?;
        // In a conflict, the clients may be anywhere. Its text says where.
        let region = run.filter(|_| placement.conflict.is_none()).and_then(|run| {
            let (from, to) = regions_of(&run.scenario, self.name)?;
            Some(if is_return(run) { to } else { from })
        });
        Some(ServiceOutage { region, since, deadline: scenario.deadline })
    }

    /// True if it is down, and the run is to end that by a move.
    fn is_failing_over(&self, run: &RunView) -> bool {
        self.is_down() && (self.conflict_of_outage().is_none() || !run.planned) && !self.is_reprotect(run)
    }

    pub(super) fn is_reprotect(&self, run: &RunView) -> bool {
        matches!(Procedure::of_plan(run.plan.as_str(), self.name), Some(Procedure::Reprotect { .. }))
    }

    fn find_activity(&self, run: Option<&'a RunView>, suspension: Option<Suspension>) -> Activity<'a> {
        let is_switching = self.placement.is_some_and(|placement| placement.switching_to.is_some());
        match run {
            Some(run) if is_stopped(run) => Activity::Stopped(run),
            Some(run) if self.is_failing_over(run) || is_switching => match standstill(run, suspension) {
                Some(Standstill::Suspension(suspension)) => Activity::Suspended(run, suspension),
                Some(Standstill::Step(step)) => Activity::HeldUp(run, step),
                None => Activity::Moving(run),
            },
            Some(run) => Activity::Running(run),
            None if self.is_down() && self.scenario.incident.is_none() => Activity::Blocked,
            None if self.is_down() => self.activity_before_failover(),
            None => Activity::Idle,
        }
    }

    fn activity_before_failover(&self) -> Activity<'a> {
        use HoldReason::{
            AfterService, Confirming, CoolDown, Correlating, FailoverLimit, Flapping, NoAnswer, NoQuorum, RunActive,
            ServiceStuck, TooManyAtOnce,
        };
        // So far, only an open approval request has predicted a time.
        let is_asked = self.expected_back.is_some();
        let hold = match &self.scenario.decision {
            _ if self.member.is_some_and(|member| member.state == MemberState::Denied) => return Activity::Blocked,
            Some(Decision::Act) => return Activity::Queued,
            Some(Decision::AskApproval { .. }) | None => return Activity::Waiting,
            Some(Decision::Alert) => return Activity::Blocked,
            Some(Decision::Hold(hold)) => hold,
        };
        match hold {
            AfterService { .. } | ServiceStuck { .. } | TooManyAtOnce { .. } if is_asked => Activity::Waiting,
            AfterService { .. } | ServiceStuck { .. } | TooManyAtOnce { .. } => Activity::Queued,
            Confirming { .. } | Correlating { .. } | RunActive { .. } | NoAnswer | NoQuorum { .. } => Activity::Waiting,
            // An approval overrules these.
            CoolDown { .. } | FailoverLimit { .. } | Flapping { .. } if is_asked => Activity::Waiting,
            _ => Activity::Blocked,
        }
    }

    fn predict(&self, status_at: WallTime, now: WallTime) -> Option<WallTime> {
        match (self.activity, self.member) {
            // A planned move counts as an outage only once a page has said that it stalls.
            (Activity::Moving(run), _) if run.planned && self.is_down() && self.scenario.incident.is_none() => None,
            (Activity::Moving(run), member) => member.and_then(|own| own.back).or(Some(expected_end(run, now))),
            // The forecast assumes a start at the time of the status, which may be seconds ago.
            (Activity::Waiting | Activity::Queued, Some(member)) => member.back.map(|at| at + now.since(status_at)),
            (Activity::Waiting | Activity::Queued, None) => {
                self.expected_back.or(Some(now + self.scenario.budget.get()))
            }
            _ => None,
        }
    }
}

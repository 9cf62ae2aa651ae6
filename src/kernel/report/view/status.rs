//! The daemon's status, which combines the other views.

use std::collections::HashMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::cluster::MembershipView;
use super::event::{EventView, RequestView};
use super::notification::{DeclaredView, DutyView, EscalationView};
use super::placement::{PlacementView, TargetRoleView};
use super::probe::{ProbeView, VantageView};
use super::protection::{Protection, Reason};
use super::readiness::{PlanReadinessView, ReceiverReadiness};
use super::run::{RunView, TaskView};
use super::scenario::{MovedView, ScenarioView};
use super::stopped::{StoppedGroup, group_stopped};
use crate::journal::evidence::Budget;
use crate::model::settings::{index_by_name, scenario_position};
use crate::model::{
    Epoch, EventName, MaintenanceWindow, Mode, PlanName, ProbeName, ScenarioName, ServiceName, WallTime,
};
use crate::report::scorecard::GradeCount;
use crate::report::slo::ServiceLevel;

/// A snapshot of the daemon's status.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StatusView {
    /// The daemon's name.
    pub name: String,
    /// The time of this snapshot.
    pub at: WallTime,
    /// The daemon's start time.
    pub started: WallTime,
    /// The effective mode.
    pub mode: Mode,
    /// The operator who set the mode at run time; `None` if it is the configured one.
    pub mode_by: Option<String>,
    /// The operator who paused the daemon.
    pub paused_by: Option<String>,
    /// The maintenance windows that are open.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub maintenance: Vec<MaintenanceWindow>,
    /// The end of the tilt after a stall or a clock jump, during which the daemon only observes.
    pub tilt_until: Option<WallTime>,
    /// The problem, if storage, lease or clock is in doubt.
    pub in_doubt: Option<String>,
    /// True if no anchor or witness responds to rule out local isolation.
    pub isolated: bool,
    /// The highest epoch granted.
    pub epoch: Epoch,
    /// The protection status of each service.
    #[serde(default)]
    pub protection: Vec<Protection>,
    /// The vantages, the local one first.
    #[serde(default)]
    pub vantages: Vec<VantageView>,
    /// The probes, in the order of the configuration.
    pub probes: Vec<ProbeView>,
    /// The scenarios, the most severe first.
    pub scenarios: Vec<ScenarioView>,
    /// The most urgent of the active runs.
    pub run: Option<RunView>,
    /// All active runs, the most urgent first.
    #[serde(default)]
    pub runs: Vec<RunView>,
    /// The open tasks of finished runs, earliest due first.
    #[serde(default)]
    pub tasks: Vec<TaskView>,
    /// The escalation state of the open incidents.
    #[serde(default)]
    pub escalations: Vec<EscalationView>,
    /// The open declared incidents, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub declared: Vec<DeclaredView>,
    /// The open duties of incidents, earliest due first.
    #[serde(default)]
    pub duties: Vec<DutyView>,
    /// The same as `duties`, under its current name.
    #[serde(default)]
    pub follow_ups: Vec<DutyView>,
    /// The expected durations of the plans, based on measurements.
    #[serde(default)]
    pub budgets: Vec<Budget>,
    /// The service level of each service that has an objective.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<ServiceLevel>,
    /// The number of incidents in which alert-only mode would have acted, by grade.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scorecard: Vec<GradeCount>,
    /// The result of each plan's latest readiness check.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readiness: Vec<PlanReadinessView>,
    /// The result of each receiver's latest readiness check.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub receivers: Vec<ReceiverReadiness>,
    /// The services that were failed over and not failed back, with their current regions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moved: Vec<MovedView>,
    /// The roles of the regions of each service that has several, sorted by service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub placements: Vec<PlacementView>,
    /// The roles of targets that another server has than the configuration says.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<TargetRoleView>,
    /// The regional events, each grouping the outages of several services in one region.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<EventView>,
    /// The approval requests, one for each event: the most urgent first, and denied ones last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requests: Vec<RequestView>,
    /// Cluster only: the leader and the members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub members: Option<MembershipView>,
    /// Set if the configuration files differ from the configuration in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config: Option<ConfigView>,
}

/// The differences between the configuration files and the configuration in use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConfigView {
    /// The last reload, if it was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<RefusedReload>,
    /// The files that were edited since they were loaded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub edits: Vec<FileEdit>,
    /// The changed settings that take effect only at the next start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needs_restart: Vec<String>,
}

/// A reload that left the previous configuration in use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RefusedReload {
    /// The time of the reload.
    pub at: WallTime,
    /// The reason, in one line.
    pub reason: String,
}

/// A configuration file that differs from what was loaded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FileEdit {
    /// The path of the file.
    pub file: String,
    /// The way in which it differs.
    pub state: FileState,
}

/// The way in which a configuration file differs from what was loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FileState {
    /// Its text is another.
    Changed,
    /// It is new in `conf.d`.
    Added,
    /// It is no longer in `conf.d`.
    Removed,
    /// It cannot be read.
    Unreadable,
}

impl StatusView {
    /// Returns the declared service whose next failover or switchover this plan is, or else the plan's own name.
    #[doc(hidden)]
    pub fn plan_label<'a>(&'a self, plan: &'a PlanName) -> &'a str {
        let owner = self.scenarios.iter().find_map(|scenario| {
            let placement = self.placement(scenario.service.as_ref()?).filter(|own| own.scenario == scenario.name)?;
            let target = placement.standbys.iter().find(|standby| standby.region == placement.target)?;
            if [&scenario.plan, &target.switchover].iter().all(|own| own.as_ref() != Some(plan)) {
                return None;
            }
            scenario.declared_service()
        });
        owner.map_or(plan.as_str(), |service| service.as_str())
    }

    /// True if the service is unprotected by a fault, and not only by its mode or a limit that an approval overrules.
    #[doc(hidden)]
    pub fn is_exposed(&self, service: &str) -> bool {
        let found = self.protection.binary_search_by(|entry| entry.service.as_str().cmp(service));
        found.is_ok_and(|index| self.protection[index].reason().is_some_and(|reason| reason < Reason::LimitReached))
    }

    /// Returns the active runs, most urgent first. Also works for older daemons that report only one run.
    pub fn active_runs(&self) -> &[RunView] {
        if self.runs.is_empty() { self.run.as_slice() } else { &self.runs }
    }

    /// Returns the event with this name, if several of its services are down.
    pub fn event(&self, name: &EventName) -> Option<&EventView> {
        self.events.iter().find(|event| event.name == *name)
    }

    /// Returns an event's open request, and then the one that overrules its denials.
    pub fn requests_of<'a>(&'a self, name: &'a EventName) -> impl Iterator<Item = &'a RequestView> {
        self.requests.iter().filter(move |request| request.event == *name)
    }

    /// Groups the steps that wait for an operator by their reason, the largest group first.
    pub fn stopped_groups(&self) -> Vec<StoppedGroup> {
        // A run's scenario becomes dormant as soon as the service has moved.
        let dormant = self
            .placements
            .iter()
            .flat_map(|placement| placement.dormant.iter().map(move |scenario| (scenario, &placement.service)));
        let dormant: HashMap<&ScenarioName, &ServiceName> = dormant.collect();
        group_stopped(self.active_runs().iter().map(|run| {
            let service = self.scenario(&run.scenario).and_then(|scenario| scenario.service.as_ref());
            let service = service.or_else(|| dormant.get(&run.scenario).copied());
            (run, service.map_or(run.scenario.as_str(), ServiceName::as_str))
        }))
    }

    /// Returns the probe with the given name.
    pub fn probe(&self, name: &ProbeName) -> Option<&ProbeView> {
        index_by_name(&self.probes, name, |probe| &probe.name).map(|index| &self.probes[index])
    }

    /// Returns the scenario with the given name.
    pub fn scenario(&self, name: &ScenarioName) -> Option<&ScenarioView> {
        let index = scenario_position(&self.scenarios, name, |scenario| (&scenario.name, &scenario.severity));
        index.map(|index| &self.scenarios[index])
    }

    /// Returns the roles of a service's regions, if it has several.
    pub fn placement(&self, service: &ServiceName) -> Option<&PlacementView> {
        let index = self.placements.binary_search_by(|placement| placement.service.cmp(service)).ok()?;
        Some(&self.placements[index])
    }

    /// Returns the reason that a configured scenario is not listed, if it is a dormant direction of a service.
    pub fn describe_dormant(&self, scenario: &ScenarioName) -> Option<String> {
        let PlacementView { service, active, .. } =
            self.placements.iter().find(|placement| placement.dormant.contains(scenario))?;
        Some(format!("scenario {scenario} is dormant, because {service} runs in {active}"))
    }

    /// Returns the name of whatever rules out local isolation: "the anchors" or "the witnesses".
    pub fn connectivity_sources(&self) -> &'static str {
        let by_witnesses = self.vantages.len() > 1 && !self.probes.iter().any(|probe| probe.anchor);
        if by_witnesses { "the witnesses" } else { "the anchors" }
    }
}

//! The validated settings that the engine uses. `config` builds them from the configuration file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::detection::condition::Condition;
use super::detection::health::{CauseKind, Meaning};
use super::detection::window::WindowSettings;
use super::execution::drill::Drills;
use super::execution::plan::Plan;
use super::ids::{
    FailureDomain, PlanName, ProbeName, RegionName, RouteName, ScenarioName, ServiceName, TargetHash, VantageId,
    ZoneName,
};
use super::response::maintenance::PlannedMaintenance;
use super::response::policy::{Mode, OnNoAnswer, OnSilentWitnesses, Severity};
use super::response::roles::RegionPair;
use super::response::severity::SeveritySettings;
use super::response::slo::ServiceSettings;
use super::time::HumanDuration;

#[doc(hidden)]
pub use crate::compat::paths::settings::*;

/// The engine's complete settings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Settings {
    /// The name of this daemon, and of its own vantage.
    pub name: VantageId,
    /// The failure domain of its own vantage.
    pub domain: FailureDomain,
    /// The daemon-wide mode, unless overridden at run time. A scenario can only be more cautious.
    pub mode: Mode,
    /// The number of vantages in distinct failure domains that must agree on a verdict; at least 1.
    pub quorum: u32,
    /// The other vantages that are polled for votes.
    #[serde(default)]
    pub witnesses: Vec<WitnessSettings>,
    /// The behavior when silent witnesses prevent a quorum.
    #[serde(default)]
    pub on_silent_witnesses: OnSilentWitnesses,
    /// The damping of flapping probes; `None` disables it.
    pub flap_damping: Option<FlapDamping>,
    /// Nothing is started for this long after the start.
    pub startup_grace: HumanDuration,
    /// Nothing is started for this long after a run of the same service ended.
    pub cool_down: HumanDuration,
    /// Maximum number of failover events within `failover_window`. Services that fail together count as one event.
    pub failover_limit: u32,
    /// See `failover_limit`.
    pub failover_window: HumanDuration,
    /// Maximum number of services that fail over concurrently; `None` means no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failovers_at_once: Option<u32>,
    /// After a clock jump or a stall, votes are dropped and nothing is started for this long.
    pub tilt_for: HumanDuration,
    /// `decide_by = deadline − budget × safety`, in percent; at least 100.
    pub safety_percent: u32,
    pub probes: Vec<ProbeSettings>,
    /// Probes that are Up unless this daemon is isolated.
    pub anchors: Vec<ProbeName>,
    /// The number of `anchors` that must be Up; 0 if there are none.
    pub anchors_at_least: u32,
    /// The declared severities; empty if severities are only labels.
    #[serde(default)]
    pub severities: Vec<SeveritySettings>,
    /// The services that have settings.
    #[serde(default)]
    pub services: Vec<ServiceSettings>,
    /// The scenarios, the most severe first.
    pub scenarios: Vec<ScenarioSettings>,
    pub plans: Vec<Plan>,
    /// The scenario that SIGUSR1 executes.
    pub manual_scenario: Option<ScenarioName>,
    /// The drills of the plans.
    #[serde(default)]
    pub drills: Drills,
    /// The users (by name or `group N`) whose approvals count; `None` means any authenticated user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approvers: Option<Vec<String>>,
    /// The ID of the console's key. Approvals by links and sessions that another key signed do not count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub console_key: Option<String>,
    /// The receivers that reach the service's users.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub public_routes: Vec<RouteName>,
    /// The planned maintenance windows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub maintenance: Vec<PlannedMaintenance>,
}

/// True if this is the name that a declared service gives its scenario for one direction.
pub(crate) fn is_generated(name: &ScenarioName, service: &ServiceName, from: &RegionName, to: &RegionName) -> bool {
    name.as_str() == format!("{service}-{from}-to-{to}")
}

impl ScenarioSettings {
    /// Returns the argument of `failoverd failover` that runs this scenario. That of a declared service names the target
    /// region, so that the command is harmless once the service runs there.
    #[doc(hidden)]
    pub fn failover_name(&self) -> String {
        match self.declared_direction() {
            Some(pair) => format!("{}@{}", self.service, pair.to),
            None => self.name.to_string(),
        }
    }

    /// Returns its direction if a declared service has generated it.
    #[doc(hidden)]
    pub fn declared_direction(&self) -> Option<&RegionPair> {
        self.regions.as_deref().filter(|pair| is_generated(&self.name, &self.service, &pair.from, &pair.to))
    }

    /// Returns the name that its user wrote: that of a declared service, or else its own.
    #[doc(hidden)]
    pub fn label(&self) -> &str {
        if self.declared_direction().is_some() { self.service.as_str() } else { self.name.as_str() }
    }
}

impl Settings {
    /// Returns the name that the user of a scenario wrote: that of a declared service, or else its own.
    #[doc(hidden)]
    pub fn label<'a>(&'a self, scenario: &'a ScenarioName) -> &'a str {
        self.scenario(scenario).map_or(scenario.as_str(), ScenarioSettings::label)
    }

    /// Returns the plan with the given name.
    pub fn plan(&self, name: &PlanName) -> Option<&Plan> {
        find_by_name(&self.plans, name, |plan| &plan.name)
    }

    /// Returns the settings of a severity, if it is declared.
    pub fn severity(&self, name: &Severity) -> Option<&SeveritySettings> {
        self.severities.iter().find(|severity| severity.name == *name)
    }

    /// Returns the scenario with the given name.
    pub fn scenario(&self, name: &ScenarioName) -> Option<&ScenarioSettings> {
        self.scenario_index(name).map(|index| &self.scenarios[index])
    }

    /// Returns the index of a scenario; index 0 is the most severe.
    pub fn scenario_index(&self, name: &ScenarioName) -> Option<usize> {
        scenario_position(&self.scenarios, name, |scenario| (&scenario.name, &scenario.severity))
    }

    /// Returns the service with the given name, if it has settings.
    pub fn service(&self, name: &ServiceName) -> Option<&ServiceSettings> {
        find_by_name(&self.services, name, |service| &service.name)
    }

    /// Returns the probe with the given name.
    pub fn probe(&self, name: &ProbeName) -> Option<&ProbeSettings> {
        find_by_name(&self.probes, name, |probe| &probe.name)
    }

    /// Returns the most severe scenario that names the plan.
    pub fn scenario_of_plan(&self, plan: &PlanName) -> Option<&ScenarioSettings> {
        self.scenarios.iter().find(|scenario| scenario.plan.as_ref() == Some(plan))
    }
}

/// Finds an item by name. The configuration's tables are sorted by name, with some extra items appended, so a binary
/// search almost always succeeds and the linear scan is a fallback.
#[doc(hidden)]
pub fn index_by_name<T, N: Ord>(items: &[T], name: &N, name_of: impl Fn(&T) -> &N) -> Option<usize> {
    let index = items.binary_search_by(|item| name_of(item).cmp(name)).ok();
    index.or_else(|| items.iter().position(|item| name_of(item) == name))
}

/// Finds a scenario by name. Those of each severity are sorted by name, and `NAME@REGION` follows `NAME`. As in
/// [`index_by_name`], any other order costs only time.
#[doc(hidden)]
pub fn scenario_position<T>(
    items: &[T],
    name: &ScenarioName,
    key_of: fn(&T) -> (&ScenarioName, &Severity),
) -> Option<usize> {
    fn sort_key(name: &ScenarioName) -> (Option<&str>, &str) {
        (name.as_str().split('@').next(), name.as_str())
    }
    let (key, mut start) = (sort_key(name), 0);
    while let Some(first) = items.get(start) {
        let rest = &items[start..];
        let group = &rest[..rest.partition_point(|other| key_of(other).1 == key_of(first).1).max(1)];
        if let Ok(index) = group.binary_search_by(|other| sort_key(key_of(other).0).cmp(&key)) {
            return Some(start + index);
        }
        start += group.len();
    }
    items.iter().position(|item| key_of(item).0 == name)
}

fn find_by_name<'s, T, N: Ord>(items: &'s [T], name: &N, name_of: impl Fn(&T) -> &N) -> Option<&'s T> {
    items.get(index_by_name(items, name, name_of)?)
}

/// Route flap damping (RFC 2439) applied to probes: each verdict change adds a penalty, which decays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlapDamping {
    /// The half-life of the penalty.
    pub half_life: HumanDuration,
    /// The penalty above which a probe is suppressed. Each change adds 1000.
    pub suppress: u32,
    /// The penalty below which suppression ends.
    pub reuse: u32,
    /// Maximum duration of suppression after the probe's last change.
    pub max_suppress: HumanDuration,
    /// A probe that is continuously down for this long is no longer suppressed, because that is an outage.
    pub steady_for: HumanDuration,
}

impl FlapDamping {
    /// Returns the maximum penalty, which decays to the reuse threshold within `max_suppress`.
    pub fn ceiling(&self) -> f64 {
        let halvings = self.max_suppress.get().as_secs_f64() / self.half_life.get().as_secs_f64();
        f64::from(self.reuse) * halvings.exp2()
    }

    /// Returns true if the maximum penalty is too low to suppress any probe.
    pub fn never_suppresses(&self) -> bool {
        self.ceiling() <= f64::from(self.suppress)
    }
}

/// The settings of another vantage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessSettings {
    /// The vantage's name.
    pub name: VantageId,
    /// The vantage's failure domain: the name of its region, if it is in one.
    pub domain: FailureDomain,
}

/// The settings of a probe.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProbeSettings {
    /// The probe's name.
    pub name: ProbeName,
    /// The target's region.
    pub region: Option<RegionName>,
    /// The target's zone.
    pub zone: Option<ZoneName>,
    /// A hash of the target and request. A reload may change the target but keep the name, which invalidates earlier
    /// observations.
    pub target: TargetHash,
    /// The time between the starts of two attempts.
    pub interval: HumanDuration,
    /// The interval while in doubt: after a failed observation that has not yet reached `fall`, or during a precheck.
    pub fast_interval: HumanDuration,
    /// The timeout for a whole attempt.
    pub timeout: HumanDuration,
    /// The number of consecutive failed observations that make the probe Down.
    pub fall: u32,
    /// The number of consecutive successful observations that make the probe Up again.
    pub rise: u32,
    /// Maximum age of a vote, measured from the start of its newest observation.
    pub max_age: HumanDuration,
    /// Configured meanings of causes. Other causes keep the default meaning for the probe's kind.
    #[serde(default)]
    pub causes: BTreeMap<CauseKind, Meaning>,
    /// Set if the probe is computed from other probes' observations instead of contacting a target.
    pub window: Option<Box<WindowSettings>>,
}

/// The settings of a scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScenarioSettings {
    /// The scenario's name.
    pub name: ScenarioName,
    /// The user-defined severity.
    pub severity: Severity,
    /// The service that it moves; cool-down and "one active run" are per service.
    pub service: ServiceName,
    /// The scenario's mode; `auto` if unset, which leaves it to the daemon's mode. The more cautious of the two
    /// applies.
    pub mode: Mode,
    /// The behavior when an approval request gets no response.
    pub on_no_answer: OnNoAnswer,
    /// The number of distinct approvers required, also for a manual failover; at least 1.
    #[serde(default = "one")]
    pub approvals: u32,
    /// The condition that triggers the scenario.
    pub when: Condition,
    /// Vetoes: the scenario does not act while one of these is met or cannot be evaluated.
    pub unless: Vec<Condition>,
    /// Conditions that must all be met for the scenario to act, showing that the backup is healthy.
    pub requires: Vec<Condition>,
    /// The time for which the condition must be met before acting.
    pub confirm_for: HumanDuration,
    /// A lower-level failover mechanism that gets a chance to recover the service first.
    pub local_failover_first: Option<LocalFailover>,
    /// The recovery-time objective.
    pub rto: HumanDuration,
    /// The recovery-point objective; `None` if the data loss is not limited.
    pub rpo: Option<HumanDuration>,
    /// The sources of the predicted loss; all of them must meet the RPO.
    pub replication: Vec<ReplicationPair>,
    /// True if a standby that still receives from its primary vetoes the primary's Down verdict.
    #[serde(default = "yes")]
    pub replica_veto: bool,
    /// The plan to execute; `None` if the scenario only alerts.
    pub plan: Option<PlanName>,
    /// The time for which `when` must be false before `failback` starts automatically. `None` leaves it to an operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failback_after: Option<HumanDuration>,
    /// The plan that fails the service back after its region has recovered.
    pub failback: Option<PlanName>,
    /// The plan that fences an old primary that accepts writes alongside the new one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fence_returned: Option<PlanName>,
    /// If set, this scenario monitors the side that the named scenario's service has failed over to, and is inactive at
    /// all other times.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watches_after: Option<ScenarioName>,
    /// The direction in which it moves a service that has several regions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub regions: Option<Box<RegionPair>>,
}

/// A lower-level failover mechanism that may end the outage by itself: Multi-AZ, Sentinel, Patroni.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalFailover {
    /// The time that it is given, from the first failed observation.
    pub grace: HumanDuration,
    /// The user-defined name of the mechanism.
    pub layer: String,
}

/// A standby and the primary that it replicates from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationPair {
    /// The probe that measures the standby's lag.
    pub standby: ProbeName,
    /// The probe that reports whether the primary's commits wait for the standby.
    pub primary: Option<ProbeName>,
}

fn one() -> u32 {
    1
}

fn yes() -> bool {
    true
}

//! The raw types that the TOML file is deserialized into, before cross-section validation.

pub(crate) mod backup;
mod console;
mod counts;
pub(crate) mod declaration;
mod drills;
mod etcd;
mod maintenance;
mod outputs;
pub(crate) mod plans;
mod policy;
mod readiness;
mod services;
mod severities;
mod targets;
mod witnesses;

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_untagged::UntaggedEnumVisitor;

use kernel::model::{CauseKind, HumanDuration, Meaning, Mode, OnNoAnswer, Retry, Severity};
use providers::notify::{Heartbeat, NotifyRoute, Templates};
use providers::sdk::config::Limits;
use providers::{ProbeKind, ProbeParameters, with_probes};

pub use console::{Console, ConsoleTls, Oidc};
pub use counts::CountsTable;
pub use drills::{DrillBlocked, DrillCleanup, DrillTable};
pub use etcd::{Etcd, EtcdTls, EtcdUser, StateAddress};
pub use maintenance::MaintenanceTable;
pub use outputs::{Control, HealthSwitch, HealthSwitches, History, Log, LogFormat, Metrics, Recording, SwitchState};
pub use plans::{
    Approval, FenceNeed, Gather, ParameterTable, PlanTable, Risk, RunPlan, Scope, Step, Task, VerifyAction,
    VerifyProbe, WhenConfig, WhenParameter, WhenStep,
};
pub use policy::{FlapDampingTable, Policy, Quorum};
pub use readiness::{ANYWHERE, Readiness};
pub use services::{AuditTable, Each, JournalTable, ScheduledSwitchover, Service};
pub use severities::{DutyTable, RungTable, SeverityTable};
pub use targets::{SwitchOption, SwitchTable, TargetTable};
pub use witnesses::{VantageTls, Vantages, Witness};

/// The whole file.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct File {
    /// General settings of the daemon.
    pub daemon: Daemon,
    /// Defaults for probes and steps.
    #[serde(default)]
    pub defaults: Defaults,
    /// Templates for similar services. In `[each.service]`, the word `SERVICE` stands for each name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub each: BTreeMap<String, Each>,
    /// The regions and their roles.
    #[serde(default)]
    pub regions: BTreeMap<String, Region>,
    /// Databases, clusters and servers that probes, steps and receivers name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub targets: BTreeMap<String, TargetTable>,
    /// Repeated tests of endpoints.
    #[serde(default)]
    pub probes: BTreeMap<String, Probe>,
    /// Named conditions. Use them in `when`, `unless` and `requires` like a probe.
    #[serde(default)]
    pub groups: BTreeMap<String, ConditionTable>,
    /// Endpoints that show whether this daemon itself is isolated.
    pub anchors: Option<Anchors>,
    /// How many vantages must agree.
    #[serde(default)]
    pub quorum: Quorum,
    /// The witnesses: vantages in other failure domains.
    #[serde(default)]
    pub witnesses: BTreeMap<String, Witness>,
    /// Several daemons that share their state on an etcd cluster, including this one. One of them leads, and all of
    /// them vote.
    #[serde(default)]
    pub members: BTreeMap<String, Witness>,
    /// How to use the etcd cluster.
    pub etcd: Option<Etcd>,
    /// Mutual TLS between vantages.
    pub vantage_tls: Option<VantageTls>,
    /// Limits that apply to every scenario.
    #[serde(default)]
    pub policy: Policy,
    /// Objectives, receivers and escalation of each severity. Declare the most severe one first.
    #[serde(default)]
    pub severities: BTreeMap<String, SeverityTable>,
    /// The services to protect: their regions, parts, objectives and dependencies.
    #[serde(default)]
    pub services: BTreeMap<String, Service>,
    /// Conditions that are an outage, each with the plan to run.
    #[serde(default)]
    pub scenarios: BTreeMap<String, Scenario>,
    /// Ordered steps that recover a service.
    #[serde(default)]
    pub plans: BTreeMap<String, PlanTable>,
    /// Planned maintenance windows.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub maintenance: BTreeMap<String, MaintenanceTable>,
    /// Row counts that are taken regularly, for a comparison after a restore.
    #[serde(default)]
    pub counts: BTreeMap<String, CountsTable>,
    /// Receivers of notifications.
    #[serde(default)]
    pub notify: BTreeMap<String, NotifyRoute>,
    /// Heartbeat to an outside service, which alerts when the daemon is gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat: Option<Heartbeat>,
    /// The live console, signed links, and the API over the network.
    pub console: Option<Console>,
    /// Message templates for each audience.
    #[serde(default)]
    pub templates: Templates,
    /// Who may send commands to the daemon through its socket.
    #[serde(default)]
    pub control: Control,
    /// Listener for `/metrics`, `/healthz` and `/readyz`.
    #[serde(default)]
    pub metrics: Metrics,
    /// HTTP endpoint for the health checkers of a DNS provider.
    #[serde(default)]
    pub health_switch: HealthSwitches,
    /// Recording of probe results.
    #[serde(default)]
    pub history: History,
    /// Regular checks of whether each plan could run.
    #[serde(default)]
    pub readiness: Readiness,
    /// Recording of incidents, for replay.
    #[serde(default)]
    pub recording: Recording,
    /// Audit checkpoints of the journal, sent to another system.
    pub audit: Option<AuditTable>,
    /// Archiving of old journal records.
    #[serde(default)]
    pub journal: JournalTable,
    /// Logging.
    #[serde(default)]
    pub log: Log,
    /// Maximum request rate for each external API.
    #[serde(default)]
    pub limits: Limits,
}

impl File {
    /// Returns the path of this daemon's database: the state itself when standalone, or its local copy in a cluster.
    /// `None` if `daemon.state` is invalid.
    pub fn local_state(&self) -> Option<PathBuf> {
        match StateAddress::parse(&self.daemon.state)? {
            StateAddress::Sqlite(path) => Some(path),
            StateAddress::Etcd { .. } => Some(self.etcd.clone().unwrap_or_default().local),
        }
    }

    /// Builds the API clients for this configuration. The home region comes from the failure domain, or else from
    /// `AWS_REGION`.
    pub fn clients(&self) -> providers::sdk::clients::Clients {
        let candidates = [self.daemon.failure_domain.clone(), std::env::var("AWS_REGION").ok()];
        let region = candidates
            .iter()
            .flatten()
            .find_map(|name| providers::sdk::config::values::arn::region_from_name(name))
            .map(str::to_owned);
        let capacity = self.local_state().map(|state| state.with_added_extension("capacity"));
        let stranded = self.local_state().map(|state| state.with_added_extension("stranded"));
        let vantage_tls = self.vantage_tls.clone().map(|tls| [tls.ca_file, tls.certificate_file, tls.key_file]);
        let jobs = self.local_state().map(|state| state.with_added_extension("jobs"));
        providers::sdk::clients::Clients::new(&self.limits)
            .with_members(self.members.len())
            .with_failure_domain(self.daemon.failure_domain.as_deref())
            .with_jobs(jobs.as_deref().map(providers::sdk::host::jobs::Jobs::new))
            .with_local_files(providers::sdk::clients::LocalFiles { stranded, vantage_tls })
            .with_home(providers::sdk::clients::Home { region, capacity })
    }

    /// Returns the names of all top-level tables.
    pub fn keys() -> [&'static str; 34] {
        [
            "daemon",
            "defaults",
            "each",
            "regions",
            "targets",
            "probes",
            "groups",
            "anchors",
            "quorum",
            "witnesses",
            "members",
            "etcd",
            "vantage_tls",
            "policy",
            "severities",
            "services",
            "scenarios",
            "plans",
            "counts",
            "notify",
            "console",
            "templates",
            "control",
            "metrics",
            "health_switch",
            "heartbeat",
            "maintenance",
            "history",
            "readiness",
            "recording",
            "audit",
            "journal",
            "log",
            "limits",
        ]
    }
}

/// General settings of the daemon.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Daemon {
    /// Name of this daemon. Its votes carry this name.
    pub name: String,
    /// `auto`, `approve` or `alert-only`. The mode of a scenario can only be more cautious.
    pub mode: Mode,
    /// Where the journal is stored: `sqlite:/path/state.db`, or for several daemons
    /// `etcd://host:2379,host:2379,host:2379/prefix`.
    pub state: String,
    /// Path of the Unix socket for the control API.
    pub socket: PathBuf,
    /// Failure domain of this daemon: what fails together with it (default: its name).
    pub failure_domain: Option<String>,
    /// Service or scenario that fails over when the daemon receives SIGUSR1.
    pub manual_scenario: Option<String>,
    /// How long the daemon waits for a running step before it exits after SIGTERM. The next start continues the run.
    pub shutdown_grace: HumanDuration,
    /// Reload without a signal when the file or `conf.d` has changed, as a mounted ConfigMap does (default false).
    #[serde(default)]
    pub reload_on_change: bool,
}

/// Defaults for probes and steps.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Defaults {
    /// Defaults for all probes.
    #[serde(default)]
    pub probe: ProbeTiming,
    /// Defaults for all steps.
    #[serde(default)]
    pub step: StepDefaults,
}

/// Default timing of all probes. Each probe can override it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProbeTiming {
    /// Time from the start of one attempt to the start of the next.
    pub interval: Option<HumanDuration>,
    /// Interval while `fall` or `rise` is being counted, and while a step of a plan waits for the probe (default:
    /// `interval`).
    pub fast_interval: Option<HumanDuration>,
    /// Time limit for one attempt (default: 1s, plus the round trips that were answered). If it is longer than the
    /// interval, attempts overlap.
    pub timeout: Option<HumanDuration>,
    /// Number of consecutive failed attempts that make the target down.
    pub fall: Option<u32>,
    /// Number of consecutive successful attempts that make the target up.
    pub rise: Option<u32>,
    /// Maximum age of a vote. An older vote does not count (default: 3 × `interval` + `timeout`).
    pub max_age: Option<HumanDuration>,
}

/// Defaults for all steps. Each step can override them.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StepDefaults {
    /// Time limit for the whole step.
    pub timeout: Option<HumanDuration>,
    /// How often a change is attempted, and how long to wait between attempts.
    pub retry: Option<Retry>,
}

/// A region.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Region {
    /// Role of the region in normal operation.
    pub role: RegionRole,
}

/// Role of a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum RegionRole {
    /// Serves the traffic.
    Primary,
    /// Takes over after a failover.
    Backup,
    /// Only observes.
    Witness,
}

/// Declares the `Probe` struct: the common fields, plus one field for each probe kind.
macro_rules! probe {
    (
        { $(#[$about:meta])* pub struct Probe { $($own:tt)* } }
        $( $key:ident: $kind:ident($parameters:ty), )+
    ) => {
        $(#[$about])*
        pub struct Probe {
            $($own)*
            $(
                #[serde(default)]
                #[schemars(extend("description" = <$parameters as ProbeParameters>::ABOUT))]
                #[allow(missing_docs, reason = "the kind says at its own place what it does")]
                pub $key: Option<Box<$parameters>>,
            )+
        }

        impl Probe {
            /// Returns the kinds that are set. A valid probe has exactly one.
            pub fn kinds(&self) -> Vec<ProbeKind> {
                [$( self.$key.as_deref().cloned().map(ProbeKind::$kind), )+].into_iter().flatten().collect()
            }
        }
    };
}

with_probes! { probe!
/// A probe. It has exactly one kind (`failoverd probes` lists them). If a timing key is not set, `[defaults.probe]`
/// applies.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Probe {
    /// Region of the target.
    pub region: Option<String>,
    /// ARN of a role that failoverd assumes for the AWS calls of this probe (default: its own credentials).
    pub role_arn: Option<String>,
    /// External ID that the role asks for.
    pub external_id: Option<String>,
    /// Profile of the shared AWS configuration files to use. With `role_arn`, it is the profile that assumes the role.
    pub profile: Option<String>,
    /// Zone of the target within its region, for example `us-east-1a`. Targets in one zone can fail together.
    pub zone: Option<String>,
    /// Time from the start of one attempt to the start of the next.
    pub interval: Option<HumanDuration>,
    /// Interval while `fall` or `rise` is being counted, and while a step of a plan waits for the probe.
    pub fast_interval: Option<HumanDuration>,
    /// Time limit for one attempt.
    pub timeout: Option<HumanDuration>,
    /// Number of consecutive failed attempts that make the target down.
    pub fall: Option<u32>,
    /// Number of consecutive successful attempts that make the target up.
    pub rise: Option<u32>,
    /// Maximum age of a vote. An older vote does not count.
    pub max_age: Option<HumanDuration>,
    /// Overrides the result for single causes, for example `{ slow = "degraded" }`. `failoverd probes KIND` lists the
    /// causes and their defaults. A cause on failoverd's own side never means down.
    #[serde(default)]
    pub causes: BTreeMap<CauseKind, Meaning>,
}
}

/// Connectivity probes: endpoints that are up unless this daemon itself is isolated. While fewer than `at_least` of
/// them answer, the daemon's own votes are unknown, so that it never fails over because it lost its own network.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Anchors {
    /// The endpoints, each as `host:port`.
    pub tcp: Vec<String>,
    /// Number of endpoints that must be up (default 1).
    #[serde(default = "default_one")]
    pub at_least: u32,
    /// Time from the start of one attempt to the start of the next (default: that of `[defaults.probe]`).
    pub interval: Option<HumanDuration>,
    /// Time limit for one attempt (default: that of `[defaults.probe]`).
    pub timeout: Option<HumanDuration>,
}

fn default_one() -> u32 {
    1
}

/// A scenario: which probe results are an outage, and what to do about it.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// Severity in your own words, for example `P0`, `SEV-1` or `critical`. If `[severities]` declares any, it must be
    /// one of them.
    pub severity: Severity,
    /// Service that the scenario fails over (default: the daemon's name; with several daemons, the name of the first
    /// one). Each service fails over independently of the others, at the same time.
    pub service: Option<String>,
    /// Mode of this scenario (default: the daemon's mode). It can only be more cautious than the daemon's.
    pub mode: Option<Mode>,
    /// What to do if nobody has approved or denied by the decision deadline: `hold` (default) or `failover`.
    pub on_no_answer: Option<OnNoAnswer>,
    /// Number of people who must approve a failover, or request it by hand (default 1, at most 5).
    #[schemars(range(min = 1, max = 5))]
    pub approvals: Option<u32>,
    /// The scenario is triggered while this condition is met. The name of a probe or group means that it is down.
    pub when: ConditionConfig,
    /// The scenario does not act while any of these conditions is met or unknown. The name of a probe or group means
    /// that it is down.
    #[serde(default)]
    pub unless: Vec<ConditionConfig>,
    /// The scenario acts only while all of these conditions are met. Here the name of a probe means that it is up.
    #[serde(default)]
    pub requires: Vec<ConditionConfig>,
    /// How long `when` must be met without interruption before the scenario acts.
    pub confirm_for: HumanDuration,
    /// Gives a failover at a lower layer time to repair the outage first, for example RDS Multi-AZ, Sentinel or
    /// Patroni.
    pub local_failover_first: Option<LowerLayersFirst>,
    /// Recovery time objective (default: that of the severity).
    pub rto: Option<HumanDuration>,
    /// Recovery point objective: the maximum data loss, as a duration (default: that of the severity). It requires
    /// `replication`, or a plan that restores a backup whose `max_age` is no longer.
    pub rpo: Option<HumanDuration>,
    /// The standbys whose probes are used to predict the data loss.
    #[serde(default)]
    pub replication: Vec<Replication>,
    /// Whether a standby in `replication` that still receives data from its primary blocks the failover (default true).
    /// Set it to `false` if a standby follows another standby.
    pub replica_veto: Option<bool>,
    /// Plan to run. Without a plan, the scenario only alerts.
    pub plan: Option<String>,
    /// In mode `auto`, starts `failback` once `when` has not been met for this long (default: it never starts by
    /// itself). If that run is aborted, an operator must start the next one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failback_after: Option<HumanDuration>,
    /// Plan that moves the service back after its region has recovered. Start it with `failoverd failback SCENARIO`.
    pub failback: Option<String>,
    /// Plan that fences the old primary if it returns after a failover and accepts writes beside the new one. It starts
    /// at once, but only in mode `auto`. Its `postgres.fence` step names the old primary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fence_returned: Option<String>,
    /// For a service with `regions`: the region that this scenario watches. The scenario is dormant unless that region
    /// is active.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// For a service with `regions`: the region that `plan` moves the service to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Plan of `failoverd switchover` from `from` to `to`. It is undone if it fails before the promotion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub switchover: Option<String>,
    /// Plan that stops writes in `to`. It starts at once if that region returns with a writable database.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fence: Option<String>,
    /// Plan that makes `to` a standby of `from`. In mode `auto` it starts when `to` has returned, otherwise with
    /// `failoverd reprotect`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reprotect: Option<String>,
    /// Condition under which `to` has returned (default: its databases respond). Here the name of a probe means that it
    /// is up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reprotect_when: Option<ConditionConfig>,
}

/// A failover at a lower layer that may repair the outage first.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LowerLayersFirst {
    /// How long to wait for it, counted from the first failed attempt. This time runs in parallel with `confirm_for`.
    pub grace: HumanDuration,
    /// Name of the lower layer, for example `RDS Multi-AZ`, `Sentinel` or `Patroni`.
    pub layer: String,
}

/// A standby, and its primary, whose probes are used to predict the data loss.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Replication {
    /// Probe of the standby.
    pub standby: String,
    /// Probe of the standby's primary. It also shows whether commits wait for the standby.
    pub primary: Option<String>,
}

/// A condition: `"api"`, `"api is down"`, `"standby is not up"`, or a table.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum ConditionConfig {
    /// `NAME`, `NAME is STATE` or `NAME is not STATE`. STATE is `up`, `down` or `unknown`.
    Text(String),
    /// `{ all = … }`, `{ any = … }`, `{ at_least = 2, of = … }`, `{ probe = …, weight = … }`.
    Table(Box<ConditionTable>),
}

impl<'de> Deserialize<'de> for ConditionConfig {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        UntaggedEnumVisitor::new()
            .expecting(
                "a condition: \"api\", \"api is down\", { all = [..] }, { any = [..] } or { at_least = 2, of = [..] }",
            )
            .string(|text| Ok(Self::Text(text.to_owned())))
            .map(|table| table.deserialize().map(Self::Table))
            .deserialize(deserializer)
    }
}

/// A condition as a table. It has exactly one of `all`, `any`, `of` and `probe`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConditionTable {
    /// All of these conditions must be met.
    pub all: Option<Vec<ConditionConfig>>,
    /// At least one of these conditions must be met.
    pub any: Option<Vec<ConditionConfig>>,
    /// With `of`: the total weight of the conditions that must be met.
    pub at_least: Option<u32>,
    /// With `at_least`: the conditions whose weights are added up.
    pub of: Option<Vec<ConditionConfig>>,
    /// A probe or group, written as in the text form.
    pub probe: Option<String>,
    /// Weight of this condition in an `at_least` (default 1).
    pub weight: Option<u32>,
}

//! `[services]`, `[each]`, `[audit]` and `[journal]`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::drills::DrillBlocked;
use super::{ConditionTable, PlanTable, Probe, Scenario, TargetTable};
use kernel::model::{HumanDuration, SloTarget};
use providers::notify::NotifyRoute;
use providers::notify::receivers::s3::NotifyS3;

/// A service: what fails over together. Declare its `regions`, `health`, `database`, `compute` and `traffic`, and
/// failoverd generates its probes, scenarios and plans. Scenarios that you write yourself name it in `service`.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Service {
    /// Service-level objective: the share of `window` in which the service must be available, for example `99.95%`. It
    /// must be above 0% and below 100%.
    pub slo: Option<SloTarget>,
    /// Period for which the objective applies, ending now.
    #[serde(default = "default_window")]
    pub window: HumanDuration,
    /// Services that this service needs. If they have failed too, they are recovered first. All other services fail
    /// over at the same time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<String>,
    /// Regions that the service can run in. It starts in the first. From then on the active region is stored state.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<String>,
    /// For each region, a probe that is up while traffic goes there. They show a move that was made by hand.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub traffic_probes: BTreeMap<String, String>,
    /// Switches the service over to its next region on a schedule.
    pub switchover: Option<ScheduledSwitchover>,
}

/// Switchovers on a schedule. Each moves the service to the next of its `regions`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScheduledSwitchover {
    /// A cron expression with a time zone, for example `0 10 * * 2 Europe/Berlin`. Without a time zone it is in UTC.
    pub schedule: String,
    /// Periods without scheduled switchovers: days (`2026-12-20`) or times of the week (`Fri 16:00`).
    #[serde(default)]
    pub blocked: Vec<DrillBlocked>,
    /// How long before a switchover people are notified (default 1h; `0s`: not at all).
    pub announce: Option<HumanDuration>,
}

fn default_window() -> HumanDuration {
    HumanDuration::secs(30 * 86_400)
}

/// Audit checkpoints: the number and the checksum of the journal's newest record, sent to a place that nobody with
/// access to this machine can change. They show whether the journal was cut off or rewritten later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AuditTable {
    /// How often a checkpoint is sent, if the journal has grown since the last one. One is also sent after the start
    /// and at a clean stop.
    #[serde(default = "default_checkpoint_every")]
    pub checkpoint_every: HumanDuration,
    /// Receivers of `[notify]` that get the checkpoints, regardless of their `from`.
    pub routes: Vec<String>,
}

/// Archiving of old journal records. Without `archive_after`, all records stay in the state. No decision needs an
/// archived record; `report` and `failoverd audit` read the archive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JournalTable {
    /// Records older than this are moved into compressed files, once a day.
    pub archive_after: Option<HumanDuration>,
    /// Folder of the files (default: the path of the state with `.archive` added).
    pub folder: Option<PathBuf>,
    /// Bucket that the files are moved to. To read them again, copy them back into the folder.
    pub s3: Option<NotifyS3>,
}

fn default_checkpoint_every() -> HumanDuration {
    HumanDuration::secs(3600)
}

/// A template that is repeated for each name in `of`. In `[each.service]`, the word `SERVICE` stands for the name. A
/// key that you set for one name outside the template overrides it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Each {
    /// The names.
    pub of: Vec<String>,
    /// As `[targets]`.
    #[serde(default)]
    pub targets: BTreeMap<String, TargetTable>,
    /// As `[probes]`.
    #[serde(default)]
    pub probes: BTreeMap<String, Probe>,
    /// As `[groups]`.
    #[serde(default)]
    pub groups: BTreeMap<String, ConditionTable>,
    /// As `[services]`.
    #[serde(default)]
    pub services: BTreeMap<String, Service>,
    /// As `[scenarios]`.
    #[serde(default)]
    pub scenarios: BTreeMap<String, Scenario>,
    /// As `[plans]`.
    #[serde(default)]
    pub plans: BTreeMap<String, PlanTable>,
    /// As `[notify]`.
    #[serde(default)]
    pub notify: BTreeMap<String, NotifyRoute>,
}

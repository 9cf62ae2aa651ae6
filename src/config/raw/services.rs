//! `[services]`, `[audit]` and `[journal]`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use kernel::model::{HumanDuration, SloTarget};
use providers::notify::receivers::s3::NotifyS3;

/// A service. Scenarios refer to it by this name in `service`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Service {
    /// Service-level objective: the share of `window` in which the service must be available, for example `99.95%`. It
    /// must be above 0% and below 100%.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slo: Option<SloTarget>,
    /// Period for which the objective applies, ending now.
    #[serde(default = "default_window")]
    pub window: HumanDuration,
    /// Services that this service needs. If they have failed too, they are recovered first. All other services fail
    /// over at the same time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<String>,
}

fn default_window() -> HumanDuration {
    HumanDuration::secs(30 * 86_400)
}

/// Anchors of the journal: the number and the checksum of its newest record, sent to a place that nobody with access to
/// this machine can change. They show whether the journal was cut off or rewritten later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AuditTable {
    /// How often an anchor is sent, if the journal has grown since the last one. One is also sent after the start and
    /// at a clean stop.
    #[serde(default = "default_checkpoint_every")]
    pub checkpoint_every: HumanDuration,
    /// Routes of `[notify]` that get the anchors, whatever their `from` is.
    pub routes: Vec<String>,
}

/// What happens to old records of the journal. Without `archive_after` all stay in the state. No decision needs an
/// archived record; `report` and `failoverd audit` read the archive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JournalTable {
    /// Records that are older are moved into compressed files, once a day.
    #[serde(default)]
    pub archive_after: Option<HumanDuration>,
    /// Folder of the files (default: the path of the state with `.archive` behind it).
    #[serde(default)]
    pub folder: Option<PathBuf>,
    /// Bucket that the files are moved to. To read them again, copy them back into the folder.
    #[serde(default)]
    pub s3: Option<NotifyS3>,
}

fn default_checkpoint_every() -> HumanDuration {
    HumanDuration::secs(3600)
}

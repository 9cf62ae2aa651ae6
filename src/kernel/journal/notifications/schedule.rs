//! In-memory notification state of this process, which supplements the journal.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::model::{MonoTime, RunId, StepName};

/// The next reminder time of each open task.
pub(crate) type Reminders = BTreeMap<(RunId, StepName), MonoTime>;

/// The time of the next incident notification.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct NotificationSchedule {
    /// The journal's last sequence number when `next_due` was computed. A newer record may change it.
    #[serde(rename = "seen")]
    pub(crate) computed_at_seq: Option<u64>,
    #[serde(rename = "wake")]
    pub(crate) next_due: Option<MonoTime>,
    /// The journal's last sequence number when the task reminders were computed.
    #[serde(rename = "reminded", default)]
    pub(crate) reminders_computed_at_seq: Option<u64>,
}

/// The notices already sent for one scenario, used to suppress duplicates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ScenarioNotices {
    /// The scenario is waiting for a flapping probe.
    pub(crate) is_flapping: bool,
    /// The scenario's condition cannot be evaluated.
    pub(crate) is_unevaluable: bool,
    /// Two servers accept writes.
    pub(crate) has_two_primaries: bool,
    /// The old primaries that have since been reported in a page.
    pub(crate) second_primaries: Vec<crate::model::ProbeName>,
    /// `fence_returned` was started for this pair of primaries.
    pub(crate) is_fence_started: bool,
    /// The reasons for not acting that were reported in this incident. Two alternating reasons are reported once each.
    pub(crate) reasons: BTreeSet<Cow<'static, str>>,
    /// The number of consecutive runs that a precheck has ended.
    pub(crate) failed_prechecks: u32,
}

//! `[severities]`: objectives, escalation levels and follow-ups.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use kernel::model::{DutyFrom, EscalateUntil, HumanDuration};

/// A severity, under a name of your own. A scenario selects it with `severity`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SeverityTable {
    /// Recovery time objective for scenarios of this severity that set none.
    pub rto: Option<HumanDuration>,
    /// Recovery point objective for scenarios of this severity that have `replication` and set none.
    pub rpo: Option<HumanDuration>,
    /// Time limit for a response (`ack`, `approve` or `deny`), counted from the opening of the incident.
    pub respond_within: Option<HumanDuration>,
    /// How often people get an update until the incident is over.
    pub update_every: Option<HumanDuration>,
    /// Receivers for incidents of this severity (default: all except those that only `escalate` names).
    pub routes: Option<Vec<String>>,
    /// Escalation levels: who is notified next while nobody responds.
    #[serde(default)]
    pub escalate: Vec<RungTable>,
    /// What ends the escalation: `answered` (somebody has answered) or `recovered` (the service is back).
    #[serde(default)]
    pub escalate_until: EscalateUntil,
    /// Follow-up work that people have to do for each incident.
    #[serde(default)]
    pub follow_ups: Vec<DutyTable>,
}

/// An escalation level.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RungTable {
    /// Time after the opening of the incident at which this level is notified.
    pub after: HumanDuration,
    /// Name of the level in your own words, for example `L1`.
    pub to: Option<String>,
    /// Receivers of this level.
    pub routes: Vec<String>,
}

/// A follow-up: a task that is due after each incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DutyTable {
    /// Name of the follow-up, for `failoverd follow-up done INCIDENT NAME`.
    pub name: String,
    /// Time allowed for the follow-up.
    pub after: HumanDuration,
    /// When this time starts: `opened` (when the incident opens) or `closed` (when it is over).
    pub from: DutyFrom,
    /// Description of the work, in your own words.
    pub message: String,
    /// How long before the end of this time people are reminded (default: a quarter of `after`).
    pub remind_before: Option<HumanDuration>,
}

//! Views of incidents and regional events.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::decision_code;
use crate::model::{
    Decision, Epoch, Extent, IncidentId, PlanHash, RegionName, RunId, ScenarioName, ServiceName, Severity, WallTime,
};

/// One incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct IncidentView {
    /// Its id.
    pub id: IncidentId,
    /// Its scenario.
    pub scenario: ScenarioName,
    /// Its service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceName>,
    /// The first incident of its regional event; `None` for the first incident itself and for an independent one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<IncidentId>,
    /// Its severity.
    pub severity: Severity,
    /// The time of the first failed observation.
    pub outage_start: WallTime,
    /// The widest extent of the outage.
    #[serde(default)]
    pub extent: Option<Extent>,
    /// The time at which the condition became true.
    pub opened: WallTime,
    /// The time at which the incident closed.
    pub closed: Option<WallTime>,
    /// The operator who acknowledged the incident.
    pub acknowledged_by: Option<String>,
    /// The newest decision.
    #[serde(serialize_with = "decision_code::serialize")]
    pub decision: Option<Decision>,
    /// The pending approval request.
    pub approval: Option<ApprovalView>,
    /// Its run.
    pub run: Option<RunId>,
    /// The events, in order.
    pub timeline: Vec<TimelineView>,
}

/// An approval request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ApprovalView {
    /// The hash of the plan that would run.
    pub plan_hash: PlanHash,
    /// The epoch that the run would use.
    pub epoch: Epoch,
    /// The deadline for a response.
    pub until: WallTime,
    /// The number of approvals required.
    #[serde(default = "one")]
    pub needed: u32,
    /// The approvers so far.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given: Vec<String>,
}

fn one() -> u32 {
    1
}

/// One line of a timeline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TimelineView {
    /// The time of the event.
    pub at: WallTime,
    /// The description of the event.
    pub text: String,
}

/// A regional event: several services that failed together in one region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventView {
    /// Its first incident.
    pub id: IncidentId,
    /// The affected region.
    pub region: Option<RegionName>,
    /// The first failed check of any of them.
    pub since: WallTime,
    /// The services that are down.
    pub services: Vec<ServiceName>,
    /// The incidents that are open.
    pub incidents: Vec<IncidentId>,
}

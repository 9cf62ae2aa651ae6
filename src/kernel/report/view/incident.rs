//! Views of incidents.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::decision_code;
use crate::model::{
    Decision, Epoch, EventName, Extent, IncidentId, PlanHash, RunId, ScenarioName, ServiceName, Severity, WallTime,
};

/// One incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct IncidentView {
    pub id: IncidentId,
    pub scenario: ScenarioName,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceName>,
    /// The first incident of its regional event; `None` for the first incident itself and for an independent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<IncidentId>,
    pub severity: Severity,
    /// The time of the first failed observation.
    pub outage_start: WallTime,
    /// The widest extent of the outage.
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
    pub run: Option<RunId>,
    /// The events, in order.
    pub timeline: Vec<TimelineView>,
}

impl IncidentView {
    /// Returns the name of its regional event, which may consist of this incident alone.
    pub fn event_name(&self) -> EventName {
        EventName::of(self.event.as_ref().unwrap_or(&self.id))
    }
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

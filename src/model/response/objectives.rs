//! The objectives that an incident is measured against, and the predicted result of a decision.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::slo::Slo;
use crate::ids::{IncidentId, PlanName, RegionName, ServiceName};
use crate::time::HumanDuration;

/// A scenario's objectives at the time its incident opened, so that later configuration changes do not alter a report.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Objectives {
    /// The affected service.
    pub service: ServiceName,
    /// The recovery-time objective.
    pub rto: HumanDuration,
    /// The recovery-point objective; `None` if the loss is not limited.
    pub rpo: Option<HumanDuration>,
    /// The plan; `None` where the scenario only alerts.
    pub plan: Option<PlanName>,
    /// The service's availability objective.
    pub slo: Option<Slo>,
    /// The service's region, if all of the scenario's probes are in one region.
    pub region: Option<RegionName>,
    /// The first incident of the regional event that this incident belongs to; `None` for the first incident itself.
    pub event: Option<IncidentId>,
    /// The incident whose alert this one shares, if that is not the event's first. A more severe incident starts an
    /// alert of its own, so that it pages again.
    pub alert: Option<IncidentId>,
}

/// The predicted result of running the plan at the time of a decision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Outlook {
    /// The outage so far plus the plan's critical path; comparable to the RTO.
    pub total: HumanDuration,
    /// The data loss; `None` if it is unknown or not measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss: Option<HumanDuration>,
}

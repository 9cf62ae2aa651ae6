//! Views of scenarios and their guards.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::decision_code;
use crate::model::HoldReason;
use crate::model::response::hold::accept_loss;
use crate::model::{
    Choice, Decision, Extent, HumanDuration, IncidentId, Mode, PlanHash, PlanName, ProbeName, RegionName, RunId,
    ScenarioName, ServiceName, Severity, Truth, WallTime, Writes,
};
use crate::wording::names::Procedure;

/// One scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScenarioView {
    pub name: ScenarioName,
    /// The service that it moves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceName>,
    /// The service's home region, if its probes identify one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<RegionName>,
    /// During an incident: the region that its plan moves the service to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fails_over_to: Option<RegionName>,
    /// True if the plan runs when an approval request gets no response.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub acts_unanswered: bool,
    /// True if the scenario has a `failback_after`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fails_back: bool,
    /// The services that must recover before it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<ServiceName>,
    pub severity: Severity,
    /// The scenario's effective mode.
    pub mode: Mode,
    /// The condition, formatted for display.
    pub condition: String,
    /// The current truth of the condition.
    pub truth: Truth,
    /// The open incident.
    pub incident: Option<IncidentId>,
    /// The extent of the outage so far.
    pub extent: Option<Extent>,
    /// The reason that this scenario was chosen to act, if others are met at the same time.
    pub choice: Option<Choice>,
    /// The policy's decision; `None` while the condition is not met.
    #[serde(serialize_with = "decision_code::serialize")]
    pub decision: Option<Decision>,
    /// The state of each guard: why it blocks, what would change that, and when.
    pub guards: Vec<GuardView>,
    pub plan: Option<PlanName>,
    /// The hash of the current plan. An approval that names it is bound to it.
    pub plan_hash: Option<PlanHash>,
    /// The recovery-time objective.
    pub rto: HumanDuration,
    /// The recovery-point objective.
    pub rpo: Option<HumanDuration>,
    /// The plan's critical path.
    pub budget: HumanDuration,
    /// The currently predicted data loss; `None` if it is unknown or not measured.
    pub predicted_loss: Option<HumanDuration>,
    /// The predicted loss in bytes and transactions, from the primary's last report before it failed.
    #[serde(default)]
    pub predicted_writes: Writes,
    /// The probes of two servers that both accept writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub two_primaries: Option<(ProbeName, ProbeName)>,
    /// The costs of waiting and of failing over; empty while nothing is down.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stakes: Vec<String>,
    /// The time of the first failed observation. If the service has several regions and the condition is not met, it is the
    /// start of another outage that has paged, such as behind a wrong record.
    pub outage_start: Option<WallTime>,
    /// During an incident: the time at which the service was back, in whichever region. The incident stays open while
    /// its condition is met.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovered: Option<WallTime>,
    /// `outage_start + rto`.
    pub deadline: Option<WallTime>,
    /// `deadline − budget × safety`.
    pub decide_by: Option<WallTime>,
}

impl ScenarioView {
    /// Returns the declared service that has generated this scenario.
    #[doc(hidden)]
    pub fn declared_service(&self) -> Option<&ServiceName> {
        let procedure = |service: &ServiceName| Procedure::of_scenario(self.name.as_str(), service.as_str());
        self.service.as_ref().filter(|service| matches!(procedure(service), Some(Procedure::Failover { .. })))
    }

    /// Returns the name that its user wrote: that of a declared service, or else its own.
    #[doc(hidden)]
    pub fn label(&self) -> &str {
        self.declared_service().map_or(self.name.as_str(), ServiceName::as_str)
    }

    /// Returns the command with which an operator can let the scenario act.
    pub fn remedy(&self) -> Option<String> {
        let incident = self.incident.as_ref().filter(|_| self.mode != Mode::AlertOnly)?;
        match self.decision.as_ref()? {
            Decision::Hold(HoldReason::LagAboveRpo { predicted, .. }) => {
                Some(accept_loss(incident, *predicted, self.stakes.iter().any(|line| line == Self::LOSS_GROWS)))
            }
            Decision::Hold(reason) => reason.remedy(incident),
            _ => None,
        }
    }

    /// The line among the `stakes` that says why a command accepts more than is predicted.
    pub(crate) const LOSS_GROWS: &'static str = "loss: grows with the clock, because the primary may still take writes";
}

/// One guard of a scenario.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GuardView {
    /// Its stable name.
    pub name: String,
    /// True if the guard lets the scenario act.
    pub passes: bool,
    /// True if the guard passes only because it has nothing to check.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_applicable: bool,
    /// A one-line explanation.
    pub detail: String,
    /// The time at which the guard will pass by itself.
    pub until: Option<WallTime>,
}

/// The location of a service after a failover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MovedView {
    pub service: ServiceName,
    /// The scenario that failed it over.
    pub scenario: ScenarioName,
    /// The region that it runs in; `None` if the probes there do not identify one.
    pub region: Option<RegionName>,
    /// The time of the failover.
    pub since: WallTime,
    /// The run that moved it.
    pub run: RunId,
    /// True if the scenario has a failback plan.
    pub failback: bool,
}

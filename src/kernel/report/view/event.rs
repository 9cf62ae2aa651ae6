//! Views of regional events and their approval requests.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::event::Command;
use crate::journal::events::EventResponse;
use crate::model::access::is_same_person;
use crate::model::{
    EventName, HumanDuration, IncidentId, PlanHash, PlanName, RegionName, RequestVersion, RunId, ScenarioName,
    ServiceName, Severity, WallTime,
};

/// A regional event: several services that failed together in one region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventView {
    /// Its first incident.
    pub id: IncidentId,
    /// The affected region.
    pub region: Option<RegionName>,
    /// The first failed check of any of them.
    pub since: WallTime,
    /// The affected services. The status lists only those with an open incident.
    pub services: Vec<ServiceName>,
    pub incidents: Vec<IncidentId>,
    /// The event's name.
    #[serde(default)]
    pub name: EventName,
    /// The highest severity of its incidents.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub severity: Option<Severity>,
    /// The time at which its last incident closed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended: Option<WallTime>,
    /// The operator who acknowledged it; `None` while an open incident is unacknowledged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acknowledged_by: Option<String>,
    /// Its approvals and denials, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub responses: Vec<EventResponse>,
    /// The state of each service, by wave.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<EventMember>,
    /// The time at which all services were back, or will be if open requests are approved now. `None` if that cannot be
    /// predicted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub all_back: Option<WallTime>,
}

/// One service of a regional event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventMember {
    pub service: ServiceName,
    /// The scenario that handles its outage.
    pub scenario: ScenarioName,
    /// That scenario's incident.
    pub incident: IncidentId,
    /// The incident's severity.
    pub severity: Severity,
    /// The recovery wave; wave 1 waits for no other service.
    pub wave: usize,
    /// The progress of its recovery.
    pub state: MemberState,
    /// Its newest run.
    pub run: Option<RunId>,
    /// The time of the first failed check.
    pub since: WallTime,
    /// The actual or predicted start of its run.
    pub starts: Option<WallTime>,
    /// The actual or predicted time of its recovery.
    pub back: Option<WallTime>,
}

/// The progress of one service's recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "lowercase")]
pub enum MemberState {
    /// It is down and needs no approval: it waits for a guard, or has no plan to run.
    Down,
    /// It needs an approval.
    #[strum(to_string = "needs approval")]
    Asked,
    /// It is approved, and waits for its turn or for a guard.
    #[strum(to_string = "approved, waiting")]
    Approved,
    /// Its failover was denied.
    Denied,
    /// Its run is active.
    #[strum(to_string = "failing over")]
    Moving,
    /// Its run has stopped and needs an operator.
    #[strum(to_string = "stopped, needs you")]
    Stopped,
    /// It has recovered.
    Back,
}

/// The approval request of an event: all of its services that need an approval, in all waves.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RequestView {
    /// The event, which may consist of one service.
    pub event: EventName,
    /// Binds an approval to these services and plans.
    pub version: RequestVersion,
    /// The affected region.
    pub region: Option<RegionName>,
    /// The target region, if it is the same for all services.
    pub to: Option<RegionName>,
    /// If set, this approver denied some of the services, and approving this request overrules that.
    pub denied_by: Option<String>,
    /// The earliest deadline for a response that has not passed.
    pub until: Option<WallTime>,
    /// The predicted time from an approval until all waves are back.
    pub duration: HumanDuration,
    /// The number of waves.
    pub waves: usize,
    /// The services, by wave.
    pub services: Vec<RequestedService>,
    /// The plans that failed their readiness check.
    #[serde(default)]
    pub not_ready: Vec<UnreadyPlan>,
}

/// One service of an approval request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RequestedService {
    pub service: ServiceName,
    /// The scenario whose plan would run.
    pub scenario: ScenarioName,
    /// That scenario's incident.
    pub incident: IncidentId,
    /// The incident's severity.
    pub severity: Severity,
    pub plan: PlanName,
    /// The plan's hash.
    pub plan_hash: PlanHash,
    /// The recovery wave; wave 1 waits for no other service.
    pub wave: usize,
    /// The predicted time from an approval until the service is back.
    pub back_in: HumanDuration,
    /// The end of its RTO.
    pub deadline: WallTime,
    /// The predicted data loss relative to its RPO.
    pub loss: RequestedLoss,
    /// The number of approvals required.
    pub needed: u32,
    /// The approvers whose approval is still valid, each with the details of the credential that tell namesakes apart.
    pub given: Vec<String>,
    /// True if the plan runs when the request gets no response.
    pub acts_unanswered: bool,
    /// The reason that a guard would keep it from starting even with an approval.
    pub blocked: Option<String>,
    /// What an approval changes and gives up.
    #[serde(default)]
    pub impact: Impact,
}

/// What a failover changes and gives up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Impact {
    /// The predicted data loss; `None` if it is unknown, or if nothing is promoted.
    pub loss: Option<HumanDuration>,
    /// True if that loss is above the RPO and grows with the clock, because the primary may still take writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub loss_grows: bool,
    /// True if a primary is silent rather than seen to be stopped. Behind a partition it may take further writes, which
    /// `loss` does not count.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_be_cut_off: bool,
    /// The servers that are promoted. A promotion cannot be undone.
    pub promotes: Vec<String>,
    /// The changes in their order, each with what it acts on.
    pub changes: Vec<String>,
    /// The change from which on an abort no longer undoes the run.
    pub irreversible: Option<String>,
}

/// A predicted data loss relative to the RPO.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RequestedLoss {
    /// No loss has to be accepted.
    Within,
    /// This loss is above the RPO.
    Above(HumanDuration),
    /// The loss is unknown.
    Unknown,
}

/// A plan of an approval request that failed its readiness check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnreadyPlan {
    pub service: ServiceName,
    pub plan: PlanName,
    /// The check's finding.
    pub reason: String,
}

impl RequestView {
    /// Returns the number of services. A service is listed twice while two of its scenarios compete.
    pub fn service_count(&self) -> usize {
        self.services.iter().map(|entry| &entry.service).collect::<BTreeSet<_>>().len()
    }

    /// Returns the largest predicted loss that is above an RPO.
    pub fn largest_loss(&self) -> Option<HumanDuration> {
        let above = self.services.iter().filter_map(|entry| match entry.loss {
            RequestedLoss::Above(loss) => Some(loss),
            RequestedLoss::Within | RequestedLoss::Unknown => None,
        });
        above.max()
    }

    /// True if the loss of any service is unknown.
    pub fn has_unknown_loss(&self) -> bool {
        self.services.iter().any(|entry| entry.loss == RequestedLoss::Unknown)
    }

    /// True if an approval by this person could change anything.
    pub fn awaits(&self, by: &str) -> bool {
        self.services.iter().any(|entry| {
            entry.loss != RequestedLoss::Within || !entry.given.iter().any(|given| is_same_person(given, by))
        })
    }

    /// Returns the command that approves this request, without exceptions and without accepting a loss.
    pub fn approve(&self) -> Command {
        Command::ApproveEvent {
            event: self.event.clone(),
            version: Some(self.version.clone()),
            except: Vec::new(),
            allow_data_loss: None,
            allow_unknown_loss: false,
            overrule_denial: self.denied_by.is_some(),
        }
    }
}

//! The obligations of a severity: response time, escalation, status updates and follow-up duties.

use serde::{Deserialize, Serialize};

use super::policy::Severity;
use crate::ids::{DutyName, RouteName};
use crate::time::HumanDuration;

/// The settings of one severity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeveritySettings {
    /// The user-defined name: `P0`, `SEV-1`, `critical`.
    pub name: Severity,
    /// The time after an incident opens within which an operator must respond; `None` if no response is required.
    pub respond_within: Option<HumanDuration>,
    /// The interval between status updates until the incident ends; `None` notifies only on changes.
    pub update_every: Option<HumanDuration>,
    /// The receivers of this severity's incidents; `None` means all.
    pub routes: Option<Vec<RouteName>>,
    /// The escalation levels that are notified while nobody responds, in order.
    #[serde(default)]
    pub escalate: Vec<EscalationLevel>,
    /// The event that ends the escalation.
    #[serde(default)]
    pub escalate_until: EscalateUntil,
    /// The follow-up duties.
    #[serde(default)]
    pub duties: Vec<Duty>,
}

/// The event that ends an escalation, apart from the end of the incident.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum EscalateUntil {
    /// An operator responded with `ack`, `approve` or `deny`.
    #[default]
    Answered,
    /// The service recovered.
    Recovered,
}

/// One level of an escalation policy. `after` increases strictly within a policy, so it identifies the level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EscalationLevel {
    /// The delay after the incident opens.
    pub after: HumanDuration,
    /// The recipient's name: `L1`, `the head of operations`.
    pub to: Option<String>,
    /// The receivers to notify.
    pub routes: Vec<RouteName>,
}

impl EscalationLevel {
    /// Returns the level's label: `to`, or else its delay.
    pub fn label(&self) -> String {
        self.to.clone().unwrap_or_else(|| format!("after {}", self.after))
    }
}

/// A follow-up obligation of an incident, such as a post-mortem or a report to an authority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Duty {
    /// The duty's name.
    pub name: DutyName,
    /// The time allowed.
    pub after: HumanDuration,
    /// The event from which the time is counted.
    pub from: DutyFrom,
    /// The user-defined description.
    pub message: String,
    /// The lead time of the reminder before the duty is due.
    pub remind_before: HumanDuration,
}

/// The event from which a duty's time is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum DutyFrom {
    /// The opening of the incident.
    Opened,
    /// The closing of the incident.
    Closed,
}

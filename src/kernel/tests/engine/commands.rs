//! Builders for the commands that most tests send.

use failoverd_kernel::Command;
use failoverd_kernel::model::{HumanDuration, IncidentId};

use crate::harness::Harness;

pub fn failover(scenario: &str) -> Command {
    failover_with_loss(scenario, None)
}

/// Returns a failover that accepts a data loss of `seconds`.
pub fn failover_with_loss(scenario: &str, seconds: Option<u64>) -> Command {
    Command::Failover { scenario: scenario.into(), allow_data_loss: seconds.map(HumanDuration::secs) }
}

pub fn approve_incident(incident: IncidentId) -> Command {
    Command::Approve { incident, plan_hash: None, epoch: None, allow_data_loss: None }
}

/// Returns an approval of the newest open incident.
pub fn approve(harness: &Harness) -> Command {
    approve_incident(harness.incident())
}

/// Returns an approval of the newest open incident that accepts a data loss of `seconds`.
pub fn approve_with_loss(harness: &Harness, seconds: Option<u64>) -> Command {
    let allow_data_loss = seconds.map(HumanDuration::secs);
    Command::Approve { incident: harness.incident(), plan_hash: None, epoch: None, allow_data_loss }
}

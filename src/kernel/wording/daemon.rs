//! Notices about the daemon itself.

use super::endings::Closure;
use super::headline::{Headline, optional};
use crate::model::{HumanDuration, IncidentId, ProbeName, RunId, StepDownReason, TargetRole, Term, VantageId};

#[derive(Debug)]
pub(crate) enum DaemonFact<'a> {
    Tilt { jump: HumanDuration },
    Leads { member: &'a VantageId, former: &'a VantageId, term: Term, open_incidents: usize },
    NoLongerLeads { member: &'a VantageId, reason: &'a StepDownReason },
    LeadsAlone { member: &'a VantageId, by: &'a str },
    StoreLost { member: &'a VantageId, reason: &'a str },
    StoreBack { member: &'a VantageId },
    RoleEdited { role: &'a TargetRole, address: &'a str, former: &'a str, run: &'a RunId },
    IncidentOrphaned { incident: &'a IncidentId },
    CommitsFlow { probe: &'a ProbeName },
    NeedsFurtherApprover { change: &'a str, state: &'a str },
    ScheduledPlanHeld { plan: &'a str, reason: &'a str },
}

impl DaemonFact<'_> {
    pub(crate) fn subject(&self) -> Headline {
        Headline::new(match *self {
            Self::Tilt { jump } => format!("tilt: the loop or the clock jumped by {jump}; votes were dropped"),
            Self::Leads { member, former, term, open_incidents } => {
                let incidents = optional(", with ", (open_incidents > 0).then_some(open_incidents), " open incidents");
                format!("{member} leads now in place of {former} (term {term}){incidents}")
            }
            Self::NoLongerLeads { member, reason } => format!(
                "{member} is no longer the leader: {reason}; it keeps probing and starts nothing until a member leads"
            ),
            Self::LeadsAlone { member, by } => format!(
                "{member} leads without the cluster, for {by}: send commands there. Nothing fails over automatically \
                 until etcd is back"
            ),
            Self::StoreLost { member, reason } => {
                format!("{member} cannot use the state store: {reason}; it keeps probing and cannot take over")
            }
            Self::StoreBack { member } => format!("{member} can use the state store again"),
            Self::RoleEdited { role, address, former, run } => format!(
                "{role} is now {address}, because its line in the configuration was edited. Run {run} had made it {former}"
            ),
            Self::IncidentOrphaned { incident } => format!("{incident}: {}", Closure::ScenarioRemoved),
            Self::CommitsFlow { probe } => format!("{probe}: commits no longer hang"),
            Self::ScheduledPlanHeld { plan, reason } => {
                format!("the scheduled plan {plan} is due, and does not run: {reason}")
            }
            Self::NeedsFurtherApprover { change, state } => format!("{change}, by hand: {state}"),
        })
    }
}

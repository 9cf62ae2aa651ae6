//! The reasons for which a failover waits or is blocked.

use std::fmt;

use crate::detection::extent::format_names;
use crate::response::hold::RequestReason;
use crate::time_format::{format_dated, format_whole_seconds};
use crate::{Hold, HoldReason, PolicyDecision, WallTime};

/// Returns the reason for a view that is read now. One that ends by itself has a countdown in place of its time.
pub fn describe_hold(reason: &HoldReason, now: WallTime) -> String {
    let (what, until) = match Hold::from(reason.clone()) {
        Hold::Confirming { until } => ("confirming the outage".to_owned(), until),
        Hold::Flapping { probe, until } => (format!("{probe} is flapping, and must stay steady"), until),
        Hold::StartupGrace { until } => ("start-up grace".to_owned(), until),
        Hold::CoolDown { until } => ("cool-down".to_owned(), until),
        Hold::LooksInVain { times, until } => (format!("{times} prechecks did not find the primary down"), until),
        Hold::FailoverLimit { until } => ("the failover limit is reached".to_owned(), until),
        Hold::LowerLayersFirst { layer, until } => (format!("{layer} may recover by itself"), until),
        Hold::Correlating { probe, until } => (format!("{probe} may be down too"), until),
        Hold::Tilt { until } => ("the clock jumped or the loop stalled".to_owned(), until),
        lasting => return lasting.to_string(),
    };
    match until > now {
        true => format!("{what}: {} left", format_whole_seconds(until.since(now))),
        false => format!("{what}: about to end"),
    }
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ReplicaStreams { standby, primary, heard } => write!(
                f,
                "{primary} is down from here, but its replica {standby} received data from it at {heard}: the fault \
                 is in the network between, or in its listener",
                heard = format_dated(*heard)
            ),
            Self::Flapping { probe, until } => {
                write!(f, "{probe} is flapping; if it stays steady, until {until}", until = format_dated(*until))
            }
            Self::NoQuorum { why: reason } => {
                write!(f, "no quorum: {reason}; only an approver can decide to act without one")
            }
            Self::Confirming { until } => write!(f, "confirming until {until}", until = format_dated(*until)),
            Self::Inconclusive { why: reason } if reason.is_empty() => {
                f.write_str("inconclusive: the condition cannot be evaluated")
            }
            Self::Inconclusive { why: reason } => write!(f, "inconclusive: {reason}"),
            Self::Quiet { condition } => write!(f, "the condition is not met: {condition}"),
            Self::Vetoed { condition } => write!(f, "vetoed: {condition}"),
            Self::StandbyUnhealthy { condition } => write!(f, "nothing healthy to fail over to: {condition}"),
            Self::LagUnknown { probe, why: reason } if reason.is_empty() => {
                write!(f, "replication lag unknown (probe {probe})")
            }
            Self::LagUnknown { probe, why: reason } => write!(f, "replication lag unknown (probe {probe}): {reason}"),
            Self::OtherCluster { standby, primary } => write!(
                f,
                "{standby} is not a copy of {primary}: they are of different clusters; correct the address of one"
            ),
            Self::LagAboveRpo { probe, predicted, rpo } => {
                write!(f, "would lose {predicted} of data, above the RPO of {rpo} (probe {probe})")
            }
            Self::StartupGrace { until } => write!(f, "start-up grace until {until}", until = format_dated(*until)),
            Self::Paused { by } => write!(f, "paused by {by}"),
            Self::Maintenance { window } => write!(f, "paused by {}", window.describe_pause()),
            Self::CoolDown { until } => write!(f, "cool-down until {until}", until = format_dated(*until)),
            Self::LooksInVain { times, until } => {
                write!(
                    f,
                    "{times} prechecks in a row did not find the primary down; the next one is not before {until}",
                    until = format_dated(*until)
                )
            }
            Self::FailoverLimit { until } => {
                write!(f, "failover limit reached until {until}", until = format_dated(*until))
            }
            Self::TooManyAtOnce { most } => {
                write!(f, "{most} services are moving, which is the limit of policy.failovers_at_once")
            }
            Self::AfterService { service, .. } => write!(f, "it waits for {service}"),
            Self::ServiceStuck { service, what } => {
                write!(f, "it waits for {service}, which cannot recover without an operator: {what}")
            }
            Self::RunActive { run } => write!(f, "run {run} is active"),
            Self::AlreadyRun { run, left: false } => write!(f, "run {run} has already run for this incident"),
            Self::AlreadyRun { run, left: true } => {
                write!(f, "run {run} failed the service over, and it has not been moved back since")
            }
            Self::NoAnswer => f.write_str("the time for an approval has run out, and on_no_answer is \"hold\""),
            Self::Denied { by } => write!(f, "denied by {by}"),
            Self::Tilt { until } => {
                write!(f, "tilt until {until}: the clock jumped or the loop stalled", until = format_dated(*until))
            }
            Self::LowerLayersFirst { layer, until } => {
                write!(f, "{layer} may recover by itself until {until}", until = format_dated(*until))
            }
            Self::ExplainedBy { scenario, why: reason, down } => {
                write!(f, "explained by {scenario}, which {reason} ({})", format_names(down))
            }
            Self::Correlating { probe, until } => {
                write!(
                    f,
                    "correlating until {until}: {probe} is in doubt, and a broader scenario depends on it",
                    until = format_dated(*until)
                )
            }
            Self::NoPlan => f.write_str("the scenario names no plan"),
            Self::StateInDoubt { what } => write!(f, "state in doubt: {what}"),
        }
    }
}

impl fmt::Display for PolicyDecision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Hold(reason) => write!(f, "{}: {reason}", reason.label()),
            Self::Alert => f.write_str("alert only: it would act now"),
            Self::AskApproval { until } => {
                write!(f, "waiting for approval until {until}", until = format_dated(*until))
            }
            Self::Act => f.write_str("act"),
        }
    }
}

impl fmt::Display for RequestReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoQuorum(reason) => write!(f, "without a quorum: {reason}"),
            Self::Restraint(restraint) => write!(f, "to overrule: {restraint}"),
        }
    }
}

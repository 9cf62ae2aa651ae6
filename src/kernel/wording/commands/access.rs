//! Replies about tokens, sessions and the two-person rule.

use std::fmt;

use super::reply::{AnswerFact, RefusalFact};
use crate::model::RefusalCode::{BadText, BadTime, Guard, NotNow};
use crate::model::access::Role;
use crate::model::{
    MaintenanceWindow, Mode, PlanName, RefusalCode, RegionName, RunId, ScenarioName, ServiceName, StepName, VantageId,
    WallTime,
};
use crate::wording::approval::format_missing_approvers;
use crate::wording::names::plan_phrase;
use crate::wording::region::list_names;

/// Why a token, a sign-out or a confirmation is not accepted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AccessRefusal<'a> {
    NoOrder,
    TurnNeverCame,
    DependencyNotMoved { service: &'a ServiceName },
    QueuedPlanChanged,
    OutageIsOver,
    WouldFail { obstacles: &'a [String] },
    InvalidHolder { limit: usize },
    InvalidTokenName { limit: usize },
    InvalidTokenHash,
    InvalidLifetime { max_days: u64 },
    TokenExists { token: &'a str },
    TooManyTokens { limit: usize },
    TooManyEndedSessions { limit: usize },
    SignalIsNoApproval { change: Change<'a>, required: u32, command: &'a str },
}

impl RefusalFact for AccessRefusal<'_> {
    fn code_and_message(&self) -> (RefusalCode, String) {
        match *self {
            Self::InvalidHolder { limit } => (
                BadText,
                format!(
                    "a token is for a program, or for a person whose name has 1 to {limit} characters and no brackets"
                ),
            ),
            Self::InvalidTokenName { limit } => {
                (BadText, format!("the name of a token is 1 to {limit} letters, digits, `-`, `_` and `.`"))
            }
            Self::InvalidTokenHash => {
                (BadText, "the hash of a token is its SHA-256: 64 hexadecimal digits in lower case".to_owned())
            }
            Self::InvalidLifetime { max_days } => {
                (BadTime, format!("a token expires after more than 0s and at most {max_days}d"))
            }
            Self::TokenExists { token } => {
                (NotNow, format!("token {token} exists: choose another name, or `failoverd token revoke {token}`"))
            }
            Self::TooManyTokens { limit } => (NotNow, format!("there are {limit} tokens already: revoke one first")),
            Self::TooManyEndedSessions { limit } => {
                (NotNow, format!("{limit} ended sessions are stored already: revoke the token instead"))
            }
            Self::NoOrder => (RefusalCode::NotFound, "no command waits for an approver or for its turn".to_owned()),
            Self::TurnNeverCame => (Guard, "the services before it have not moved in two hours".to_owned()),
            Self::DependencyNotMoved { service } => (Guard, format!("it depends on {service}, which has not moved")),
            Self::OutageIsOver => (Guard, "it was ordered in an outage, and the service has recovered".to_owned()),
            Self::WouldFail { obstacles } => (Guard, format!("it would fail at {}", obstacles.join("; "))),
            Self::QueuedPlanChanged => (Guard, "its plan has changed since".to_owned()),
            Self::SignalIsNoApproval { change, required, command } => (
                Guard,
                format!(
                    "{change} needs {required} approvers, and a signal is not an approval: each of them types \
                     `{command}`"
                ),
            ),
        }
    }
}

/// The result of a command on tokens or sessions, or of one that needs several approvers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AccessAnswer<'a> {
    SignedIn,
    SignedOut,
    TokenCreated { token: &'a str, person: Option<&'a str>, role: Role, expires: WallTime },
    TokenRevoked { token: &'a str },
    ApprovedWithGuards { command: &'a str },
    OrdersCancelled { count: usize },
    MovesAfter { services: &'a [&'a str] },
    MovedMeanwhile,
    NeedsMoreApprovers { confirmed: usize, required: u32, names: &'a str, command: &'a str },
}

impl AnswerFact for AccessAnswer<'_> {}

impl fmt::Display for AccessAnswer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::SignedIn => f.write_str("signed in"),
            Self::SignedOut => f.write_str("signed out"),
            Self::TokenCreated { token, person, role, expires } => write!(
                f,
                "token {token} created for {}: role {role}, expires on {}",
                person.unwrap_or("a program"),
                expires.day()
            ),
            Self::TokenRevoked { token } => write!(f, "token {token} revoked"),
            Self::ApprovedWithGuards { command } => write!(
                f,
                "approved, and it starts when its guards allow: see `failoverd explain`. To start it now, every approver \
                 types `{command}`"
            ),
            Self::OrdersCancelled { count } => write!(f, "denied; waiting commands that are cancelled: {count}"),
            Self::MovesAfter { services } => {
                write!(f, "the daemon moves it after {}", list_names(services.iter().copied()))
            }
            Self::MovedMeanwhile => f.write_str("another run has taken its place"),
            Self::NeedsMoreApprovers { confirmed, required, names, command } => write!(
                f,
                "not done yet: {confirmed} of {required} approvers have confirmed ({names}): {missing} to type \
                 `{command}` within 10 minutes",
                missing = format_missing_approvers((required as usize).saturating_sub(confirmed))
            ),
        }
    }
}

/// What several approvers have to confirm.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change<'a> {
    OverruleGuard { step: &'a StepName },
    SwitchOverRegion { region: &'a RegionName },
    ActWithoutApproval,
    RunPlan { scenario: &'a ScenarioName, plan: &'a PlanName },
    LeadWithoutCluster { member: &'a VantageId },
}

impl fmt::Display for Change<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::OverruleGuard { step } => write!(f, "overruling the guard of step {step}"),
            Self::SwitchOverRegion { region } => write!(f, "the switchover of {region}"),
            Self::ActWithoutApproval => f.write_str("letting the daemon act without approval"),
            Self::RunPlan { scenario, plan } => f.write_str(&plan_phrase(scenario, plan)),
            Self::LeadWithoutCluster { member } => write!(f, "letting {member} continue runs without the cluster"),
        }
    }
}

/// How a command could lead to an unapproved action, so that it needs an approver.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AutonomyIncrease<'a> {
    EndsWindow { window: &'a MaintenanceWindow },
    LaxerMode { requested: Mode, current: Mode },
    EndsPause { by: &'a str },
    EndsPauseOfRun { by: &'a str, run: &'a RunId },
    ApproverToken,
}

impl fmt::Display for AutonomyIncrease<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::EndsWindow { window } => write!(f, "it ends the {window}"),
            Self::LaxerMode { requested, current } => {
                write!(f, "mode {requested} is less strict than {current}, which is in force")
            }
            Self::EndsPause { by } => write!(f, "{by} paused, and without the pause the daemon may act by itself"),
            Self::EndsPauseOfRun { by, run } => write!(f, "{by} paused run {run}"),
            Self::ApproverToken => f.write_str("the token is for an approver"),
        }
    }
}

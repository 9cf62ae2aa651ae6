//! Replies about tokens, sessions and the two-person rule.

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
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum AccessAnswer<'a> {
    #[display("signed in")]
    SignedIn,
    #[display("signed out")]
    SignedOut,
    #[display("token {token} created for {}: role {role}, expires on {}", person.unwrap_or("a program"), expires.day())]
    TokenCreated { token: &'a str, person: Option<&'a str>, role: Role, expires: WallTime },
    #[display("token {token} revoked")]
    TokenRevoked { token: &'a str },
    #[display(
        "approved, and it starts when its guards allow: see `failoverd explain`. To start it now, every approver \
         types `{command}`"
    )]
    ApprovedWithGuards { command: &'a str },
    #[display("denied; waiting commands that are cancelled: {count}")]
    OrdersCancelled { count: usize },
    #[display("the daemon moves it after {}", list_names(services.iter().copied()))]
    MovesAfter { services: &'a [&'a str] },
    #[display("another run has taken its place")]
    MovedMeanwhile,
    #[display(
        "not done yet: {confirmed} of {required} approvers have confirmed ({names}): {missing} to type \
         `{command}` within 10 minutes",
        missing = format_missing_approvers((*required as usize).saturating_sub(*confirmed))
    )]
    NeedsMoreApprovers { confirmed: usize, required: u32, names: &'a str, command: &'a str },
}

impl AnswerFact for AccessAnswer<'_> {}

/// What several approvers have to confirm.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum Change<'a> {
    #[display("overruling the guard of step {step}")]
    OverruleGuard { step: &'a StepName },
    #[display("the switchover of {region}")]
    SwitchOverRegion { region: &'a RegionName },
    #[display("letting the daemon act without approval")]
    ActWithoutApproval,
    #[display("{}", plan_phrase(scenario, plan))]
    RunPlan { scenario: &'a ScenarioName, plan: &'a PlanName },
    #[display("letting {member} continue runs without the cluster")]
    LeadWithoutCluster { member: &'a VantageId },
}

/// How a command could lead to an unapproved action, so that it needs an approver.
#[derive(Clone, Copy, Debug, derive_more::Display)]
pub(crate) enum AutonomyIncrease<'a> {
    #[display("it ends the {window}")]
    EndsWindow { window: &'a MaintenanceWindow },
    #[display("mode {requested} is less strict than {current}, which is in force")]
    LaxerMode { requested: Mode, current: Mode },
    #[display("{by} paused, and without the pause the daemon may act by itself")]
    EndsPause { by: &'a str },
    #[display("{by} paused run {run}")]
    EndsPauseOfRun { by: &'a str, run: &'a RunId },
    #[display("the token is for an approver")]
    ApproverToken,
}

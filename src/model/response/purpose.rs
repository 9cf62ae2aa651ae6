//! What a run is for, and who asked for it.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::loss::Divergence;
use crate::execution::drill::DrillTerms;
use crate::ids::{ProbeName, ServiceName};
use crate::serde_helpers::with_text_in_by;

/// The name under which the daemon appears where a record or a notice names a person.
#[doc(hidden)]
pub const DAEMON_ACTOR: &str = "failoverd";

/// Who asked for a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "snake_case", tag = "requester")]
#[doc(hidden)]
pub enum Requester {
    /// A person or a program, with a command.
    #[display("{by}")]
    Operator {
        /// The identity, or those of all approvers.
        by: String,
    },
    /// The daemon, by its own decision.
    #[display("{DAEMON_ACTOR}")]
    Daemon,
    /// A schedule in the configuration.
    #[display("schedule")]
    Schedule,
    /// The run of another service, which moves a database or a record that this service uses too.
    #[display("{DAEMON_ACTOR}, together with {service}")]
    SharedDatabase { service: ServiceName },
}

/// What a run is for, and who asked for it.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(hidden)]
pub enum Purpose {
    /// The response to an outage, on the word of the quorum and the policy.
    #[default]
    Automatic,
    /// The response to an outage, which an operator has approved.
    Approved {
        /// The approver.
        by: String,
        /// The accepted data loss, as a time span of writes.
        allow_data_loss: Option<Duration>,
        /// If the approval replaced a quorum, the reason that there was none.
        without_quorum: Option<String>,
    },
    /// The response to an outage, because the approval request got no answer and `on_no_answer = "failover"`.
    NoAnswer,
    /// A plan that runs on request, whether or not there is an outage (`failoverd failover`, SIGUSR1).
    Manual {
        /// Who asked for it.
        #[serde(flatten, serialize_with = "with_text_in_by")]
        by: Requester,
        /// The accepted data loss, as a time span of writes.
        allow_data_loss: Option<Duration>,
    },
    /// The way back after a failover (`failoverd failback`, or the scenario's `failback_after`).
    Failback {
        /// Who asked for it.
        #[serde(flatten, serialize_with = "with_text_in_by")]
        by: Requester,
        /// Writes known to exist only on the old primary, which the failback discards.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        discards: Vec<Divergence>,
        /// The accepted loss of the new primary's writes.
        allow_data_loss: Option<Duration>,
    },
    /// An old primary accepts writes alongside the new one, and is fenced.
    TwoPrimaries {
        /// The probe of the old primary.
        old: ProbeName,
    },
    /// A drill. It counts only as evidence, and yields to every other run.
    Drill {
        /// Who asked for it.
        #[serde(flatten, serialize_with = "with_text_in_by")]
        by: Requester,
        /// The terms that bind the drill (S9).
        terms: Box<DrillTerms>,
    },
    /// A planned move that loses no write (`failoverd switchover`).
    Switchover {
        /// Who asked for it.
        #[serde(flatten, serialize_with = "with_text_in_by")]
        by: Requester,
    },
    /// A region is made a standby of the active region.
    Reprotect {
        /// Who asked for it.
        #[serde(flatten, serialize_with = "with_text_in_by")]
        by: Requester,
    },
    /// The daemon gives the compute of one region its size.
    Resize,
    /// The daemon lifts its own fence or hold from the active region.
    LiftFence,
    /// The daemon sends the clients back to the active region, from one that cannot serve them.
    RestoreTraffic,
    /// An operator makes the active region the primary again (`failoverd failover SERVICE@REGION`).
    Reinstate {
        /// The operator, or all approvers.
        by: String,
        /// The accepted loss of another region's writes.
        allow_data_loss: Option<Duration>,
    },
    /// A plan whose `schedule` is due, such as a backup.
    Scheduled,
}

#[doc(hidden)]
impl Purpose {
    /// True for a run that comes and goes by itself, of which only the result is news.
    #[doc(hidden)]
    pub fn is_background(&self) -> bool {
        matches!(self, Self::Resize | Self::Scheduled)
    }

    /// True for a run that prepares one region. It moves nothing, and is never undone.
    #[doc(hidden)]
    pub fn is_upkeep(&self) -> bool {
        matches!(self, Self::Reprotect { .. } | Self::Resize)
    }

    /// True for a failback that the scenario's `failback_after` started.
    #[doc(hidden)]
    pub fn is_automatic_failback(&self) -> bool {
        matches!(self, Self::Failback { by: Requester::Daemon, .. })
    }

    /// Returns the data loss that an operator accepted for the run.
    #[doc(hidden)]
    pub fn allowed_loss(&self) -> Option<Duration> {
        match self {
            Self::Approved { allow_data_loss, .. }
            | Self::Manual { allow_data_loss, .. }
            | Self::Failback { allow_data_loss, .. }
            | Self::Reinstate { allow_data_loss, .. } => *allow_data_loss,
            Self::Automatic
            | Self::NoAnswer
            | Self::TwoPrimaries { .. }
            | Self::Drill { .. }
            | Self::Switchover { .. }
            | Self::Reprotect { .. }
            | Self::Resize
            | Self::LiftFence
            | Self::RestoreTraffic
            | Self::Scheduled => None,
        }
    }

    /// Returns true if the run was started without an outage, so the primary need not be down.
    pub fn is_manual(&self) -> bool {
        !matches!(self, Self::Automatic | Self::Approved { .. } | Self::NoAnswer)
    }
}

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Automatic => f.write_str("automatic"),
            Self::Approved { by, without_quorum: Some(reason), .. } => {
                write!(f, "approved by {by} without a quorum: {reason}")
            }
            Self::Approved { by, .. } => write!(f, "approved by {by}"),
            Self::NoAnswer => f.write_str("no answer in time"),
            Self::Manual { by, .. } => write!(f, "by hand: {by}"),
            Self::Failback { by: Requester::Daemon, .. } => f.write_str("automatic failback"),
            Self::Failback { by, .. } => write!(f, "failback by hand: {by}"),
            Self::TwoPrimaries { old } => write!(f, "{old} has returned as a primary"),
            Self::Drill { by, terms } => write!(f, "drill on {} by {by}", terms.target),
            Self::Switchover { by } => write!(f, "switchover by {by}"),
            Self::Reprotect { by } => write!(f, "reprotect by {by}"),
            Self::Resize => f.write_str("automatic, to resize"),
            Self::LiftFence => f.write_str("automatic, to lift a fence or a hold"),
            Self::RestoreTraffic => f.write_str("automatic, to send the traffic back"),
            Self::Reinstate { by, .. } => write!(f, "by hand: {by}"),
            Self::Scheduled => f.write_str("on schedule"),
        }
    }
}

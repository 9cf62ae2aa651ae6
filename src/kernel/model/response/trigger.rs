//! The causes of a run.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::{Value, json};

use super::loss::Divergence;
use crate::model::execution::drill::DrillTerms;
use crate::model::ids::ProbeName;

/// The cause of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", remote = "Self")]
pub enum Trigger {
    /// The quorum and the policy.
    Automatic,
    /// An operator approved the run.
    Approved {
        /// The approver.
        by: String,
        /// The accepted data loss, as a time span of writes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        allow_data_loss: Option<Duration>,
        /// If the approval replaced a quorum, the reason that there was none.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        without_quorum: Option<String>,
    },
    /// The approval request got no response, and `on_no_answer = "failover"`.
    NoAnswer,
    /// An operator started the run (`failoverd failover`, SIGUSR1).
    Manual {
        /// The operator who started it.
        by: String,
        /// The accepted data loss, as a time span of writes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        allow_data_loss: Option<Duration>,
    },
    /// An operator requested a failback (`failoverd failback`), or the scenario's `failback_after` has passed.
    Failback {
        /// The operator who requested it, or else `the policy`.
        by: String,
        /// Writes known to exist only on the old primary, which the failback discards.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        discards: Vec<Divergence>,
        /// The accepted loss of the new primary's writes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        allow_data_loss: Option<Duration>,
    },
    /// An old primary accepts writes alongside the new one, and is fenced.
    TwoPrimaries {
        /// The probe of the old primary.
        old: ProbeName,
    },
    /// A drill. It counts only as evidence, and yields to every other run.
    Drill {
        /// The operator who started it, or `schedule`.
        by: String,
        /// The terms that bind the drill (S9).
        terms: Box<DrillTerms>,
    },
    /// A planned move that loses no write (`failoverd switchover`).
    #[serde(skip)]
    Switchover {
        /// The operator who requested it, or `schedule`.
        by: String,
    },
    /// A region is made a standby of the active region.
    #[serde(skip)]
    Reprotect {
        /// The operator who requested it, or `failoverd`.
        by: String,
    },
}

/// Switchovers and reprotects are stored as manual runs with a `purpose`, so that earlier releases can read the journal.
impl Serialize for Trigger {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (by, purpose) = match self {
            Self::Switchover { by } => (by, "switchover"),
            Self::Reprotect { by } => (by, "reprotect"),
            other => return Self::serialize(other, serializer),
        };
        json!({ "manual": { "by": by, "purpose": purpose } }).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Trigger {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = Value::deserialize(deserializer)?;
        let trigger = Self::deserialize(&stored).map_err(de::Error::custom)?;
        Ok(match (trigger, stored["manual"]["purpose"].as_str()) {
            (Self::Manual { by, .. }, Some("switchover")) => Self::Switchover { by },
            (Self::Manual { by, .. }, Some("reprotect")) => Self::Reprotect { by },
            (trigger, _) => trigger,
        })
    }
}

impl Trigger {
    /// The requester of an automatic failback.
    pub(crate) const POLICY: &str = "the policy";
    /// The requester of a run with which the daemon lifts its own fence.
    const FENCE_LIFTER: &str = "failoverd, to lift its fence";

    /// Returns the trigger of that run. It is a manual one, which every release reads.
    pub(crate) fn lifting_fence() -> Self {
        Self::Manual { by: Self::FENCE_LIFTER.to_owned(), allow_data_loss: None }
    }

    pub(crate) fn is_lifting_fence(&self) -> bool {
        matches!(self, Self::Manual { by, .. } if by == Self::FENCE_LIFTER)
    }

    /// The requester of a run that gives a region its size.
    const RESIZER: &str = "failoverd, to resize";

    /// Returns the trigger of that run. Like a reprotect, it is no move and is never undone.
    pub(crate) fn resize() -> Self {
        Self::Reprotect { by: Self::RESIZER.to_owned() }
    }

    /// True for a run that only changes the compute of one region.
    pub fn is_resize(&self) -> bool {
        matches!(self, Self::Reprotect { by } if by == Self::RESIZER)
    }

    /// The requester of a run that the `schedule` of its plan starts.
    const SCHEDULER: &str = "failoverd, on schedule";

    pub(crate) fn scheduled() -> Self {
        Self::Manual { by: Self::SCHEDULER.to_owned(), allow_data_loss: None }
    }

    pub(crate) fn is_scheduled(&self) -> bool {
        matches!(self, Self::Manual { by, .. } if by == Self::SCHEDULER)
    }

    /// True for a run that comes and goes by itself, of which only the result is news.
    pub(crate) fn is_background(&self) -> bool {
        self.is_resize() || self.is_scheduled()
    }

    /// True for a failback that the scenario's `failback_after` started.
    pub(crate) fn is_automatic_failback(&self) -> bool {
        matches!(self, Self::Failback { by, .. } if by == Self::POLICY)
    }

    /// Returns the data loss that an operator accepted for the run.
    pub(crate) fn allowed_loss(&self) -> Option<Duration> {
        match self {
            Self::Approved { allow_data_loss, .. }
            | Self::Manual { allow_data_loss, .. }
            | Self::Failback { allow_data_loss, .. } => *allow_data_loss,
            Self::Automatic
            | Self::NoAnswer
            | Self::TwoPrimaries { .. }
            | Self::Drill { .. }
            | Self::Switchover { .. }
            | Self::Reprotect { .. } => None,
        }
    }

    /// Returns true if the run was started without an outage, so the primary need not be down.
    pub fn is_manual(&self) -> bool {
        !matches!(self, Self::Automatic | Self::Approved { .. } | Self::NoAnswer)
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Automatic => f.write_str("automatic"),
            Self::Approved { by, without_quorum: Some(reason), .. } => {
                write!(f, "approved by {by} without a quorum: {reason}")
            }
            Self::Approved { by, .. } => write!(f, "approved by {by}"),
            Self::NoAnswer => f.write_str("no answer in time"),
            Self::Manual { .. } if self.is_lifting_fence() => f.write_str("automatic, to lift a fence or a hold"),
            Self::Manual { .. } if self.is_scheduled() => f.write_str("on schedule"),
            Self::Manual { by, .. } => write!(f, "by hand: {by}"),
            Self::Failback { by, .. } if by == Self::POLICY => f.write_str("automatic failback"),
            Self::Failback { by, .. } => write!(f, "failback by hand: {by}"),
            Self::TwoPrimaries { old } => write!(f, "{old} accepts writes again"),
            Self::Switchover { by } => write!(f, "switchover by {by}"),
            Self::Reprotect { .. } if self.is_resize() => f.write_str("automatic, to resize"),
            Self::Reprotect { by } => write!(f, "reprotect by {by}"),
            Self::Drill { by, terms } => write!(f, "drill on {} by {by}", terms.target),
        }
    }
}

//! Why a run ends before its plan is done.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::StepName;

/// The reason that a run ends early.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "cause")]
#[doc(hidden)]
pub enum AbortCause {
    /// An operator aborted it.
    Operator {
        /// The operator.
        by: String,
    },
    /// An operator started its plan again.
    Restarted { operator: String },
    StepFailed {
        step: StepName,
        /// Its error.
        reason: String,
    },
    /// The daemon did not let it go on, although none of its steps failed. The consequences are those of a failure.
    GivenUp {
        /// The step that it had reached.
        step: StepName,
        /// What kept it from going on.
        reason: String,
    },
    /// The facts have overtaken it. It does not count as the run of its incident, so the next move starts at once.
    Superseded {
        /// What has changed.
        reason: String,
    },
    /// The last check before the first change did not confirm the outage.
    PrecheckFailed {
        /// What the check found.
        reason: String,
    },
    /// It was in the way of another run, or of the region that serves.
    GaveWay {
        /// What took precedence.
        reason: String,
    },
    /// The run of another service that shares its database was aborted.
    SharedMoveAborted {
        /// A sentence that names that run.
        reason: String,
    },
    /// A drill has its verdict, and undoes its changes.
    DrillEnded,
    /// An earlier format of the journal holds the operator or the event only as text.
    Unclassified {
        /// That text.
        by: String,
    },
}

impl fmt::Display for AbortCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Operator { by } | Self::Unclassified { by } => f.write_str(by),
            Self::Restarted { operator } => write!(f, "{operator} started it again"),
            Self::StepFailed { step, reason } => write!(f, "step {step} failed: {reason}"),
            Self::GivenUp { step, reason } => write!(f, "given up at step {step}: {reason}"),
            Self::Superseded { reason } => write!(f, "superseded, because {reason}"),
            Self::PrecheckFailed { reason } | Self::GaveWay { reason } | Self::SharedMoveAborted { reason } => {
                f.write_str(reason)
            }
            Self::DrillEnded => f.write_str("the drill is over"),
        }
    }
}

/// The abort of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Abort {
    /// The reason that the run ends early.
    pub cause: AbortCause,
    /// True if the completed steps are undone.
    pub compensate: bool,
}

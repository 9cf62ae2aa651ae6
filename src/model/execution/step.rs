//! The calls and outcomes exchanged between the engine and an action, one phase at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::plan::ActionSpec;
use crate::ids::{CallId, Epoch, RunId, StepName};
use crate::time::WallTime;

/// Named values that a step passes to later steps.
pub type Outputs = BTreeMap<String, String>;

/// The phases of a step. Only `Apply` and `Compensate` change anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Checks whether the change is already made, and records the prior state.
    Observe,
    /// Makes the change.
    Apply,
    /// Waits until the change is externally visible.
    Verify,
    /// Undoes the change.
    Compensate,
}

/// A request for the executor to run one phase.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StepCall {
    /// The call's ID.
    pub call: CallId,
    pub run: RunId,
    pub step: StepName,
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// The epoch that the call is made under.
    pub epoch: Epoch,
    /// The phase to run.
    pub phase: Phase,
    /// The action to run.
    pub spec: ActionSpec,
    /// The state before the apply, as reported by `Observe`; `Null` if none was reported.
    pub before: Value,
    /// The timeout for this phase.
    pub timeout: Duration,
    /// The step's expected duration. Short steps may be polled more often.
    pub estimate: Duration,
    /// The call's priority when an API is rate-limited.
    #[serde(skip)]
    pub urgency: Urgency,
}

/// The priority of a call; lower goes first. Changes and the observations they need precede polling, then the run with
/// the least time left, then the more severe scenario.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Urgency {
    /// True if the call only polls for a change to take effect.
    pub is_waited_for: bool,
    /// The end of the run's recovery-time objective.
    pub due: WallTime,
    /// The index of the run's scenario; 0 is the most severe.
    pub severity: usize,
}

/// The result of `observe`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Observed {
    /// The target is already in the desired state.
    Done {
        /// A description of the observed state.
        evidence: String,
    },
    /// The change is needed and can be made.
    NotDone {
        /// A description of the observed state.
        evidence: String,
        /// The state that `compensate` needs to undo the change; `Null` if it cannot be undone.
        before: Value,
    },
    /// The change is already in progress (a promotion requested before a crash) and only needs verifying.
    InProgress {
        /// A description of the observed state.
        evidence: String,
    },
    /// The change cannot be made, and waiting will not help: the target is missing or is not the expected one.
    Impossible {
        /// The reason that the change is impossible.
        reason: String,
    },
    /// The target could not be observed; try again.
    Unknown {
        /// The reason that the observation failed.
        reason: String,
    },
    /// This kind of change leaves no observable state (a sent message, a request).
    Unobservable,
    /// The work that the last attempt started has not succeeded. Only an operator's retry starts it again.
    Unsuccessful {
        /// The way in which it ended.
        reason: String,
        /// True if the work may have been done, or may still be under way elsewhere.
        in_doubt: bool,
    },
}

/// The result of `apply` or `compensate`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Applied {
    /// The target accepted the change.
    Accepted {
        /// The target's response.
        evidence: String,
    },
    /// The target rejected the change; nothing was changed.
    Refused {
        /// The reason for the rejection.
        reason: String,
        /// True if a retry may succeed (throttled, busy).
        again: bool,
    },
    /// The outcome is unknown, so the target must be observed before anything else.
    Unknown {
        /// The reason that the outcome is unknown.
        reason: String,
    },
}

/// The result of `verify`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verified {
    /// The change is externally visible.
    Yes {
        /// A description of the observed state.
        evidence: String,
        /// Named outputs for later steps. They are journaled, so they must not contain secrets.
        #[serde(default, skip_serializing_if = "Outputs::is_empty")]
        outputs: Outputs,
    },
    /// The change is not visible yet. The executor polls until the step's timeout.
    NotYet {
        /// A description of the observed state.
        evidence: String,
    },
    /// The change failed at the target.
    Failed {
        /// The reason for the failure.
        reason: String,
    },
    /// The target accepted the change and then dropped it. The step observes again, and may send it again.
    Lost {
        /// A description of the observed state.
        reason: String,
    },
}

impl Verified {
    /// Creates a successful verification without outputs.
    pub fn yes(evidence: impl Into<String>) -> Self {
        Self::Yes { evidence: evidence.into(), outputs: Outputs::new() }
    }

    /// Creates the result of a change that the provider keeps trying without progress. The provider's reason comes
    /// first, so that a shortened line still shows it.
    pub fn stalled(reason: &str, evidence: &str) -> Self {
        Self::NotYet { evidence: format!("stalled: {} ({evidence})", reason.trim_end_matches('.')) }
    }
}

/// The outcome of a [`StepCall`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallOutcome {
    /// The outcome of `Observe`.
    Observed(Observed),
    /// The outcome of `Apply` or `Compensate`.
    Applied(Applied),
    /// The outcome of `Verify`; `NotYet` means that it timed out.
    Verified(Verified),
    /// A verification is still under way; its outcome follows.
    Progress {
        /// A description of what it is waiting for.
        evidence: String,
    },
    /// The call was not made because the permit was denied (superseded epoch, expired lease).
    NotPermitted {
        /// The reason for the denial.
        reason: String,
    },
}

/// What a call has found in the way of its step. It comes with the outcome, whose text is only for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(hidden)]
pub enum Blocker {
    /// The target holds this epoch, which is newer than the call's.
    NewerEpoch(Epoch),
    /// The provider keeps trying without progress. The step goes on waiting, unless its run can do without the rest.
    Stalled,
    /// New instances have no machine to run on, or a quota refuses them. An autoscaler may yet add one.
    NoRoom,
}

/// The earlier state that an action reports if it makes something only for the later steps of a drill. Throwing that
/// away afterwards is part of the step, which so stays done.
#[doc(hidden)]
pub const DISPOSABLE: &str = "disposable";

/// The earlier state that an action reports if it makes a copy of a database that belongs to its run. Undoing the step
/// removes the copy.
#[doc(hidden)]
pub const COPY: &str = "copy";

/// What becomes of such a copy.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyFate {
    /// Its run goes on.
    InUse,
    /// Its run was a drill, or did not succeed.
    Discarded,
    /// Its run has succeeded, or may have sent clients to it.
    Kept,
}

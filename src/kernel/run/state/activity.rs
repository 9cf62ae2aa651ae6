//! The in-memory activity of a step. All of it can be recovered by observing.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::model::{Blocker, CallId, Epoch, MonoTime, Now, Phase, ProbeName, StepEnd};

/// Grace period after a call's timeout before its outcome is abandoned.
pub(crate) const CALL_GRACE: Duration = Duration::from_secs(5);
/// Base delay before an inconclusive observation is repeated, while the step has time left.
const OBSERVE_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The in-memory state of a step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Activity {
    pub(crate) started: Option<MonoTime>,
    pub(crate) deadline: Option<MonoTime>,
    #[serde(rename = "looks")]
    pub(crate) observations: u32,
    #[serde(rename = "found")]
    pub(crate) observed: ObservedChange,
    /// The last attempt after which the step has backed off.
    #[serde(rename = "waited", default)]
    pub(crate) backed_off_attempt: u32,
    #[serde(rename = "doing")]
    pub(crate) state: ActivityState,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) gate: Option<GateWait>,
    /// The step's last error, or what its verification still waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) last_error: Option<String>,
    /// What its last call found in its way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) blocker: Option<Blocker>,
    /// The time at which its verification last reported something new.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) progressed: Option<MonoTime>,
    /// The time at which a fence that cannot arrive stops waiting for its call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) give_up_at: Option<MonoTime>,
    /// True if the step timed out once and resumed automatically.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_resumed: bool,
}

/// The result of a step's observations so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ObservedChange {
    /// Nothing notable was observed.
    Nothing,
    /// The change is applied or in progress, no matter who made it.
    Standing,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum ActivityState {
    Idle,
    /// The step is ready, but its conditions cannot be evaluated.
    Unclear {
        why: String,
    },
    Calling {
        call: CallId,
        phase: Phase,
        until: MonoTime,
    },
    /// Observed as not done; waits for the precheck or for the end of a pause.
    Ready {
        before: Value,
    },
    /// A promotion was verified; the guards compare it with the prediction before the step ends.
    Promoted {
        end: StepEnd,
    },
    /// Waits until the next observation.
    Backoff {
        until: MonoTime,
    },
    /// A `wait` step.
    Waiting {
        until: MonoTime,
    },
    /// An `approval` or `task` step.
    Asking {
        /// The time of the next reminder.
        remind: Option<MonoTime>,
    },
    /// A `verify.probe` step.
    Holding {
        from: MonoTime,
        /// The time of an extra probe attempt, because the next scheduled one may be a full interval later.
        #[serde(rename = "look")]
        probe_at: Option<MonoTime>,
    },
}

impl Activity {
    /// True if the provider keeps trying without progress.
    pub(crate) fn is_stalled(&self) -> bool {
        self.blocker == Some(Blocker::Stalled)
    }

    /// Returns the epoch for which the target has refused the last call.
    pub(crate) fn newer_epoch(&self) -> Option<Epoch> {
        match self.blocker {
            Some(Blocker::NewerEpoch(epoch)) => Some(epoch),
            Some(Blocker::Stalled | Blocker::NoRoom) | None => None,
        }
    }

    pub(crate) fn idle() -> Self {
        Self {
            started: None,
            deadline: None,
            observations: 0,
            observed: ObservedChange::Nothing,
            backed_off_attempt: 0,
            state: ActivityState::Idle,
            gate: None,
            last_error: None,
            blocker: None,
            progressed: None,
            give_up_at: None,
            has_resumed: false,
        }
    }

    pub(crate) fn next_wakeup(&self) -> Option<MonoTime> {
        if let Some(gate) = &self.gate {
            return Some(gate.wake);
        }
        match &self.state {
            ActivityState::Idle | ActivityState::Promoted { .. } => None,
            ActivityState::Calling { until, .. } => self.give_up_at.or(Some(*until + CALL_GRACE)),
            ActivityState::Backoff { until } | ActivityState::Waiting { until } => Some(*until),
            // These states wait for an event, so only the deadline needs a timer.
            ActivityState::Unclear { .. } | ActivityState::Ready { .. } => self.deadline,
            ActivityState::Holding { probe_at, .. } => self.deadline.into_iter().chain(*probe_at).min(),
            ActivityState::Asking { remind } => self.deadline.into_iter().chain(*remind).min(),
        }
    }

    pub(crate) fn observe_again(&mut self, now: Now, deadline: Option<MonoTime>) {
        self.observations = self.observations.saturating_add(1);
        self.back_off(now, OBSERVE_RETRY_DELAY.saturating_mul(self.observations.min(10)), deadline);
    }

    /// Schedules the next observation, no later than the deadline. The observation at the deadline is the deciding one.
    pub(crate) fn back_off(&mut self, now: Now, wait: Duration, deadline: Option<MonoTime>) {
        let until = now.mono + wait;
        let until = deadline.filter(|deadline| now.mono < *deadline).map_or(until, |deadline| deadline.min(until));
        self.state = ActivityState::Backoff { until };
    }
}

/// A step that waits at its gate.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct GateWait {
    pub(crate) since: MonoTime,
    pub(crate) wake: MonoTime,
    /// The probes from which a fresh observation was requested.
    #[serde(rename = "asked")]
    pub(crate) requested: Vec<ProbeName>,
    /// The probes to check at their fast interval meanwhile.
    pub(crate) probes: Vec<ProbeName>,
    /// The reason for the wait.
    pub(crate) why: String,
}

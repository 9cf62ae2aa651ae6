//! The trait through which the daemon executes a step, and the context that it passes.

use std::any::Any;
use std::future::ready;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::authority::{Authority, Denied};
use super::error::ActionError;
use super::permit::Permit;
use crate::sdk::config::SecretText;
use crate::sdk::sync::lock;
use model::{Applied, Blocker, Epoch, Finding, Observed, RunId, StepName, Verified};

pub(crate) const IS_READ_ONLY: &str = "this action is read-only: there is nothing to apply";
pub(super) const CANNOT_BE_UNDONE: &str = "this action cannot be undone";
pub(super) const DEFAULT_VERIFY_INTERVAL: Duration = Duration::from_millis(250);
/// A state that was just read from a far server is a round trip old when the change arrives. This allows for a few of those.
const MAX_OBSERVATION_AGE: Duration = Duration::from_millis(500);

struct Observation<T> {
    step: StepName,
    at: Instant,
    state: T,
}

/// The context of the step that an action executes.
#[derive(Clone)]
pub struct ActionContext {
    /// The run; `None` in a dry run.
    pub run: Option<RunId>,
    /// The name of the step in its plan.
    pub step: StepName,
    /// The epoch of the call. It is written to the target if the target can store it.
    pub epoch: Epoch,
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// The deadline of this phase.
    pub deadline: Instant,
    /// The authority that [`ActionContext::acquire_permit`] consults.
    pub authority: Arc<dyn Authority>,
}

impl ActionContext {
    /// Asks the authority for the permit for one change.
    ///
    /// # Errors
    /// Returns [`Denied`], which the action must return unchanged.
    pub fn acquire_permit(&self) -> Result<Permit, Denied> {
        Permit::acquire(&*self.authority, self.epoch)
    }

    /// Returns true if a target that stores `stored_epoch` was written by a newer run. A dry run has no epoch of its
    /// own and is never overtaken.
    pub fn is_overtaken_by(&self, stored_epoch: u64) -> bool {
        self.run.is_some() && stored_epoch > self.epoch.0
    }

    /// Checks that `subject`, which stores `stored_epoch`, was not written by a newer run.
    ///
    /// # Errors
    /// Returns [`ActionError::Fenced`] if it was.
    pub fn check_epoch(&self, subject: &str, stored_epoch: u64) -> Result<(), ActionError> {
        if self.is_overtaken_by(stored_epoch) {
            return Err(ActionError::Fenced(self.refuse_as_overtaken(subject, stored_epoch)));
        }
        Ok(())
    }

    /// Tells the engine that `subject` stores this newer epoch, and returns the reason with which the call must fail.
    pub(crate) fn refuse_as_overtaken(&self, subject: &str, stored_epoch: u64) -> String {
        self.report_blocker(Blocker::NewerEpoch(Epoch(stored_epoch)));
        fenced_message(subject, stored_epoch, self.epoch.0)
    }

    /// Tells the engine what is in the way of the step, with the call's next progress or with its outcome.
    pub(crate) fn report_blocker(&self, blocker: Blocker) {
        if let Some(call) = self.authority.call_state() {
            call.set_blocker(blocker);
        }
    }

    /// Reports that the provider keeps trying without progress, and returns the result of `verify` that says so.
    pub(crate) fn stalled(&self, reason: &str, evidence: &str) -> Verified {
        self.report_blocker(Blocker::Stalled);
        Verified::stalled(reason, evidence)
    }

    /// Returns the result of a `verify` that finds the change neither done nor under way. The change counts as lost once
    /// every read has said so for `stale_for`.
    pub(crate) fn not_under_way(&self, evidence: String, stale_for: Duration) -> Verified {
        if let Some(call) = self.authority.call_state() {
            *lock(&call.stale_for) = Some(stale_for);
        }
        Verified::NotYet { evidence }
    }

    /// Returns the start of the call, if the executor has made it. A call may build its action anew for each poll.
    pub(crate) fn call_start(&self) -> Option<Instant> {
        self.authority.call_state().map(|call| call.started)
    }

    /// Leaves a value, such as a session, for the run's next phase on this server. Outside a run it is dropped.
    pub(crate) fn keep<T: Any + Send>(&self, server: &SecretText, value: T) {
        if let Some((call, run)) = self.authority.call_state().zip(self.run.as_ref()) {
            call.kept.put(Some(run), server, value);
        }
    }

    /// Takes what an earlier phase has left with [`Self::keep`].
    pub(crate) fn take_kept<T: Any>(&self, server: &SecretText) -> Option<T> {
        self.authority.call_state()?.kept.take(Some(self.run.as_ref()?), server)
    }

    /// Takes what an [`super::EarlyLogin`] has left.
    pub(crate) fn take_early_session<T: Any>(&self, server: &SecretText) -> Option<T> {
        self.authority.call_state()?.kept.take(None, server)
    }

    /// Leaves what this phase has read for the step's next one, which then need not read it again.
    pub(crate) fn keep_observation<T: Any + Send>(&self, server: &SecretText, state: T) {
        self.keep(server, Observation { step: self.step.clone(), at: Instant::now(), state });
    }

    /// Takes this step's observation, unless a guard or a person has held the step up since.
    pub(crate) fn take_observation<T: Any>(&self, server: &SecretText) -> Option<T> {
        let Observation { step, at, state } = self.take_kept::<Observation<T>>(server)?;
        (step == self.step && at.elapsed() < MAX_OBSERVATION_AGE).then_some(state)
    }

    /// Returns the time remaining until the deadline.
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// The context for checking a step's readiness without executing it.
#[derive(Clone)]
pub struct ReadyContext {
    /// A dry-run context, which permits no changes.
    pub context: ActionContext,
    /// A one-line description of the step's target.
    pub subject: String,
    /// The thresholds for readiness.
    pub limits: ReadyLimits,
}

/// The thresholds that a resource must meet to count as ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadyLimits {
    /// Minimum remaining validity of a certificate.
    pub certificate_left: Duration,
    /// Maximum age of a backup, unless the step sets its own.
    pub backup_age: Duration,
    /// The ports on which the targets of DNS records are expected to serve. One of them is enough.
    pub ports: Vec<u16>,
}

/// Observes, applies, verifies and undoes one kind of change.
///
/// Every future may be dropped at its deadline. An error whose effect is uncertain is [`Applied::Unknown`], never
/// `Refused`.
pub trait Action: Send + Sync {
    /// Checks whether the change is already in place. Read-only.
    fn observe(&self, context: &ActionContext) -> impl Future<Output = Observed> + Send;

    /// Makes the change, with a permit from [`ActionContext::acquire_permit`].
    ///
    /// # Errors
    /// Returns [`Denied`] if the permit was refused. Nothing was changed.
    fn apply(&self, context: &ActionContext, before: &Value) -> impl Future<Output = Result<Applied, Denied>> + Send;

    /// Checks once whether the change is externally visible. The executor polls this method.
    fn verify(&self, context: &ActionContext) -> impl Future<Output = Verified> + Send;

    /// Restores the previous state.
    ///
    /// # Errors
    /// Returns [`Denied`] if the permit was refused. Nothing was changed.
    fn compensate(
        &self,
        _context: &ActionContext,
        _before: &Value,
    ) -> impl Future<Output = Result<Applied, Denied>> + Send {
        ready(Ok(Applied::Refused { reason: CANNOT_BE_UNDONE.into(), again: false }))
    }

    /// Checks that the resources exist and match the plan, so that the step could run. Read-only. Anything that cannot
    /// be checked is reported as unknown, never as ready.
    fn ready(&self, ready_context: &ReadyContext) -> impl Future<Output = Vec<Finding>> + Send {
        async { vec![Finding::from_observed(&ready_context.subject, self.observe(&ready_context.context).await)] }
    }

    /// Loads local prerequisites (CA certificates, configuration files, clients) ahead of time, so that a run does not
    /// wait for them. Called at startup and after a reload. Errors are ignored: they recur, and are reported, on first
    /// use.
    fn warm(&self) -> impl Future<Output = ()> + Send {
        ready(())
    }

    /// Records data that a run will need about a region that may be unreachable by then. The daemon calls this
    /// periodically.
    fn measure(&self) -> impl Future<Output = Result<(), String>> + Send {
        ready(Ok(()))
    }

    /// Returns the maximum interval between two `verify` calls.
    fn verify_interval(&self) -> Duration {
        DEFAULT_VERIFY_INTERVAL
    }

    /// Returns true if the executor may poll faster than that when completion is expected soon. This is safe only if
    /// each poll passes a client-side rate limit; otherwise it could overload the target or start a process every time.
    fn is_paced(&self) -> bool {
        false
    }
}

/// Returns the message for an overtaken run, which is the same for every target that stores an epoch.
pub fn fenced_message(subject: &str, stored_epoch: u64, own_epoch: u64) -> String {
    format!("fenced by epoch {stored_epoch}: {subject} was written under it, and this run has epoch {own_epoch}")
}

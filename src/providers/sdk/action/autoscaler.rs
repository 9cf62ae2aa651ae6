//! Adjusts the limits of an autoscaler, which would otherwise remove a step's new capacity before the traffic arrives.
//!
//! A step that scales up raises the limits and records the original ones in a note on the target. An undo, or a later
//! step that scales down, restores them. So does a step whose count is `autoscaled_from`.

pub(crate) mod release;

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::phases::{WRITE_TIMEOUT, call_deadline};
use crate::sdk::failure::{Failure, FailureKind, WriteFailure};
use crate::sdk::traits::{Action, ActionContext, AnyAction, Denied, ReadyContext, partial};
use model::{Applied, Aspect, Finding, Observed, Readiness, Verified};

/// The AWS tag that holds the note.
pub const LIMITS_TAG: &str = "failoverd:limits";
/// The AWS tag that holds the epoch of the last run that scaled the resource.
pub(crate) const EPOCH_TAG: &str = "failoverd:epoch";
/// Maximum time that scaling waits for that tag to be written.
pub(crate) const TAG_TIMEOUT: Duration = Duration::from_secs(3);
/// The attempt from which a step sets its count although the autoscaler is too busy to take new limits.
const LIMIT_ATTEMPTS: u32 = 3;
pub(crate) const PLANNED_LIMITS_KEY: &str = "limits in a run";

/// The minimum and maximum size of an autoscaler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display("{}-{}", self.min, self.max)]
pub struct Bounds {
    /// The minimum.
    pub min: i32,
    /// The maximum.
    pub max: i32,
}

/// The observed state of an autoscaler.
pub struct AutoscalerState<H> {
    /// The name used in messages.
    pub name: String,
    /// The current limits.
    pub bounds: Bounds,
    /// True if the autoscaler scales in by itself.
    pub scales_in: bool,
    /// failoverd's note: the owner's limits, then the limits before and after failoverd's last change.
    pub note: Option<String>,
    /// The data needed to change the autoscaler.
    pub handle: H,
}

impl<H> AutoscalerState<H> {
    /// Returns the limits that the owner configured. The note is stale once anyone else has changed the limits.
    pub(crate) fn owner_bounds(&self) -> Bounds {
        let parse_bounds = |word: &str| {
            let (min, max) = word.split_once('-')?;
            Some(Bounds { min: min.parse().ok()?, max: max.parse().ok()? })
        };
        let noted: Vec<Bounds> = self.note.iter().flat_map(|note| note.split(' ')).filter_map(parse_bounds).collect();
        match noted.first() {
            Some(first) if noted.contains(&self.bounds) => *first,
            _ => self.bounds,
        }
    }

    /// Returns the note for a change of the limits to `to`.
    pub(crate) fn note_for(&self, to: Bounds) -> String {
        format!("{} {} {to}", self.owner_bounds(), self.bounds)
    }

    fn desired_bounds(&self, count: i32, exact: bool) -> Bounds {
        let (current, original) = (self.bounds, self.owner_bounds());
        if exact || count == 0 {
            return Bounds { min: original.min.min(count), max: original.max.max(count) };
        }
        let min = current.min.max(original.min).max(if self.scales_in { count } else { 0 });
        Bounds { min, max: current.max.max(count).max(min) }
    }
}

/// The autoscaler of one target.
pub trait Autoscaler: Send + Sync + 'static {
    /// The data from a read that a change needs.
    type Handle: Send + Sync;
    /// The lowest minimum that the autoscaler accepts.
    const LEAST: i32 = 0;
    /// Maximum time that scaling waits for a read of the autoscaler.
    #[doc(hidden)]
    const READ_TIMEOUT: Duration = Duration::from_secs(4);
    /// Maximum time that scaling waits for its new limits.
    #[doc(hidden)]
    const WRITE_TIMEOUT: Duration = WRITE_TIMEOUT;

    /// Reads the autoscaler. Returns `None` if the target has none.
    fn find(
        &self,
        deadline: Instant,
    ) -> impl Future<Output = Result<Option<AutoscalerState<Self::Handle>>, Failure>> + Send;

    /// Writes the note, and then the limits.
    fn set(
        &self,
        context: &ActionContext,
        handle: &Self::Handle,
        to: Bounds,
        note: &str,
        deadline: Instant,
    ) -> impl Future<Output = Result<Result<(), Failure>, Denied>> + Send;

    /// Returns findings about other controllers that would revert a change.
    fn rivals(&self, _handle: &Self::Handle, _deadline: Instant) -> impl Future<Output = Vec<Finding>> + Send {
        std::future::ready(Vec::new())
    }
}

/// Passes over the failure to store an epoch tag. The tag stops only runs that have yet to read it, and a policy
/// written for an earlier release may not allow it.
pub(crate) fn warn_if_untagged<T>(subject: &str, tagged: Result<T, WriteFailure>) {
    if let Err(failure) = tagged {
        tracing::warn!("the epoch could not be stored in a tag of {subject}: {failure}");
    }
}

/// Returns true if `finding` says that a run would change limits. The step then needs the permissions to do so.
pub fn would_change_limits(finding: &Finding) -> bool {
    finding.measured.contains_key(PLANNED_LIMITS_KEY)
}

/// Returns the evidence and the earlier state of a count, to which a change of its limits can be added. Returns `None`
/// if the count could not be read or set, because that decides the step.
///
/// If the count is right already, the state has only `only_limits_key`, so that an undo leaves the count alone.
pub(crate) fn count_before<'a>(observed: &'a Observed, only_limits_key: &str) -> Option<(&'a String, Value)> {
    match observed {
        Observed::NotDone { evidence, before } => Some((evidence, before.clone())),
        Observed::Done { evidence } | Observed::InProgress { evidence } => {
            Some((evidence, json!({ only_limits_key: true })))
        }
        Observed::Unknown { .. }
        | Observed::Impossible { .. }
        | Observed::Unsuccessful { .. }
        | Observed::Unobservable => None,
    }
}

/// Wraps a scaling action so that it also adjusts the target's autoscaler limits. If the limits cannot be read or may
/// not be changed, it still scales and says so in its evidence.
pub struct WithAutoscalerLimits<A> {
    /// The action that sets the count.
    pub action: Box<dyn AnyAction>,
    /// The target's autoscaler.
    pub autoscaler: A,
    /// The desired count.
    pub count: i32,
    /// True if the action also scales down to `count`.
    pub exact: bool,
}

impl<A: Autoscaler> WithAutoscalerLimits<A> {
    /// Returns the autoscaler and its desired limits, or `None` if no change is needed.
    async fn pending_change(
        &self,
        context: &ActionContext,
    ) -> Result<Option<(AutoscalerState<A::Handle>, Bounds)>, Failure> {
        let Some(state) =
            self.autoscaler.find(call_deadline(context, A::READ_TIMEOUT.min(context.remaining() / 3))).await?
        else {
            return Ok(None);
        };
        // An autoscaler that cannot go this low is idle in the meantime, so it gets its owner's limits.
        let desired =
            if self.count < A::LEAST { state.owner_bounds() } else { state.desired_bounds(self.count, self.exact) };
        Ok((desired != state.bounds).then_some((state, desired)))
    }

    async fn set(
        &self,
        context: &ActionContext,
        state: &AutoscalerState<A::Handle>,
        to: Bounds,
    ) -> Result<Result<(), Failure>, Denied> {
        let note = state.note_for(to);
        self.autoscaler.set(context, &state.handle, to, &note, call_deadline(context, A::WRITE_TIMEOUT)).await
    }

    /// Sets the limits to `to` if they equal one of `from`. Limits that anyone else has set are left alone.
    async fn restore_bounds(
        &self,
        context: &ActionContext,
        from: [Bounds; 2],
        to: Bounds,
    ) -> Result<Result<(), Failure>, Denied> {
        match self.autoscaler.find(call_deadline(context, A::READ_TIMEOUT)).await {
            Ok(Some(state)) if state.bounds != to && from.contains(&state.bounds) => {
                self.set(context, &state, to).await
            }
            Ok(_) => Ok(Ok(())),
            Err(failure) => Ok(Err(Failure { kind: failure.kind.before_sending(), ..failure })),
        }
    }
}

impl<A: Autoscaler> Action for WithAutoscalerLimits<A> {
    async fn observe(&self, context: &ActionContext) -> Observed {
        let observed = self.action.observe(context).await;
        let Some((evidence, mut before)) = count_before(&observed, "only_limits") else { return observed };
        match self.pending_change(context).await {
            Ok(Some((state, to))) => {
                before["limits"] = json!([state.bounds, to]);
                Observed::NotDone {
                    evidence: format!("{evidence}; the limits of {} go from {} to {to}", state.name, state.bounds),
                    before,
                }
            }
            Ok(None) if matches!(observed, Observed::NotDone { .. }) => {
                before["limits_fit"] = json!(true);
                Observed::NotDone { evidence: evidence.clone(), before }
            }
            Ok(None) | Err(_) => observed,
        }
    }

    async fn apply(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        let change = if before["limits_fit"] == true { Ok(None) } else { self.pending_change(context).await };
        let mut limits_may_be_set_later =
            change.as_ref().is_err_and(|failure| failure.kind.before_sending() == FailureKind::Again);
        let mut has_changed_limits = false;
        let suffix = match change {
            Ok(None) => String::new(),
            Err(failure) => format!("; an autoscaler may undo it: {failure}"),
            Ok(Some((state, to))) => match self.set(context, &state, to).await? {
                Ok(()) => {
                    has_changed_limits = true;
                    format!("; the limits of {} went from {} to {to}", state.name, state.bounds)
                }
                Err(failure)
                    if failure.kind.before_sending() == FailureKind::Again && context.attempt < LIMIT_ATTEMPTS =>
                {
                    return Ok(failure.into_applied());
                }
                Err(failure) => {
                    limits_may_be_set_later = failure.kind.before_sending() == FailureKind::Again;
                    format!("; {} may undo it: {failure}", state.name)
                }
            },
        };
        let outcome = self.action.apply(context, before).await?;
        let applied = if has_changed_limits { partial::after_write(outcome) } else { outcome };
        Ok(match applied {
            Applied::Accepted { evidence } => Applied::Accepted { evidence: evidence + &suffix },
            // The old limits may be the reason that the count was rejected.
            Applied::Refused { reason, again } => {
                Applied::Refused { reason: reason + &suffix, again: again || limits_may_be_set_later }
            }
            other => other,
        })
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        self.action.verify(context).await
    }

    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        let Ok([previous, applied]) = <[Bounds; 2]>::deserialize(&before["limits"]) else {
            return self.action.compensate(context, before).await;
        };
        // Restore the count under limits that allow both the old and the new value.
        let wide = Bounds { min: previous.min.min(applied.min), max: previous.max.max(applied.max) };
        if before["only_limits"] != true {
            if let Err(failure) = self.restore_bounds(context, [applied, wide], wide).await? {
                return Ok(failure.into_applied());
            }
            let undone = self.action.compensate(context, before).await?;
            if !matches!(undone, Applied::Accepted { .. }) {
                return Ok(undone);
            }
        }
        let evidence = "it is as before, but for limits that somebody else has set".to_owned();
        Ok(self
            .restore_bounds(context, [applied, wide], previous)
            .await?
            .map_or_else(Failure::into_applied, |()| Applied::Accepted { evidence }))
    }

    async fn ready(&self, ready_context: &ReadyContext) -> Vec<Finding> {
        let (mut findings, change) =
            tokio::join!(self.action.ready(ready_context), self.pending_change(&ready_context.context));
        match change {
            Ok(None) => {}
            // A problem with the target itself is already reported.
            Err(_) if findings.iter().any(|finding| finding.verdict != Readiness::Ready) => {}
            Ok(Some((state, to))) => {
                findings.push(
                    Finding::ready(&state.name, Aspect::Capacity)
                        .with("limits", state.bounds)
                        .with_measurement(PLANNED_LIMITS_KEY, to),
                );
                findings.extend(
                    self.autoscaler.rivals(&state.handle, call_deadline(&ready_context.context, A::READ_TIMEOUT)).await,
                );
            }
            Err(failure) => {
                let reason = format!("{failure}; `keep_limits = true` skips this check");
                findings.push(Finding::unknown(
                    format!("autoscaler of {}", ready_context.subject),
                    Aspect::Capacity,
                    reason,
                ));
            }
        }
        findings
    }

    async fn warm(&self) {
        self.action.warm().await;
    }

    fn verify_interval(&self) -> Duration {
        self.action.verify_interval()
    }

    fn is_paced(&self) -> bool {
        self.action.is_paced()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_raised_as_needed_and_restored() {
        for ((min, max), note, scales_in, count, exact, expected) in [
            ((1, 4), "", false, 3, false, "1-4"),
            ((1, 4), "", false, 6, false, "1-6"),
            ((1, 4), "", true, 3, false, "3-4"),
            ((5, 9), "", true, 3, false, "5-9"),
            ((6, 6), "1-4 1-4 6-6", true, 2, true, "1-4"),
            ((2, 20), "1-4 1-4 6-6", true, 2, true, "2-20"),
            ((2, 4), "", false, 0, false, "0-4"),
            ((0, 4), "2-4 2-4 0-4", false, 3, false, "2-4"),
        ] {
            let state = AutoscalerState {
                name: String::new(),
                bounds: Bounds { min, max },
                scales_in,
                note: Some(note.into()),
                handle: (),
            };
            assert_eq!(state.desired_bounds(count, exact).to_string(), expected, "{min}-{max} {note:?} to {count}");
        }
    }
}

//! The simulated targets that steps act on, and the faults between the daemon and them.

use std::collections::{BTreeMap, BTreeSet};

use failoverd_kernel::model::*;
use serde_json::{Value, json};

use crate::support::rng::Rng;
use crate::trace::Violation;

/// The state of the target that a step changes.
#[derive(Clone, Debug, Default)]
struct Target {
    changed: bool,
    /// True while an accepted change is in progress.
    in_progress: bool,
    /// The highest epoch seen. Lower ones are refused.
    epoch: Epoch,
    /// The highest term of a daemon that changed the target.
    term: Term,
    /// The previous value of `changed` and the time at which it ended, for stale reads.
    previous: Option<(bool, u64)>,
}

/// The fate of a call that changes a target.
#[derive(Clone, Debug, PartialEq)]
pub enum Fate {
    /// The change is applied and acknowledged.
    Success,
    /// The change is applied, but the response is a timeout or a 5xx.
    UnknownDone,
    /// The change is not applied, and the outcome is unknown.
    UnknownNotDone,
    /// The outcome is unknown, and the change is applied much later.
    UnknownLate,
    /// The call is throttled.
    Throttled,
    /// The call is refused permanently.
    Refused,
    /// The permit was refused.
    NotPermitted,
    /// The change is applied, but no response arrives.
    SilentDone,
    /// The change is not applied, and no response arrives.
    SilentNotDone,
    /// The response arrives after the call's timeout.
    TooLate,
}

pub const FATES: [Fate; 10] = [
    Fate::Success,
    Fate::UnknownDone,
    Fate::UnknownNotDone,
    Fate::UnknownLate,
    Fate::Throttled,
    Fate::Refused,
    Fate::NotPermitted,
    Fate::SilentDone,
    Fate::SilentNotDone,
    Fate::TooLate,
];

impl Fate {
    pub fn draw(rng: &mut Rng, fault_rate: u64) -> Self {
        if rng.chance(fault_rate) {
            FATES[1 + rng.below(FATES.len() as u64 - 1) as usize].clone()
        } else {
            Self::Success
        }
    }

    pub fn takes_effect(&self) -> bool {
        matches!(self, Self::Success | Self::UnknownDone | Self::UnknownLate | Self::SilentDone | Self::TooLate)
    }

    /// Returns the call's outcome, or `None` if no response ever arrives.
    pub fn outcome(&self) -> Option<CallOutcome> {
        let applied = match self {
            Self::Success | Self::TooLate => Applied::Accepted { evidence: "taken".into() },
            Self::UnknownDone | Self::UnknownNotDone | Self::UnknownLate => {
                Applied::Unknown { reason: "timeout after send".into() }
            }
            Self::Throttled => Applied::Refused { reason: "throttled".into(), again: true },
            Self::Refused => Applied::Refused { reason: "not allowed".into(), again: false },
            Self::NotPermitted => return Some(CallOutcome::NotPermitted { reason: "lease over".into() }),
            Self::SilentDone | Self::SilentNotDone => return None,
        };
        Some(CallOutcome::Applied(applied))
    }
}

/// A target's handling of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyResult {
    Accepted,
    /// Rejected, because the target has seen a higher epoch.
    FencedOff,
    /// Applied under a superseded epoch, because the target cannot store epochs.
    AcceptedStale,
}

#[derive(Debug, Default)]
pub struct World {
    targets: BTreeMap<StepName, Target>,
    /// The steps that promoted a replica, by service and epoch (S1).
    promoted: BTreeMap<(ServiceName, Epoch), BTreeSet<StepName>>,
    /// The number of times that each non-repeatable change was applied in a run.
    apply_counts: BTreeMap<(RunId, StepName), u32>,
    /// True if targets do not check epochs.
    ignores_epochs: bool,
    /// The targets whose API cannot store an epoch.
    epochless_targets: Vec<&'static str>,
}

impl World {
    pub fn new(ignores_epochs: bool, epochless_targets: Vec<&'static str>) -> Self {
        Self { ignores_epochs, epochless_targets, ..Self::default() }
    }

    /// Returns an accurate observation of the target.
    pub fn observe(&self, spec: &ActionSpec, step: &StepName) -> Observed {
        if spec.repeat != Repeat::ByObservation {
            return Observed::Unobservable;
        }
        let target = self.targets.get(step).cloned().unwrap_or_default();
        match (target.changed, target.in_progress) {
            (true, _) => Observed::Done { evidence: "as wanted".into() },
            (false, true) => Observed::InProgress { evidence: "modifying".into() },
            (false, false) => Observed::NotDone { evidence: "as before".into(), before: self.prior_state(step) },
        }
    }

    /// Returns a stale observation, as from a lagging API replica: the state until a moment ago.
    pub fn observe_stale(&self, spec: &ActionSpec, step: &StepName, now: u64) -> Option<Observed> {
        let (changed, until) = self.targets.get(step)?.previous.filter(|_| spec.repeat == Repeat::ByObservation)?;
        (now.saturating_sub(until) < 3_000).then(|| match changed {
            true => Observed::Done { evidence: "as wanted".into() },
            false => Observed::NotDone { evidence: "as before".into(), before: self.prior_state(step) },
        })
    }

    /// Returns the state to restore on compensation. A promotion has none.
    fn prior_state(&self, step: &StepName) -> Value {
        if step.as_str().starts_with("promote") { Value::Null } else { json!("before") }
    }

    pub fn is_changed(&self, spec: &ActionSpec, step: &StepName) -> bool {
        spec.repeat != Repeat::ByObservation || self.targets.get(step).is_some_and(|target| target.changed)
    }

    /// Marks a change as in progress.
    pub fn start_change(&mut self, call: &StepCall) {
        if call.phase == Phase::Apply {
            self.targets.entry(call.step.clone()).or_default().in_progress = true;
        }
    }

    /// Clears a change whose request was lost in a crash.
    pub fn cancel_change(&mut self, step: &StepName) {
        self.targets.entry(step.clone()).or_default().in_progress = false;
    }

    /// Applies a change, unless the target has seen a higher epoch. `retried` is true if an operator retried the step.
    pub fn apply(&mut self, now: u64, call: &StepCall, term: Term, retried: bool) -> Result<ApplyResult, Violation> {
        let is_epochless = self.epochless_targets.contains(&call.step.as_str());
        let target = self.targets.entry(call.step.clone()).or_default();
        target.in_progress = false;
        let is_superseded = call.epoch < target.epoch;
        if is_superseded && !is_epochless {
            if !self.ignores_epochs {
                return Ok(ApplyResult::FencedOff);
            }
            return Err(Violation::new(
                "S3",
                format!("{} changed under {} after {}", call.step, call.epoch, target.epoch),
            ));
        }
        if term < target.term && !is_epochless {
            let message =
                format!("{} changed in term {term} after term {}, under {}", call.step, target.term, call.epoch);
            return Err(Violation::new("S3", message));
        }
        (target.epoch, target.term) = (target.epoch.max(call.epoch), target.term.max(term));
        let changed = call.phase == Phase::Apply;
        if target.changed != changed {
            target.previous = Some((target.changed, now));
        }
        target.changed = changed;
        let result = if is_superseded { ApplyResult::AcceptedStale } else { ApplyResult::Accepted };
        if call.phase != Phase::Apply {
            return Ok(result);
        }
        if let Some(service) = &call.spec.service {
            let steps = self.promoted.entry((service.clone(), call.epoch)).or_default();
            steps.insert(call.step.clone());
            if steps.len() > 1 {
                return Err(Violation::new("S1", format!("{steps:?} promoted {service} in epoch {}", call.epoch)));
            }
        }
        if call.spec.repeat == Repeat::Never {
            let times = self.apply_counts.entry((call.run.clone(), call.step.clone())).or_default();
            *times += 1;
            if *times > 1 && !retried {
                return Err(Violation::new("S8", format!("{} was done {times} times", call.step)));
            }
        }
        Ok(result)
    }

    /// Resets all targets, as an operator would outside of any run after the region recovers.
    pub fn reset(&mut self) {
        for target in self.targets.values_mut() {
            target.changed = false;
            target.in_progress = false;
        }
    }
}

//! Whether a run can be aborted, and what its abort means.

use crate::journal::state::run::{RunLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::text::without_output;
use crate::model::{AbortCause, Applied};

impl RunLedger {
    /// True until the point of no return. A drill passes that point only on a substitute.
    pub(crate) fn can_be_undone(&self) -> bool {
        !self.past_no_return() || self.is_drill()
    }

    /// True if the run can end where it stands. Past its point of no return, one whose last change is on its way must
    /// finish.
    pub(crate) fn can_be_abandoned(&self) -> bool {
        self.can_be_undone() || self.last_idle_step().is_some()
    }

    /// True if a step has stopped, or its target keeps refusing it.
    pub(crate) fn is_failing(&self) -> bool {
        const REPEATED: u32 = 3;
        let mut repeated = self.steps.iter().filter(|step| step.attempts >= REPEATED && !step.is_finished());
        self.is_parked() || repeated.any(|step| !matches!(step.state, StepState::Applied(Applied::Accepted { .. })))
    }

    /// Returns the last step that has not ended and is not sending its change.
    pub(crate) fn last_idle_step(&self) -> Option<StepIndex> {
        let is_idle = |index: &StepIndex| {
            matches!(self.steps[*index].state, StepState::Pending | StepState::Applied(_) | StepState::Parked { .. })
        };
        self.step_indexes().filter(is_idle).last()
    }

    /// Returns the cause of an abort because this step has failed.
    pub(crate) fn step_failure(&self, index: StepIndex, reason: &str) -> AbortCause {
        AbortCause::StepFailed { step: self.plan.steps[index].name.clone(), reason: without_output(reason).to_owned() }
    }

    /// Returns the cause of an abort because the run may not go on from this step.
    pub(crate) fn given_up_at(&self, index: StepIndex, reason: String) -> AbortCause {
        AbortCause::GivenUp { step: self.plan.steps[index].name.clone(), reason }
    }

    pub(crate) fn abort_cause(&self) -> Option<&AbortCause> {
        self.abort.as_ref().map(|abort| &abort.cause)
    }

    /// True if the run is aborted, and its completed steps are undone.
    pub(crate) fn is_undoing(&self) -> bool {
        self.abort.as_ref().is_some_and(|abort| abort.compensate)
    }

    /// True if the run is aborted, and nothing is undone.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.abort.as_ref().is_some_and(|abort| !abort.compensate)
    }

    /// True if the run was aborted because it could not go on.
    pub(crate) fn is_aborted_by_failure(&self) -> bool {
        matches!(self.abort_cause(), Some(AbortCause::StepFailed { .. } | AbortCause::GivenUp { .. }))
    }

    /// True for a run that the facts have overtaken. It leaves the outage to the next move.
    pub(crate) fn is_superseded(&self) -> bool {
        matches!(self.abort_cause(), Some(AbortCause::Superseded { .. }))
    }
}

//! The parts of a run's state machine that only drills have.

use crate::journal::state::error::RecordError;
use crate::journal::state::run::{DrillResult, RunLedger, StepLedger, StepState};
use crate::model::indexes::StepIndex;
use crate::model::{Applied, DrillVerdict, EffectKind, JournalEntry, RunResult, WallTime};

impl RunLedger {
    /// True if all rehearsed steps have finished, except post-recovery tasks.
    pub(crate) fn is_rehearsed(&self) -> bool {
        let is_finished = |index: StepIndex| {
            self.is_cleanup(index)
                || self.steps[index].is_finished()
                || (self.is_follow_up_task(index) && self.is_step_ready(index))
        };
        self.step_indexes().all(is_finished)
    }

    /// True if the drill has a cleanup plan instead of compensation.
    pub(crate) fn has_cleanup(&self) -> bool {
        self.step_indexes().any(|index| self.is_cleanup(index))
    }

    /// Returns the drill's result, or `None` until it has cleaned up.
    pub(crate) fn drill_result(&self) -> Option<RunResult> {
        let outcome = self.judged.as_ref()?;
        let cleaned = if self.has_cleanup() {
            self.step_indexes().all(|index| !self.is_cleanup(index) || self.steps[index].is_finished())
        } else {
            let busy = |state: &StepState| matches!(state, StepState::Parked { .. } | StepState::Undoing);
            self.abort.is_some() && !self.steps.iter().any(|step| busy(&step.state))
        };
        let result = if outcome.verdict == DrillVerdict::Passed { RunResult::Done } else { RunResult::Aborted };
        cleaned.then_some(result)
    }

    /// Returns the steps whose compensation failed, with the reasons.
    pub(crate) fn failed_compensations(&self) -> Vec<(StepIndex, String)> {
        let failed = |(index, step): (StepIndex, &StepLedger)| match &step.state {
            StepState::Undone(Applied::Refused { reason, .. } | Applied::Unknown { reason }) => {
                Some((index, reason.clone()))
            }
            _ => None,
        };
        StepIndex::enumerate(&self.steps).filter_map(failed).collect()
    }

    /// Returns the steps whose changes are not known to be undone after the cleanup.
    pub(crate) fn remaining_changes(&self) -> Vec<&str> {
        if self.has_cleanup() {
            return Vec::new();
        }
        let is_in_effect = |index: &&usize| {
            let effect = self.plan.steps[**index].work.action().map(|spec| spec.effect);
            let harmless = matches!(effect, Some(EffectKind::Notify | EffectKind::Verify));
            let refused = matches!(self.steps[**index].state, StepState::Applied(Applied::Refused { .. }));
            !harmless && !refused && !matches!(self.steps[**index].state, StepState::Undone(Applied::Accepted { .. }))
        };
        self.intended.iter().filter(is_in_effect).map(|index| self.plan.steps[*index].name.as_str()).collect()
    }

    /// Applies a record that only drills have.
    pub(crate) fn apply_to_drill(&mut self, at: WallTime, entry: &JournalEntry) -> Result<(), RecordError> {
        if !self.is_drill() {
            return Err(RecordError::NotADrill);
        }
        match entry {
            JournalEntry::DrillJudged { verdict, took, .. } if self.judged.is_none() => {
                self.judged = Some(DrillResult { verdict: verdict.clone(), at, took: *took });
                Ok(())
            }
            JournalEntry::RunSetAside { by, .. } => {
                self.set_aside = Some(by.clone());
                Ok(())
            }
            _ => Err(RecordError::DrillHasVerdict),
        }
    }
}

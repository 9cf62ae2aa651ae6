//! Post-recovery tasks, which stay open after their run has finished.

use crate::journal::state::run::RunLedger;
use crate::model::{RunResult, WallTime, Work};

impl RunLedger {
    /// Returns the indexes of the tasks that are still open after the run has finished.
    pub(crate) fn open_tasks(&self) -> impl Iterator<Item = usize> {
        let ended = self.ended.is_some_and(|(result, _)| result == RunResult::Done) && !self.is_drill();
        (0..self.steps.len()).filter(move |index| ended && self.is_follow_up_task(*index))
    }

    /// True for an unfinished post-recovery task, which the run does not wait for.
    pub(crate) fn is_follow_up_task(&self, index: usize) -> bool {
        let step = &self.plan.steps[index];
        step.terms.post_recovery && matches!(step.work, Work::Task { .. }) && !self.steps[index].is_finished()
    }

    /// True if all steps have finished except post-recovery tasks.
    pub(crate) fn is_complete(&self) -> bool {
        let is_finished =
            |index: usize| self.steps[index].is_finished() || (self.is_follow_up_task(index) && self.is_ready(index));
        (0..self.steps.len()).all(is_finished) && self.is_recovered()
    }

    pub(crate) fn task_due(&self, index: usize) -> Option<WallTime> {
        Some(self.recovered_at()? + self.plan.steps[index].timeout.get())
    }
}

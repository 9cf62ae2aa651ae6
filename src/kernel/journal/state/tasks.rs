//! Post-recovery tasks, which stay open after their run has finished.

use crate::journal::state::run::RunLedger;
use crate::model::indexes::StepIndex;
use crate::model::{RunResult, WallTime, Work};

impl RunLedger {
    /// Returns the indexes of the tasks that are still open after the run has finished.
    pub(crate) fn open_tasks(&self) -> impl Iterator<Item = StepIndex> {
        let ended = self.ended.is_some_and(|(result, _)| result == RunResult::Done) && !self.is_drill();
        self.step_indexes().filter(move |index| ended && self.is_follow_up_task(*index))
    }

    /// True for an unfinished post-recovery task, which the run does not wait for.
    pub(crate) fn is_follow_up_task(&self, index: StepIndex) -> bool {
        let step = &self.plan.steps[index];
        step.terms.post_recovery && matches!(step.work, Work::Task { .. }) && !self.steps[index].is_finished()
    }

    /// True if all steps have finished except post-recovery tasks.
    pub(crate) fn is_complete(&self) -> bool {
        let is_finished = |index: StepIndex| {
            self.steps[index].is_finished() || (self.is_follow_up_task(index) && self.is_step_ready(index))
        };
        self.step_indexes().all(is_finished) && self.is_recovered()
    }

    pub(crate) fn task_due(&self, index: StepIndex) -> Option<WallTime> {
        Some(self.recovered_at()? + self.plan.steps[index].timeout.get())
    }
}

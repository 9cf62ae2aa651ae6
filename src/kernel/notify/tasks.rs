//! Operator tasks that outlive their run.
//!
//! A run does not wait for post-recovery tasks ("call the privacy officer within 72 h"), because that would block the
//! next failover. They stay in the journal, cause reminders until an operator runs `failoverd step done`, and are
//! overdue after their step's timeout.

use std::time::Duration;

use crate::journal::state::run::RunLedger;
use crate::journal::writer::Journal;
use crate::model::time_format;
use crate::model::{Importance, MonoTime, NoticeKind, Now, WallTime, Work};
use crate::report::view::TaskView;

/// Reminder interval of a task that does not set its own.
const DEFAULT_REMINDER_INTERVAL: Duration = Duration::from_secs(24 * 3600);

impl RunLedger {
    /// Returns the indexes of the tasks that are still open after the run has finished.
    pub(crate) fn open_tasks(&self) -> impl Iterator<Item = usize> {
        let ended = self.ended.is_some_and(|(result, _)| result == crate::model::RunResult::Done) && !self.is_drill();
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

    fn task_due(&self, index: usize) -> Option<WallTime> {
        Some(self.recovered_at()? + self.plan.steps[index].timeout.get())
    }
}

impl Journal {
    /// Returns the open tasks, earliest due first.
    pub(crate) fn tasks(&self) -> Vec<TaskView> {
        let run_tasks = |run: &RunLedger| {
            let view = |index: usize| {
                let Work::Task { message, .. } = &run.plan.steps[index].work else { return None };
                Some(TaskView {
                    run: run.id.clone(),
                    step: run.plan.steps[index].name.clone(),
                    message: run.render_message(index, message).unwrap_or_else(|_| message.clone()),
                    due: run.task_due(index),
                })
            };
            run.open_tasks().filter_map(view).collect::<Vec<_>>()
        };
        let runs = self.ledger.index.runs_with_tasks().map(|run| &self.ledger.runs[run]);
        let mut tasks: Vec<TaskView> = runs.flat_map(run_tasks).collect();
        tasks.sort_by_key(|task| task.due);
        tasks
    }

    /// Sends the task reminders that are due.
    pub(crate) fn remind_of_tasks(&mut self, now: Now) {
        let is_due = self.reminders.values().any(|at| *at <= now.mono);
        if !is_due && self.notification_schedule.reminders_computed_at_seq == Some(self.ledger.seq) {
            return;
        }
        self.notification_schedule.reminders_computed_at_seq = Some(self.ledger.seq);
        let tasks = self.tasks();
        self.reminders.retain(|(run, step), _| tasks.iter().any(|task| task.run == *run && task.step == *step));
        for task in tasks {
            let key = (task.run.clone(), task.step.clone());
            let interval = self.reminder_interval(&task);
            let overdue = task.due.is_some_and(|due| due <= now.wall);
            let next = match self.reminders.get(&key) {
                // After a restart, or when its run has just finished: schedule a reminder. An overdue task is reported
                // at once.
                None if !overdue => self.next_task_reminder(now, &task, interval),
                Some(at) if now.mono < *at => continue,
                _ => {
                    let due_text = match task.due {
                        Some(due) if overdue => format!("OVERDUE since {}", time_format::format_clock(now.wall, due)),
                        Some(due) => format!("due {}", time_format::format_deadline(now.wall, due)),
                        None => "open".to_owned(),
                    };
                    let (run, step) = (&task.run, &task.step);
                    let subject = format!(
                        "task of run {run}: {}, {due_text} (failoverd step done {step} --run {run})",
                        task.message
                    );
                    self.notify_run(now, NoticeKind::TaskOpen, Importance::Page, run, subject);
                    self.next_task_reminder(now, &task, interval)
                }
            };
            self.reminders.insert(key, next);
        }
    }

    fn reminder_interval(&self, task: &TaskView) -> Duration {
        let work = self.ledger.runs.get(&task.run).and_then(|run| run.plan.step(&task.step)).map(|step| &step.work);
        match work {
            Some(Work::Task { remind: Some(interval), .. }) if !interval.get().is_zero() => interval.get(),
            _ => DEFAULT_REMINDER_INTERVAL,
        }
    }

    /// Returns the time of the next reminder, no later than the task's due time.
    fn next_task_reminder(&self, now: Now, task: &TaskView, interval: Duration) -> MonoTime {
        let due = task.due.filter(|due| *due > now.wall).map(|due| due.since(now.wall));
        now.mono + due.map_or(interval, |due| due.min(interval))
    }
}

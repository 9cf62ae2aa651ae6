//! Operator tasks that outlive their run.
//!
//! A run does not wait for post-recovery tasks ("call the privacy officer within 72 h"), because that would block the
//! next failover. They stay in the journal, cause reminders until an operator runs `failoverd step done`, and are
//! overdue after their step's timeout.

use std::time::Duration;

use crate::journal::state::ledger::Ledger;
use crate::journal::state::run::RunLedger;
use crate::model::indexes::StepIndex;
use crate::model::{Alert, AlertCause, AlertKey, MonoTime, NoticeKind, Now, Work};
use crate::notify::context::{Emitter, NotifyContext};
use crate::report::view::TaskView;
use crate::wording::{Due, RunFact};

/// Reminder interval of a task that does not set its own.
const DEFAULT_REMINDER_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Returns the open tasks, earliest due first.
pub(crate) fn open_tasks(ledger: &Ledger) -> Vec<TaskView> {
    let run_tasks = |run: &RunLedger| {
        let view = |index: StepIndex| {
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
    let runs = ledger.index.runs_with_tasks().map(|run| &ledger.runs[run]);
    let mut tasks: Vec<TaskView> = runs.flat_map(run_tasks).collect();
    tasks.sort_by_key(|task| task.due);
    tasks
}

/// Sends the task reminders that are due.
pub(crate) fn remind_of_tasks(cx: &mut NotifyContext<'_>, now: Now) {
    let is_due = cx.notifier.reminders.values().any(|at| *at <= now.mono);
    if !is_due && cx.notifier.schedule.reminders_computed_at_seq == Some(cx.journal.ledger().seq) {
        return;
    }
    cx.notifier.schedule.reminders_computed_at_seq = Some(cx.journal.ledger().seq);
    let tasks = open_tasks(cx.journal.ledger());
    cx.notifier.reminders.retain(|(run, step), _| tasks.iter().any(|task| task.run == *run && task.step == *step));
    for task in tasks {
        let key = (task.run.clone(), task.step.clone());
        let interval = reminder_interval(cx.journal.ledger(), &task);
        let overdue = task.due.is_some_and(|due| due <= now.wall);
        let next = match cx.notifier.reminders.get(&key) {
            // After a restart, or when its run has just finished: schedule a reminder. An overdue task is reported
            // at once.
            None if !overdue => next_task_reminder(now, &task, interval),
            Some(at) if now.mono < *at => continue,
            _ => {
                let (run, step, due) = (&task.run, &task.step, Due { now: now.wall, at: task.due });
                let subject = RunFact::TaskOpen { step, message: &task.message, due }.of(run);
                let alert = Alert::firing(AlertKey::of_step(AlertCause::Task, run, step));
                cx.page_for_step(now, NoticeKind::TaskOpen, run, alert, subject);
                next_task_reminder(now, &task, interval)
            }
        };
        cx.notifier.reminders.insert(key, next);
    }
}

fn reminder_interval(ledger: &Ledger, task: &TaskView) -> Duration {
    let work = ledger.runs.get(&task.run).and_then(|run| run.plan.step(&task.step)).map(|step| &step.work);
    match work {
        Some(Work::Task { remind: Some(interval), .. }) if !interval.get().is_zero() => interval.get(),
        _ => DEFAULT_REMINDER_INTERVAL,
    }
}

/// Returns the time of the next reminder, no later than the task's due time.
fn next_task_reminder(now: Now, task: &TaskView, interval: Duration) -> MonoTime {
    let due = task.due.filter(|due| *due > now.wall).map(|due| due.since(now.wall));
    now.mono + due.map_or(interval, |due| due.min(interval))
}

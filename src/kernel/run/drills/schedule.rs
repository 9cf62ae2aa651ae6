//! Announces and starts scheduled drills. A missed drill is reported but not run late, because nobody has agreed to
//! that time. The test of a backup touches no stand-in, and waits for its turn.

use std::time::Duration;

use crate::decide::condition::is_dormant;
use crate::model::{DrillSettings, HumanDuration, Importance, JournalEntry, NoticeKind, Now, Requester, WallTime};
use crate::notify::context::Emitter;
use crate::plan::backup::BackupPlan;
use crate::run::backup::schedule_tests;
use crate::run::context::RunContext;
use crate::run::drills::start::{expected_duration, start_drill};
use crate::run::state::drill_schedule::NextDrill;
use crate::wording::DrillFact;
use crate::wording::drills::DrillMiss;

/// A drill that would start later than this is missed: the clock was adjusted, or the machine was suspended.
const MAX_START_DELAY: Duration = Duration::from_secs(60);
/// Maximum number of missed times that are counted. More are reported as "at least".
const MAX_MISSED_COUNT: usize = 1000;
/// The interval at which the test of a backup asks for its turn.
const QUEUE_INTERVAL: Duration = Duration::from_secs(5);
const NEVER: WallTime = WallTime(i64::MAX);

fn next_due(drill: &DrillSettings, after: WallTime) -> Option<WallTime> {
    drill.schedule.as_ref()?.next_after(after, &drill.blocked)
}

/// False for a drill of a direction that does not start from its service's active region. Its schedule rests.
fn is_current(cx: &RunContext<'_>, drill: &DrillSettings) -> bool {
    if let Some(mark) = BackupPlan::of(&drill.plan) {
        return mark.applies(cx.journal.ledger().active_region(&mark.service));
    }
    cx.settings.scenario_of_plan(&drill.plan.name).is_none_or(|scenario| !is_dormant(cx.journal.ledger(), scenario))
}

/// Starts the drills that are due and announces upcoming ones.
pub(crate) fn run_scheduled_drills(cx: &mut RunContext<'_>, now: Now) {
    if cx.status.is_shutting_down() {
        cx.runs.drill_schedule.wake = None;
        return;
    }
    let until =
        cx.runs.drill_schedule.quiet_until.filter(|until| now.wall < *until).unwrap_or_else(|| visit_drills(cx, now));
    cx.runs.drill_schedule.quiet_until = Some(until);
    cx.runs.drill_schedule.wake = (until != NEVER).then(|| now.mono_of(until));
}

/// Returns the time of the next drill or announcement.
fn visit_drills(cx: &mut RunContext<'_>, now: Now) -> WallTime {
    let settings = cx.settings;
    let drills = &settings.drills.all;
    if cx.runs.drill_schedule.next.len() != drills.len() {
        let due = |drill: &DrillSettings| NextDrill { at: next_due(drill, now.wall), is_announced: false };
        cx.runs.drill_schedule.next = drills.iter().map(due).collect();
        schedule_tests(cx, now, None);
    }
    // The test that has waited longest comes first.
    let is_queued = |index: &usize| {
        cx.runs.drill_due_at(*index).is_some_and(|at| at <= now.wall)
            && BackupPlan::of(&drills[*index].plan).is_some()
            && is_current(cx, &drills[*index])
    };
    let mut queue: Vec<usize> = (0..drills.len()).filter(is_queued).collect();
    queue.sort_by_key(|index| cx.runs.drill_due_at(*index));
    for (index, drill) in drills.iter().enumerate() {
        let due = cx.runs.drill_schedule.next[index];
        let Some(at) = due.at.filter(|_| !queue.contains(&index)) else { continue };
        if at <= now.wall {
            cx.runs.drill_schedule.next[index] = NextDrill { at: next_due(drill, now.wall), is_announced: false };
            if is_current(cx, drill) {
                start_due_drill(cx, now, drill, at);
            }
        } else if !due.is_announced && !drill.announce.get().is_zero() && at.minus(drill.announce.get()) <= now.wall {
            cx.runs.drill_schedule.next[index].is_announced = true;
            if !is_current(cx, drill) {
                continue;
            }
            let duration = HumanDuration(expected_duration(drill));
            notify_of_drill(cx, now, drill, &DrillFact::Planned { at, duration });
        }
    }
    if let Some(&first) = queue.first()
        && cx.journal.ledger().active_runs().next().is_none()
        && start_drill(cx, now, Requester::Schedule, &drills[first]).is_ok()
    {
        cx.runs.drill_schedule.next[first].at = next_due(&drills[first], now.wall);
    }
    let wakeups = drills.iter().zip(&cx.runs.drill_schedule.next).filter_map(|(drill, due)| {
        let at = due.at?;
        if at <= now.wall {
            return Some(now.wall + QUEUE_INTERVAL);
        }
        let announced = at.minus(drill.announce.get());
        Some(if due.is_announced || announced <= now.wall { at } else { announced })
    });
    wakeups.min().unwrap_or(NEVER)
}

fn start_due_drill(cx: &mut RunContext<'_>, now: Now, drill: &DrillSettings, due: WallTime) {
    let late = now.wall.since(due);
    let reason = if late > MAX_START_DELAY {
        DrillMiss::NoticedLate(HumanDuration(late))
    } else {
        match start_drill(cx, now, Requester::Schedule, drill) {
            Ok(_) => return,
            Err(refusal) => DrillMiss::Refused { message: refusal.message },
        }
    };
    record_missed_drill(cx, now, drill, due, &reason);
}

/// Reports the drills that were due while no daemon was running.
pub(crate) fn report_missed_drills(cx: &mut RunContext<'_>, now: Now) {
    let Some(since) = cx.runs.drill_schedule.last_record_at.take() else { return };
    let settings = cx.settings;
    for drill in settings.drills.all.iter().filter(|drill| BackupPlan::of(&drill.plan).is_none()) {
        let (mut count, mut last) = (0, None);
        let mut at = since;
        while let Some(due) = next_due(drill, at).filter(|due| *due <= now.wall && count < MAX_MISSED_COUNT) {
            (count, last, at) = (count + 1, Some(due), due);
        }
        let Some(last) = last else { continue };
        if !is_current(cx, drill) {
            continue;
        }
        let reason = DrillMiss::DaemonNotRunning { earlier: count - 1, is_count_complete: count < MAX_MISSED_COUNT };
        record_missed_drill(cx, now, drill, last, &reason);
    }
}

fn record_missed_drill(cx: &mut RunContext<'_>, now: Now, drill: &DrillSettings, due: WallTime, reason: &DrillMiss) {
    let (plan, target) = (drill.plan.name.clone(), drill.terms.target.clone());
    if cx.commit(now, JournalEntry::DrillMissed { plan, target, due, why: reason.to_string() }) {
        notify_of_drill(cx, now, drill, &DrillFact::Missed { due, reason });
    }
}

fn notify_of_drill(cx: &mut RunContext<'_>, now: Now, drill: &DrillSettings, fact: &DrillFact<'_>) {
    let scenario = cx.settings.scenario_of_plan(&drill.plan.name);
    let about = scenario.map(|scenario| (scenario.name.clone(), scenario.severity.clone()));
    let subject = fact.of(scenario.map(|scenario| &scenario.name), &drill.plan.name, &drill.terms.target);
    cx.notify_of_scenario(now, NoticeKind::Drill, Importance::Info, about, subject);
}

//! Starts the plans that have a `schedule`, such as backups. Unlike a drill, such a run also starts during an incident,
//! which may be that the backup is too old, and a missed one is made up for.

use std::time::Duration;

use crate::decide::guards::admit::{Occasion, Request, admit};
use crate::journal::state::ledger::Ledger;
use crate::model::{
    Arguments, Importance, NoticeKind, Now, PlanName, Purpose, RunId, RunKind, ScenarioSettings, WallTime,
};
use crate::notify::context::Emitter;
use crate::plan::edit::bind_plan;
use crate::run::context::RunContext;
use crate::run::drills::start::synthetic_scenario;
use crate::run::start::{NewRun, start_plan};
use crate::wording::DaemonFact;

/// The time for which a run lets a drill finish. Starting ends the drill.
const MAX_WAIT_FOR_DRILL: Duration = Duration::from_hours(1);
/// The interval at which a run that a guard holds is tried again.
const RETRY_INTERVAL: Duration = Duration::from_mins(1);

pub(crate) fn run_scheduled_plans(cx: &mut RunContext<'_>, now: Now) {
    let (settings, mut wake) = (cx.settings, None);
    for (name, schedule) in &settings.drills.scheduled_plans {
        let first_due =
            || schedule.next_after(last_start(cx.journal.ledger(), name).unwrap_or(now.wall).min(now.wall), &[]);
        let mut due = *cx.runs.drill_schedule.plans.entry(name.clone()).or_insert_with(first_due);
        if due.filter(|due| *due <= now.wall).and_then(|due| start(cx, now, name, due)).is_some() {
            due = schedule.next_after(now.wall, &[]);
            cx.runs.drill_schedule.plans.insert(name.clone(), due);
            cx.runs.drill_schedule.overdue_plans.remove(name);
        }
        let next = due.map(|due| if due <= now.wall { now.mono + RETRY_INTERVAL } else { now.mono_of(due) });
        wake = wake.into_iter().chain(next).min();
    }
    cx.runs.drill_schedule.plan_wake = wake;
}

fn last_start(ledger: &Ledger, plan: &PlanName) -> Option<WallTime> {
    let (last, _) = ledger.index.outcomes.for_plan(plan).rfind(|(_, outcome)| outcome.drill.is_none())?;
    ledger.index.recent_runs().find(|(run, _)| run == last).map(|(_, started)| *started)
}

fn start(cx: &mut RunContext<'_>, now: Now, name: &PlanName, due: WallTime) -> Option<RunId> {
    let waits_for_drill = cx.journal.ledger().active_drill().is_some() && now.wall.since(due) < MAX_WAIT_FOR_DRILL;
    // Where runs cannot overlap, this one would delay a failover.
    if waits_for_drill || cx.status.serial_runs_only() {
        return None;
    }
    let synthetic = synthetic_scenario(cx.settings, cx.settings.plan(name)?);
    let scenario = &ScenarioSettings { service: name.as_str().into(), ..synthetic };
    let admitted = match admit(cx.inputs(), now, Request::new(Occasion::Schedule, scenario)) {
        Ok(admitted) => admitted,
        Err(reason) => {
            // A short hold, as just after a start, is no news. A backup that nobody takes is.
            if now.wall.since(due) >= RETRY_INTERVAL && cx.runs.drill_schedule.overdue_plans.insert(name.clone()) {
                let subject =
                    DaemonFact::ScheduledPlanHeld { plan: name.as_str(), reason: &reason.to_string() }.subject();
                cx.notify(now, NoticeKind::Daemon, Importance::Info, None, subject);
            }
            return None;
        }
    };
    let plan = bind_plan(cx.settings, Some(name), &Arguments::new())?;
    start_plan(
        cx,
        now,
        admitted,
        NewRun { scenario, incident: None, purpose: Purpose::Scheduled, plan, kind: RunKind::Graceful },
    )
}

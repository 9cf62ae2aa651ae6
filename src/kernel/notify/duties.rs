//! Follow-up duties of an incident. A duty stays open until an operator marks it done, even if the configuration
//! changes.
//!
//! Due times are calendar times ("within 72 hours of the outage"), so they use the wall clock.

use std::time::Duration;

use crate::journal::notifications::DutyLedger;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::journal::writer::nothing_depends_on;
use crate::model::{
    Alert, AlertKey, DutyFrom, Importance, IncidentId, JournalEntry, MonoTime, NoticeKind, Now, Severity, WallTime,
};
use crate::notify::context::{Emitter, NotifyContext};
use crate::notify::notices::about;
use crate::report::view::DutyView;
use crate::wording::{Due, OutageFact};

/// Interval between reminders of an overdue duty.
const OVERDUE_REMINDER_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Assigns the duties of a severity to a newly opened incident.
pub(crate) fn assign_duties(cx: &mut NotifyContext<'_>, now: Now, severity: &Severity, id: &IncidentId) {
    let duties = cx.settings.severity(severity).map(|severity| severity.duties.clone());
    if let Some(duties) = duties.filter(|duties| !duties.is_empty()) {
        nothing_depends_on(cx.commit(now, JournalEntry::DutiesTaken { incident: id.clone(), duties }));
    }
}

fn incidents_with_open_duties(ledger: &Ledger) -> impl Iterator<Item = &Incident> {
    ledger.index.incidents_with_duties().map(|id| &ledger.incidents[id])
}

/// Returns all open duties, earliest due first.
pub(crate) fn open_duties(ledger: &Ledger) -> Vec<DutyView> {
    let open_duties = |incident: &Incident| {
        let open = incident.told.duties.iter().filter(|tracked| tracked.done.is_none());
        let view = |tracked: &DutyLedger| DutyView {
            incident: incident.id.clone(),
            duty: tracked.duty.name.clone(),
            message: tracked.duty.message.clone(),
            due: tracked.due(incident.opened, incident.closed),
        };
        open.map(view).collect::<Vec<_>>()
    };
    let mut duties: Vec<DutyView> = incidents_with_open_duties(ledger).flat_map(open_duties).collect();
    duties.sort_by_key(|duty| (duty.due.is_none(), duty.due));
    duties
}

/// Sends the duty reminders that are due.
pub(crate) fn remind_of_duties(cx: &mut NotifyContext<'_>, now: Now) {
    let mut due = Vec::new();
    for incident in incidents_with_open_duties(cx.journal.ledger()) {
        for tracked in incident.told.duties.iter().filter(|tracked| tracked.done.is_none()) {
            let Some(at) = tracked.due(incident.opened, incident.closed) else { continue };
            let (last, _) = reminder_times(tracked, period_start(tracked, incident), at, now.wall);
            if last.is_some_and(|last| tracked.reminded.is_none_or(|reminded| reminded < last)) {
                due.push((incident.clone(), tracked.duty.clone(), at));
            }
        }
    }
    for (incident, duty, at) in due {
        let id = incident.id.clone();
        if !cx.commit(now, JournalEntry::DutyReminded { incident: id.clone(), duty: duty.name.clone() }) {
            return;
        }
        let overdue = at <= now.wall;
        let (name, due) = (duty.name.as_str(), Due { now: now.wall, at: Some(at) });
        let subject = OutageFact::FollowUpOpen { incident: &id, name, due, message: &duty.message }
            .of(about(cx.settings, &incident));
        // A reminder is informational while there is time left, and pages once the duty is nearly due.
        let importance = if overdue || is_nearly_due(at, now.wall, duty.remind_before.get()) {
            Importance::Page
        } else {
            Importance::Info
        };
        let reminded = cx.journal.ledger().incidents.get(&id).cloned();
        let notice = cx.notice(now, NoticeKind::DutyOpen, importance, reminded.as_ref(), subject);
        cx.effects.notify(notice.with_alert(Alert::firing(AlertKey::of_duty(&id, &duty.name))));
    }
}

/// Returns the time of the next duty reminder.
pub(crate) fn next_duty_reminder(ledger: &Ledger, now: Now) -> Option<MonoTime> {
    let next = incidents_with_open_duties(ledger).flat_map(|incident| {
        let open = incident.told.duties.iter().filter(|tracked| tracked.done.is_none());
        open.filter_map(|tracked| {
            let at = tracked.due(incident.opened, incident.closed)?;
            reminder_times(tracked, period_start(tracked, incident), at, now.wall).1
        })
    });
    next.min().map(|at| now.mono + at.since(now.wall))
}

fn period_start(tracked: &DutyLedger, incident: &Incident) -> WallTime {
    match tracked.duty.from {
        DutyFrom::Opened => incident.opened,
        DutyFrom::Closed => incident.closed.unwrap_or(incident.opened),
    }
}

fn is_nearly_due(due: WallTime, now: WallTime, before: Duration) -> bool {
    due.minus(before) <= now
}

/// Returns the most recent and the next reminder time. Reminders are due when the period starts, `remind_before` the
/// due time, at the due time, and periodically afterwards.
fn reminder_times(
    tracked: &DutyLedger,
    start: WallTime,
    due: WallTime,
    now: WallTime,
) -> (Option<WallTime>, Option<WallTime>) {
    let before = due.minus(tracked.duty.remind_before.get()).max(start);
    let fixed = [start, before, due];
    if now < due {
        let last = fixed.iter().copied().filter(|at| *at <= now).max();
        return (last, fixed.iter().copied().filter(|at| *at > now).min());
    }
    let periods = now.since(due).as_secs() / OVERDUE_REMINDER_INTERVAL.as_secs();
    let after = |periods: u64| due + OVERDUE_REMINDER_INTERVAL * u32::try_from(periods).unwrap_or(u32::MAX);
    (Some(after(periods)), Some(after(periods.saturating_add(1))))
}

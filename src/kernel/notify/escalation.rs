//! Notifications for an open incident: the escalation policy, the response deadline, and status updates at its
//! severity's cadence.
//!
//! Everything is derived from the current settings and the notifications recorded in the journal. A restart neither
//! repeats nor skips a notification, and a reload changes only later ones. Times are measured from the incident's
//! opening, on the monotonic clock.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::journal::queries::{has_approval_request, incident_age, is_explained, name_to_answer};
use crate::journal::state::incident::{ApprovalRequest, Incident};
use crate::journal::state::ledger::Ledger;
use crate::model::{
    ApprovalScope, EscalateUntil, EscalationLevel, HumanDuration, Importance, IncidentId, JournalEntry, MonoTime,
    Notice, NoticeKind, Now, RouteName, ScenarioName, Settings, Stage,
};
use crate::notify::context::{Emitter, NotifyContext};
use crate::notify::inputs::NotifyInputs;
use crate::notify::notices::{about, build_notice, failed_region};
use crate::notify::public_status::update_public;
use crate::notify::receivers::{incident_receivers, severity_settings};
use crate::notify::situation::{incident_stage, next_update, shared_event, summarize};
use crate::wording::situation::{ApprovalPrompt, StatusBody};
use crate::wording::{Headline, OutageFact};

/// Maximum interval between checks of wall-clock deadlines, because the wall clock may be adjusted.
pub(crate) const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

pub(crate) fn escalate(cx: &mut NotifyContext<'_>, now: Now, id: &IncidentId, flapping: &BTreeSet<ScenarioName>) {
    let incident = &cx.journal.ledger().incidents[id];
    let Some(severity) = severity_settings(cx.settings, incident) else { return };
    let age = incident_age(cx.journal.times(), now, incident);
    let is_due = |level: &&EscalationLevel| level.after.get() <= age && !incident.told.rungs.contains(&level.after);
    let escalates = severity.escalate.iter().any(|level| is_due(&level))
        && is_escalating(cx.settings, cx.journal.ledger(), incident);
    let awaits_response = incident.told.answered.is_none();
    let unanswered = severity.respond_within.filter(|within| within.get() <= age && !incident.told.unanswered);
    let unanswered = if awaits_response { unanswered } else { None };
    if (!escalates && unanswered.is_none()) || is_suppressed(incident, flapping) {
        return;
    }
    let incident = incident.clone();
    let name = name_to_answer(cx.journal.ledger(), &incident);
    let (id_to_answer, about) = (name.as_str(), about(cx.settings, &incident));
    let region = failed_region(cx.settings, cx.journal.ledger(), &incident);
    for level in severity.escalate.iter().filter(|level| escalates && level.after.get() <= age) {
        if incident.told.rungs.contains(&level.after) {
            continue;
        }
        let to = level.label();
        if !cx.commit(now, JournalEntry::Escalated { incident: id.clone(), after: level.after, to: to.clone() }) {
            return;
        }
        // The opening notice has already reached the levels without a delay.
        if level.after.get().is_zero() && incident.opened == now.wall {
            continue;
        }
        let (is_answered, after) = (!awaits_response, whole_seconds(age));
        let subject = OutageFact::Escalated { id: id_to_answer, is_answered, after, to: &to }.of_outage(about, region);
        notify_receivers(cx, now, NoticeKind::Escalated, Importance::Page, id, Some(level.routes.clone()), subject);
    }
    if let Some(within) = unanswered {
        if !cx.commit(now, JournalEntry::Unanswered { incident: id.clone(), within }) {
            return;
        }
        let subject = OutageFact::Unanswered { id: id_to_answer, within }.of_outage(about, region);
        let routes = incident_receivers(cx.settings, &cx.journal.ledger().incidents[id]);
        notify_receivers(cx, now, NoticeKind::Unanswered, Importance::Page, id, routes, subject);
    }
}

/// True if escalation continues. Depending on the severity, it ends at the first response or when the service has
/// recovered.
pub(crate) fn is_escalating(settings: &Settings, ledger: &Ledger, incident: &Incident) -> bool {
    match severity_settings(settings, incident).map(|severity| severity.escalate_until) {
        Some(EscalateUntil::Recovered) => {
            let run = ledger.newest_run_of(incident);
            incident_stage(incident, run) < Stage::Monitoring
        }
        _ => incident.told.answered.is_none(),
    }
}

/// Sends a status update if one is due. Updates missed while the daemon was down are sent as one.
pub(crate) fn send_status_update(cx: &mut NotifyContext<'_>, now: Now, id: &IncidentId) {
    let incident = &cx.journal.ledger().incidents[id];
    let Some(interval) = severity_settings(cx.settings, incident).and_then(|severity| severity.update_every) else {
        return;
    };
    let (age, due) = (incident_age(cx.journal.times(), now, incident), incident.told.updated.get() + interval.get());
    if interval.get().is_zero() || age < due {
        return;
    }
    let late = age.saturating_sub(due);
    let missed = u32::try_from(late.as_nanos() / interval.get().as_nanos()).unwrap_or(u32::MAX);
    let entry = JournalEntry::StatusUpdated {
        incident: id.clone(),
        after: HumanDuration(age),
        late: HumanDuration(late),
        missed,
    };
    if !cx.commit(now, entry) {
        return;
    }
    let incident = cx.journal.ledger().incidents[id].clone();
    let situation = summarize(cx.inputs(), now, &incident);
    let age = whole_seconds(now.wall.since(incident.outage_start)).get();
    let fact = OutageFact::StatusUpdate { stage: situation.stage, age, doing: &situation.doing };
    let subject = fact.of(about(cx.settings, &incident));
    let routes = incident_receivers(cx.settings, &incident);
    let (known, response, next_update) = (&situation.known, &situation.doing, situation.next_update);
    let body = StatusBody { known, response, next_update, now: now.wall }.to_string();
    let notice = build_notice(cx.inputs(), now, NoticeKind::StatusUpdate, Importance::Info, Some(&incident), subject);
    cx.effects.notify(Notice { routes, body, ..notice });
    update_public(cx, now, id);
}

/// Sends a notice about an incident to the given receivers.
fn notify_receivers(
    cx: &mut NotifyContext<'_>,
    now: Now,
    kind: NoticeKind,
    importance: Importance,
    id: &IncidentId,
    routes: Option<Vec<RouteName>>,
    subject: Headline,
) {
    let incident = cx.journal.ledger().incidents.get(id);
    let mut notice = Notice { routes, ..build_notice(cx.inputs(), now, kind, importance, incident, subject) };
    // A page sent while an approval request is open includes the request.
    let request = incident.filter(|incident| {
        has_approval_request(cx.settings, cx.journal.ledger(), incident) && incident.answered.is_none()
    });
    let request = request.and_then(|incident| incident.asked.clone()).filter(|request| now.wall < request.until);
    if let Some(request) = request
        && matches!(kind, NoticeKind::Escalated | NoticeKind::Unanswered)
    {
        let ApprovalRequest { plan_hash, epoch, until, .. } = request;
        let name = name_to_answer(cx.journal.ledger(), &cx.journal.ledger().incidents[id]);
        let prompt = ApprovalPrompt { id: &name, until, now: now.wall };
        notice.body = format!("{prompt}\n{}", notice.body);
        let event = incident.and_then(|incident| shared_event(cx.notifier, incident));
        notice.approval = Some(ApprovalScope { plan_hash, epoch, until, event });
    }
    cx.effects.notify(notice);
}

/// Returns the time of an open incident's next notification.
pub(crate) fn next_notification(
    inputs: NotifyInputs<'_>,
    now: Now,
    incident: &Incident,
    flapping: &BTreeSet<ScenarioName>,
) -> Option<MonoTime> {
    let severity = severity_settings(inputs.settings, incident)?;
    let age = incident_age(inputs.times, now, incident);
    let levels =
        if is_escalating(inputs.settings, inputs.ledger, incident) { severity.escalate.as_slice() } else { &[] };
    let respond_within = if incident.told.answered.is_none() { severity.respond_within } else { None };
    let waiting = levels.iter().map(|level| level.after).chain(respond_within).map(HumanDuration::get);
    let due = waiting.chain(next_update(inputs.settings, incident)).filter(|due| *due > age).min();
    // Notifications are suppressed while a probe flaps, and no record marks the end of flapping, so poll.
    let flap_poll = (is_escalating(inputs.settings, inputs.ledger, incident) && is_suppressed(incident, flapping))
        .then_some(RECHECK_INTERVAL / 60);
    let due = due.map(|due| due.saturating_sub(age));
    due.into_iter().chain(flap_poll).min().map(|remaining| now.mono + remaining)
}

/// True if the incident's notifications are suppressed: a flapping probe caused it, or another incident covers it.
fn is_suppressed(incident: &Incident, flapping: &BTreeSet<ScenarioName>) -> bool {
    is_explained(incident) || flapping.contains(&incident.scenario)
}

/// Truncates a duration to whole seconds.
fn whole_seconds(span: Duration) -> HumanDuration {
    HumanDuration::secs(span.as_secs())
}

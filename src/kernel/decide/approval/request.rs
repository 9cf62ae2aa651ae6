//! Approval requests and their reminders. An acknowledgement is not a response and does not stop the reminders.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use crate::decide::approval::authorization::valid_approvals;
use crate::decide::approval::event::{Candidate, event_requests};
use crate::decide::approval::pending::{DueRequest, Occasion};
use crate::decide::approval::prompt::{format_approval_request, no_quorum_reason, plan_name, stakes};
use crate::decide::context::{DecideContext, Inputs};
use crate::decide::deadline::time_to_answer;
use crate::decide::guards::limits::restraint;
use crate::decide::placement::advice::other_choices;
use crate::decide::policy::effective_mode;
use crate::decide::regions::stored::Direction;
use crate::journal::queries::has_approval_request;
use crate::journal::state::incident::Incident;
use crate::journal::state::ledger::Ledger;
use crate::model::indexes::ScenarioIndex;
use crate::model::response::order::APPROVAL_TTL;
use crate::model::{
    ApprovalScope, EventChange, Importance, IncidentId, JournalEntry, Mode, NoticeKind, Now, PlanHash, RequestReason,
    ScenarioSettings, WallTime,
};
use crate::notify::context::Emitter;
use crate::notify::notices::build_notice;
use crate::notify::situation::shared_event;
use crate::report::request_text::{acting_unanswered, describe_loss, describe_request, lacks_further_approval};
use crate::report::view::RequestView;
use crate::wording::approval::Stake;
use crate::wording::{Caution, Headline, Request};

/// The times before the response deadline at which reminders are sent, each with the key that marks it as sent.
const REMINDERS: [(&str, Duration); 4] = [
    ("30 minutes left", Duration::from_mins(30)),
    ("10 minutes left", Duration::from_mins(10)),
    ("5 minutes left", Duration::from_mins(5)),
    ("2 minutes left", Duration::from_mins(2)),
];
/// A reminder is skipped if it would come within this time of the request, or this much later than scheduled.
const REMINDER_TOLERANCE: Duration = Duration::from_mins(1);

/// Requests approval, or sends a reminder of the open request.
pub(crate) fn request_approval(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    id: &IncidentId,
    deadline: WallTime,
) {
    let (incident, epoch) = (&cx.journal.ledger().incidents[id], cx.journal.ledger().epoch.next());
    let Some(plan_hash) = cx.decider.plan_hash(scenario).cloned() else { return };
    let is_requested = has_request(cx.journal.ledger(), scenario, incident, &plan_hash);
    let announced = announced_at(cx.journal.ledger(), now, incident);
    // A request that was answered but is needed again has an expired response, unless more approvals are
    // outstanding.
    let is_partial = !valid_approvals(cx.inputs(), now, scenario, incident).is_empty();
    // People who were given much more time than is left are asked again.
    let is_outdated = now.wall < deadline
        && incident.asked.as_ref().is_some_and(|request| deadline + REMINDER_TOLERANCE < request.until);
    let is_open = is_requested && ((incident.answered.is_none() && !is_outdated) || is_partial);
    let remaining = deadline.since(now.wall);
    let next =
        REMINDERS.iter().find(|(_, before)| *before < remaining).map(|(_, before)| now.mono + (remaining - *before));
    let state = &mut cx.decider.scenarios[index];
    state.wake = state.wake.into_iter().chain(next).min();
    let sent = &mut cx.notifier.scenario_mut(index).reasons;
    if is_open {
        let due = REMINDERS.iter().find(|(_, before)| remaining <= *before && *before < remaining + REMINDER_TOLERANCE);
        let is_recent = announced.is_some_and(|at| now.wall.since(at).max(at.since(now.wall)) < REMINDER_TOLERANCE);
        if due.is_some_and(|(name, _)| sent.insert(Cow::Borrowed(name))) && !is_recent {
            announce_request(cx, now, DueRequest { incident: id.clone(), deadline, occasion: Occasion::Reminder });
        }
        return;
    }
    sent.extend(
        REMINDERS
            .iter()
            .filter(|(_, before)| remaining < *before + REMINDER_TOLERANCE)
            .map(|(name, _)| Cow::Borrowed(*name)),
    );
    let without_quorum = no_quorum_reason(cx.monitor, cx.decider, now, index, scenario);
    // A first request needs no notice if the event's open one lists the service.
    let is_listed = announced.is_some() && incident.asked.is_none() && without_quorum.is_none();
    let is_first = !has_approval_request(cx.settings, cx.journal.ledger(), incident);
    let is_auto = effective_mode(cx.settings, cx.journal.ledger(), scenario) == Mode::Auto;
    let was_lapsing = is_asked_in_auto(cx.journal.ledger(), scenario, id);
    // Like a request for want of a quorum, one that only a restraint has caused ends with its reason.
    let restraint = if is_auto && is_first { restraint(cx.inputs(), now, index) } else { None };
    let restraint = restraint.map(|hold| RequestReason::Restraint(hold.to_string()));
    let reason = without_quorum.map(RequestReason::NoQuorum).or(restraint);
    let lapses = is_auto && reason.is_none() && (is_first || was_lapsing);
    if lapses != was_lapsing
        && let Some(direction) = Direction::at(cx.settings, index)
    {
        direction.update_roles(cx, now, |roles| roles.asked_in_auto = lapses.then(|| id.clone()));
    }
    let entry = JournalEntry::ApprovalAsked { incident: id.clone(), plan_hash, epoch, until: deadline, reason };
    if cx.commit(now, entry) && !is_listed {
        announce_request(cx, now, DueRequest { incident: id.clone(), deadline, occasion: Occasion::New });
    }
}

/// True if the incident's request was made in mode `auto`, and so lapses with its reason.
pub(crate) fn is_asked_in_auto(ledger: &Ledger, scenario: &ScenarioSettings, id: &IncidentId) -> bool {
    ledger.roles.get(&scenario.service).is_some_and(|roles| roles.asked_in_auto.as_ref() == Some(id))
}

/// True if the incident's request is for this plan, and no run of the service has started since.
fn has_request(ledger: &Ledger, scenario: &ScenarioSettings, incident: &Incident, plan_hash: &PlanHash) -> bool {
    incident.asked.as_ref().is_some_and(|request| {
        request.plan_hash == *plan_hash && ledger.is_epoch_current(&scenario.service, request.epoch)
    })
}

/// Returns the request to record before an event's response to a service that needs several approvers and whose turn
/// has not come. A request that was recorded later would discard the first approval.
pub(crate) fn early_request(inputs: Inputs<'_>, now: Now, candidate: &Candidate<'_>) -> Option<JournalEntry> {
    let Candidate { incident, scenario, index, .. } = *candidate;
    let plan_hash = inputs.decider.plan_hash(scenario)?;
    let is_needed = candidate.is_asked
        && inputs.decider.required_approvals(scenario) > 1
        && !has_request(inputs.ledger, scenario, incident, plan_hash)
        && incident.answered.as_ref().is_none_or(|response| response.approved)
        && valid_approvals(inputs, now, scenario, incident).is_empty();
    is_needed.then(|| JournalEntry::ApprovalAsked {
        incident: incident.id.clone(),
        plan_hash: plan_hash.clone(),
        epoch: inputs.ledger.epoch.next(),
        until: now.wall + time_to_answer(inputs, now, scenario, incident),
        reason: no_quorum_reason(inputs.monitor, inputs.decider, now, index, scenario).map(RequestReason::NoQuorum),
    })
}

/// Sends the event's request again if a service has some of its approvals and needs another.
pub(crate) fn ask_further_approvers(cx: &mut DecideContext<'_>, now: Now, event: &IncidentId) {
    let Some(request) = open_request(cx.inputs(), now, event) else { return };
    let deadline = request.until.unwrap_or(now.wall).max(now.wall + APPROVAL_TTL);
    for entry in request.services.into_iter().filter(lacks_further_approval) {
        queue_request(cx, DueRequest { incident: entry.incident, deadline, occasion: Occasion::FurtherApproval });
    }
}

fn open_request(inputs: Inputs<'_>, now: Now, event: &IncidentId) -> Option<RequestView> {
    event_requests(inputs, now, event).into_iter().find(|request| request.denied_by.is_none())
}

/// Returns the time of the event's last notice if that included this incident and is still unanswered.
fn announced_at(ledger: &Ledger, now: Now, incident: &Incident) -> Option<WallTime> {
    let announcement = ledger.events.get(incident.event_id())?.announcements.get(&incident.severity)?;
    let named = ledger.incidents.get(&announcement.incident)?;
    let is_open = named.closed.is_none()
        && named.answered.is_none()
        && named.run.is_none()
        && named.asked.as_ref().is_some_and(|request| now.wall < request.until);
    (is_open && incident.records.0 < announcement.seq).then_some(announcement.at)
}

/// Sends a request at once, or at the end of the evaluation if other services of the region may be down too.
fn announce_request(cx: &mut DecideContext<'_>, now: Now, due: DueRequest) {
    match shared_event(cx.notifier, &cx.journal.ledger().incidents[&due.incident]) {
        Some(_) => queue_request(cx, due),
        None => send_single_request(cx, now, &due),
    }
}

fn queue_request(cx: &mut DecideContext<'_>, due: DueRequest) {
    let incident = &cx.journal.ledger().incidents[&due.incident];
    let key = (incident.event_id().clone(), incident.severity.clone());
    if cx.decider.due_requests.get(&key).is_none_or(|queued| queued.occasion == Occasion::Reminder) {
        cx.decider.due_requests.insert(key, due);
    }
}

/// Sends the queued requests: one for each event and severity, however many services wait.
pub(crate) fn send_due_requests(cx: &mut DecideContext<'_>, now: Now) {
    for ((event, _), due) in std::mem::take(&mut cx.decider.due_requests) {
        let is_further = due.occasion == Occasion::FurtherApproval;
        match open_request(cx.inputs(), now, &event).filter(|request| is_further || request.service_count() > 1) {
            Some(request) => send_event_request(cx, now, &due, &request),
            None if is_further => {}
            None => send_single_request(cx, now, &due),
        }
    }
}

fn send_event_request(cx: &mut DecideContext<'_>, now: Now, due: &DueRequest, request: &RequestView) {
    let incident = &cx.journal.ledger().incidents[&due.incident];
    let severities = request.services.iter().map(|entry| &entry.severity);
    let severity = severities.min_by_key(|severity| cx.decider.severity_rank(severity)).unwrap_or(&incident.severity);
    let no_quorum = request.services.iter().find_map(|entry| {
        let index = cx.decider.scenario_index(&entry.scenario)?;
        no_quorum_reason(cx.monitor, cx.decider, now, index, &cx.settings.scenarios[index])
    });
    let mut indexes = request.services.iter().filter_map(|entry| cx.decider.scenario_index(&entry.scenario));
    let overruled = indexes.find_map(|index| restraint(cx.inputs(), now, index)).map(Caution::Overrules);
    let mut cautions: Vec<Caution> = no_quorum.map(Caution::NoQuorum).into_iter().chain(overruled).collect();
    // A service may have several scenarios, and moves if any of them can.
    let open = request.services.iter().filter(|entry| entry.blocked.is_none());
    let blocked = request.service_count() - open.map(|entry| &entry.service).collect::<BTreeSet<_>>().len();
    if blocked > 0 {
        cautions.push(Caution::Blocked(blocked));
    }
    let (event, unanswered) = (request.event.as_str(), acting_unanswered(request));
    let facts = Request::Regional {
        severity,
        region: request.region.as_ref(),
        services: request.service_count(),
        only: request.services.first().filter(|_| request.service_count() == 1).map(|entry| entry.service.as_str()),
        to: request.to.as_ref(),
        loss: &describe_loss(request.services.iter().map(|entry| &entry.impact)),
        until: request.until,
        event,
        unanswered: unanswered.as_deref(),
    };
    let subject = facts.subject(now.wall, &cautions, due.occasion);
    let change = EventChange::Asked { incident: incident.id.clone(), severity: incident.severity.clone() };
    let entry =
        JournalEntry::EventChanged { by: cx.settings.name.to_string(), event: incident.event_id().clone(), change };
    if cx.commit(now, entry) {
        send_request(cx, now, due, subject, &describe_request(request, now.wall));
    }
}

fn send_single_request(cx: &mut DecideContext<'_>, now: Now, due: &DueRequest) {
    let incident = &cx.journal.ledger().incidents[&due.incident];
    let Some((index, request)) = cx.decider.scenario_index(&incident.scenario).zip(incident.asked.as_ref()) else {
        return;
    };
    let scenario = &cx.settings.scenarios[index];
    let subject = format_approval_request(cx.inputs(), now, index, incident, due.deadline, due.occasion);
    let mut stakes = stakes(cx.inputs(), now, scenario, incident.outage_start);
    if let Some(direction) = Direction::at(cx.settings, index) {
        stakes.extend(other_choices(cx.inputs(), now, direction).into_iter().map(Stake::Alternative));
    }
    if scenario.declared_direction().is_none() {
        stakes.push(Stake::Plan { name: plan_name(scenario), hash: &request.plan_hash });
    }
    let lines: Vec<String> = stakes.iter().map(ToString::to_string).collect();
    send_request(cx, now, due, subject, &lines);
}

fn send_request(cx: &mut DecideContext<'_>, now: Now, due: &DueRequest, subject: Headline, lines: &[String]) {
    let inputs = cx.inputs();
    let incident = &inputs.ledger.incidents[&due.incident];
    let scenario = inputs.decider.scenario(&incident.scenario);
    let Some(plan_hash) = scenario.and_then(|scenario| inputs.decider.plan_hash(scenario)).cloned() else { return };
    let kind = NoticeKind::ApprovalAsked;
    let mut notice = build_notice(inputs.for_notices(), now, kind, Importance::Page, Some(incident), subject);
    // Executives are notified of the request only once.
    notice.situation.iter_mut().for_each(|situation| situation.is_internal |= due.occasion != Occasion::New);
    notice.body = format!("{}\n{}", lines.join("\n"), notice.body);
    let epoch = incident.asked.as_ref().map_or(inputs.ledger.epoch.next(), |request| request.epoch);
    let event = shared_event(inputs.notifier, incident);
    notice.approval = Some(ApprovalScope { plan_hash, epoch, until: due.deadline, event });
    cx.effects.notify(notice);
}

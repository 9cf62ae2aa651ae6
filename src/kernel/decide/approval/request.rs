//! Approval requests and their reminders. An acknowledgement is not a response and does not stop the reminders.

use std::borrow::Cow;
use std::time::Duration;

use crate::decide::approval::authorization::valid_approvals;
use crate::decide::approval::prompt::{describe_stakes, format_approval_request, no_quorum_reason, plan_name};
use crate::decide::context::DecideContext;
use crate::model::indexes::ScenarioIndex;
use crate::model::{ApprovalScope, Entry, Importance, IncidentId, NoticeKind, Now, ScenarioSettings, WallTime};
use crate::notify::context::Emitter;
use crate::notify::notices::build_notice;

/// The times before the response deadline at which reminders are sent.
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
    let is_requested = incident.asked.as_ref().is_some_and(|is_requested| {
        is_requested.plan_hash == plan_hash
            && cx.journal.ledger().is_epoch_current(&scenario.service, is_requested.epoch)
    });
    // A request that was answered but is needed again has an expired response, unless more approvals are
    // outstanding.
    let is_partial = !valid_approvals(cx.inputs(), now, scenario, incident).is_empty();
    let is_open = is_requested && (incident.answered.is_none() || is_partial);
    let remaining = deadline.since(now.wall);
    let next =
        REMINDERS.iter().find(|(_, before)| *before < remaining).map(|(_, before)| now.mono + (remaining - *before));
    let state = &mut cx.decider.scenarios[index];
    state.wake = state.wake.into_iter().chain(next).min();
    let sent = &mut cx.notifier.scenario_mut(index).reasons;
    if is_open {
        let due = REMINDERS.iter().find(|(_, before)| remaining <= *before && *before < remaining + REMINDER_TOLERANCE);
        if due.is_some_and(|(name, _)| sent.insert(Cow::Borrowed(name))) {
            send_approval_request(cx, now, index, scenario, (id, deadline), "Reminder: ");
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
    if cx.commit(now, Entry::ApprovalAsked { incident: id.clone(), plan_hash, epoch, until: deadline, without_quorum })
    {
        send_approval_request(cx, now, index, scenario, (id, deadline), "");
    }
}

fn send_approval_request(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
    (id, deadline): (&IncidentId, WallTime),
    prefix: &str,
) {
    let incident = cx.journal.ledger().incidents[id].clone();
    let Some(request) = &incident.asked else { return };
    let reason = no_quorum_reason(cx.monitor, cx.decider, now, index, scenario);
    let subject = format!(
        "{prefix}{}",
        format_approval_request(cx.settings, cx.decider, now, scenario, &incident, deadline, reason.as_deref())
    );
    let mut notice = build_notice(
        cx.inputs().for_notices(),
        now,
        NoticeKind::ApprovalAsked,
        Importance::Page,
        Some(&incident),
        subject,
    );
    let stakes = describe_stakes(cx.inputs(), now, scenario, incident.outage_start);

    // Executives are notified of the request only once.
    notice.situation.iter_mut().for_each(|situation| situation.is_internal |= !prefix.is_empty());
    let plan = format!("plan {} ({})", plan_name(scenario), request.plan_hash.short());
    notice.body = format!("{}\n{plan}\n{}", stakes.join("\n"), notice.body);
    notice.approval =
        Some(ApprovalScope { plan_hash: request.plan_hash.clone(), epoch: request.epoch, until: deadline });
    cx.effects.notify(notice);
}

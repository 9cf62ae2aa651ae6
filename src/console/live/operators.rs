//! The cards of sentences: who has the incident, what blocks a failover, what is unprotected, and the daemon itself.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::elements::{Line, Link, MAX_BATCH, Tone, common_value, fingerprint, merge_alike, truncate_lines};
use super::fleet::{Service, State};
use super::inputs::{Inputs, incident_subject};
use kernel::model::access::{is_same_person, person_name};
use kernel::model::time_format::format_deadline;
use kernel::model::{Decision, EventName, HoldReason, IncidentId, Readiness};
use kernel::report::protection::Reason;
use kernel::report::view::{EscalationView, GuardView, IncidentView, StandbyState};
use kernel::wording::holds::describe_hold;
use kernel::wording::names::PlanNames;
use kernel::{OpenOrder, OperatorCommand};

/// An open event, which is acknowledged as a whole.
struct OpenEvent<'a> {
    subject: String,
    incidents: Vec<&'a IncidentId>,
    acknowledged_by: Option<&'a String>,
}

fn open_events<'a>(cx: &Inputs<'a>) -> BTreeMap<EventName, OpenEvent<'a>> {
    let mut events = BTreeMap::new();
    for event in &cx.status.events {
        if event.members.iter().any(|member| cx.shows(Some(&member.incident), Some(member.service.as_str()))) {
            let place = event.region.as_ref().map(|region| format!(" in {region}")).unwrap_or_default();
            let open = OpenEvent {
                subject: format!("{} services{place}", event.members.len()),
                incidents: event.incidents.iter().collect(),
                acknowledged_by: event.acknowledged_by.as_ref(),
            };
            events.insert(event.name.clone(), open);
        }
    }
    let incidents: Vec<&'a IncidentView> = cx.incidents();
    for incident in incidents.into_iter().filter(|incident| incident.closed.is_none()) {
        events.entry(incident.event_name()).or_insert_with(|| OpenEvent {
            subject: format!("{} {}", incident.severity, incident_subject(incident)),
            incidents: vec![&incident.id],
            acknowledged_by: incident.acknowledged_by.as_ref(),
        });
    }
    events
}

pub(super) fn people(cx: &Inputs<'_>) -> Vec<Line> {
    let escalations: HashMap<&IncidentId, &EscalationView> =
        cx.status.escalations.iter().map(|escalation| (&escalation.incident, escalation)).collect();
    let (mut lines, mut unacknowledged) = (Vec::<Line>::new(), Vec::<EventName>::new());
    for (name, event) in open_events(cx) {
        let own: Vec<&EscalationView> = event.incidents.iter().filter_map(|id| escalations.get(id).copied()).collect();
        let is_answered = !own.is_empty() && own.iter().all(|escalation| escalation.answered_by.is_some());
        let answered_by =
            if is_answered { own.first().and_then(|escalation| escalation.answered_by.as_ref()) } else { None };
        let by = event.acknowledged_by.or(answered_by);
        let owner = by.map_or("not acknowledged".into(), |by| format!("{} has it", person_name(by)));
        let mut text = format!("{}: {owner}.", event.subject);
        if let Some((next, at)) = own.iter().filter_map(|escalation| escalation.next.as_ref()).min_by_key(|(_, at)| *at)
        {
            text += &format!(" {next} is paged at {}.", format_deadline(cx.now, *at));
        }
        if let Some(at) = own.iter().filter_map(|escalation| escalation.next_update).min() {
            text += &format!(" Next update at {}.", cx.format_clock(at));
        }
        let label = if event.incidents.len() > 1 { "Acknowledge all" } else { "Acknowledge" };
        let button = if by.is_none() {
            cx.button(label, &name, OperatorCommand::AckEvent { event: name.clone() })
        } else {
            None
        };
        let link = if cx.target.incident.is_none() { cx.link("Open", &format!("/events/{name}")) } else { None };
        let tone = if by.is_some() { Tone::Plain } else { Tone::Warn };
        lines.push(Line { link, ..Line::new(tone, text).with_buttons(button) });
        if by.is_none() {
            unacknowledged.push(name);
        }
    }
    lines.sort_by_key(|line| line.tone);
    if unacknowledged.len() > 2 {
        let (count, digest) = (unacknowledged.len(), fingerprint(&unacknowledged));
        let commands = unacknowledged.into_iter().map(|event| OperatorCommand::AckEvent { event }).collect();
        let button = cx.batch_button(&format!("Acknowledge all {count}"), &digest, commands);
        lines.insert(0, Line::new(Tone::Warn, format!("{count} outages are not acknowledged.")).with_buttons(button));
    }
    truncate_lines(lines)
}

/// Returns the commands that wait for another approver.
pub(super) fn orders(cx: &Inputs<'_>) -> Vec<Line> {
    let shown: HashSet<&str> = cx.services.iter().map(|service| service.name).collect();
    let is_shown = |order: &&OpenOrder| {
        cx.is_overview() || order.service.as_ref().is_some_and(|service| shown.contains(service.as_str()))
    };
    let line = |order: &OpenOrder| {
        let OpenOrder { service, command, command_line, approved_by, required } = order;
        let names: Vec<_> = approved_by.iter().map(|by| person_name(by)).collect();
        let text = format!("`{command_line}` needs {required} approvers. So far: {}.", names.join(", "));
        // A signed link answers only the request of its outage.
        if cx.viewer.link.is_some() {
            return Line::new(Tone::Warn, text);
        }
        let subject = fingerprint((service, command_line, approved_by));
        let has_approved = approved_by.iter().any(|by| is_same_person(by, &cx.viewer.identity.by));
        let confirm = if has_approved { None } else { cx.button("Confirm", &subject, command.clone()) };
        let deny = cx.button("Deny", &subject, OperatorCommand::DenyOrders { service: service.clone() });
        Line::new(Tone::Warn, text).with_buttons(confirm.into_iter().chain(deny))
    };
    truncate_lines(cx.snapshot.records.orders.iter().filter(is_shown).map(line).collect())
}

/// Returns the open tasks of finished runs and the open follow-ups of incidents.
pub(super) fn to_do(cx: &Inputs<'_>) -> Vec<Line> {
    let records = &cx.snapshot.records;
    let runs: HashSet<_> = records.runs.iter().filter(|run| cx.shows_run(run)).map(|run| &run.id).collect();
    let tasks = cx.status.tasks.iter().filter(|task| cx.is_overview() || runs.contains(&task.run)).map(|task| {
        let command = OperatorCommand::StepDone { run: Some(task.run.clone()), step: task.step.clone(), note: None };
        (&task.message, task.due, format!("{}:{}", task.run, task.step), command)
    });
    let incidents: HashSet<_> = cx.incidents().into_iter().map(|incident| &incident.id).collect();
    let follow_ups = cx.status.follow_ups.iter().filter(|duty| cx.is_overview() || incidents.contains(&duty.incident));
    let follow_ups = follow_ups.map(|duty| {
        let command =
            OperatorCommand::DutyDone { incident: duty.incident.clone(), duty: duty.duty.clone(), note: None };
        (&duty.message, duty.due, format!("{}:{}", duty.incident, duty.duty), command)
    });
    let mut alike: BTreeMap<&String, Vec<_>> = BTreeMap::new();
    for (message, due, subject, command) in tasks.chain(follow_ups) {
        alike.entry(message).or_default().push((due, subject, command));
    }
    let mut lines = Vec::new();
    for (message, items) in alike {
        let (tone, due) = match items.iter().filter_map(|(due, ..)| *due).min() {
            Some(due) if due < cx.now => (Tone::Bad, format!(" Overdue since {}.", cx.format_clock(due))),
            Some(due) => (Tone::Plain, format!(" Due {}.", cx.format_clock(due))),
            None => (Tone::Plain, String::new()),
        };
        let total = items.len();
        let (subjects, commands): (Vec<String>, Vec<OperatorCommand>) =
            items.into_iter().take(MAX_BATCH).map(|(_, subject, command)| (subject, command)).unzip();
        let (label, times) = match total {
            1 => ("Mark as done".to_owned(), String::new()),
            _ => (format!("Mark {} as done", commands.len()), format!(" ({total} times)")),
        };
        let button = cx.batch_button(&label, &fingerprint(subjects), commands);
        lines.push(Line::new(tone, format!("{message}{times}{due}")).with_buttons(button));
    }
    lines.sort_by_key(|line| line.tone);
    truncate_lines(lines)
}

/// Returns the guards that block a failover, each with its remedy. Waiting for one's turn is not listed.
pub(super) fn blocked(cx: &Inputs<'_>) -> Vec<Line> {
    let shown: HashSet<&str> = cx.services.iter().map(|service| service.name).collect();
    let causes: HashSet<&str> = cx.services.iter().filter_map(|service| service.stuck_behind()).collect();
    // Services that went down a second apart are confirmed together, as far as a reader cares.
    let ends = cx.services.iter().filter_map(|service| match service.scenario.decision {
        Some(Decision::Hold(HoldReason::Confirming { until })) => Some(until),
        _ => None,
    });
    let confirming = HoldReason::Confirming { until: ends.min().unwrap_or(cx.now) };
    let reason = |service: &Service<'_>| {
        let scenario = service.scenario;
        let reason = match scenario.decision.as_ref()? {
            Decision::Act | Decision::AskApproval { .. } | Decision::Hold(HoldReason::RunActive { .. }) => return None,
            Decision::Hold(HoldReason::AfterService { .. }) if cx.target.service.is_none() => return None,
            // The cause is named once, on the line of the service that has it.
            Decision::Hold(HoldReason::ServiceStuck { service: cause, .. }) if shown.contains(cause.as_str()) => {
                return None;
            }
            Decision::Alert => {
                return Some("the mode is alert-only. To allow a failover: `failoverd mode approve`".to_owned());
            }
            Decision::Hold(reason) => reason,
        };
        let reason = match reason {
            HoldReason::Confirming { .. } => &confirming,
            other => other,
        };
        // What will still be in the way afterwards.
        let own = scenario.decision.as_ref().map(ToString::to_string).unwrap_or_default();
        let is_other = |guard: &&GuardView| {
            !guard.passes
                && guard.until.is_none()
                && !["leads", "after"].contains(&guard.name.as_str())
                && !own.ends_with(&guard.detail)
        };
        let besides = scenario.guards.iter().find(is_other).map(|guard| format!("Besides: {}", guard.detail));
        let sentences = [Some(describe_hold(reason, cx.now)), besides, scenario.remedy()];
        Some(sentences.into_iter().flatten().collect::<Vec<_>>().join(". "))
    };
    let mut down = cx.down_services();
    down.sort_by_key(|service| service.state);
    if down.iter().all(|service| service.state != State::Blocked)
        && let Some(text) = common_value(down.iter().map(|service| reason(service)))
        && let Some(rest) = text.strip_prefix("confirming")
    {
        return vec![Line::new(Tone::Plain, format!("Confirming{rest}."))];
    }
    let mut lines = Vec::new();
    for cause in down.extract_if(.., |service| causes.contains(service.name)) {
        let Some(reason) = reason(cause) else { continue };
        let text = format!("{}: {reason}.{}", cause.name, cx.describe_dependents(cause.name));
        let link = Link { text: format!("Decide on {}", cause.name), href: cx.service_href(cause.name) };
        lines.push(Line { link: Some(link), ..Line::new(Tone::Bad, text) });
    }
    let items = down.into_iter().filter_map(|service| {
        let tone = if service.state == State::Blocked { Tone::Bad } else { Tone::Plain };
        Some((tone, service.name, reason(service)?))
    });
    truncate_lines(lines).into_iter().chain(merge_alike(items.collect())).collect()
}

/// Returns the reasons that services could not be failed over now. An outage on the page has priority.
pub(super) fn unprotected(cx: &Inputs<'_>) -> Vec<Line> {
    let is_quiet = cx.target.incident.is_none() && cx.services.iter().all(|service| !service.is_down());
    if !is_quiet {
        return Vec::new();
    }
    let detail = |service: &Service<'_>| {
        let why = service.unprotected?;
        // Those that only inherit a missing standby share one line, so that the button which restores it stays in sight.
        let mut standbys = service.placement.into_iter().flat_map(|placement| &placement.standbys);
        let only_waits = cx.services.len() > 1
            && !service.scenario.after.is_empty()
            && why.reason == Reason::NeedsReprotect
            && service.placement.is_some()
            && standbys.all(|standby| standby.state == StandbyState::Ready);
        Some(if only_waits { "it would wait for a service that is unprotected".to_owned() } else { why.detail.clone() })
    };
    merge_alike(cx.services.iter().filter_map(|service| Some((Tone::Warn, service.name, detail(service)?))).collect())
}

pub(super) fn daemon(cx: &Inputs<'_>) -> Vec<Line> {
    let status = cx.status;
    if cx.viewer.link.is_some() || cx.target.service.is_some() || cx.target.is_wall() {
        return Vec::new();
    }
    let leader = status.members.as_ref().and_then(|members| members.leader.as_ref());
    let leader = leader.map(|name| format!(" {name} leads.")).unwrap_or_default();
    let button = match &status.paused_by {
        None => cx
            .button("Pause everything", &"", OperatorCommand::Pause)
            .map(|pause| pause.with_warning("No failover starts until somebody resumes.")),
        Some(by) => {
            if cx.can_resume(by) {
                cx.button("Resume", &fingerprint(by), OperatorCommand::Resume)
            } else {
                None
            }
        }
    };
    let summary = Line::new(Tone::Plain, format!("{} is in mode {}.{leader}", status.name, status.mode));
    let names: PlanNames<'_> = status.readiness.iter().map(|plan| &plan.plan).collect();
    let is_explained = |plan| names.generated(plan).is_some_and(|generated| status.is_exposed(generated.service));
    let unready =
        status.readiness.iter().filter(|plan| plan.verdict != Readiness::Ready && !is_explained(&plan.plan)).count();
    let unready = (unready > 0).then(|| Line {
        link: cx.link("Readiness", "/readiness"),
        ..Line::new(Tone::Warn, format!("Plans that are not ready or could not be checked: {unready}."))
    });
    [summary.with_buttons(button)].into_iter().chain(unready).collect()
}

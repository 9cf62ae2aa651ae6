//! Output for regional events and their approval requests.

use std::fmt::Write as _;

use crate::cli::render::style::{Style, Tone, sanitize};
use crate::cli::render::time::{format_span, relative, table_time, timestamp};
use kernel::model::{WallTime, time_format};
use kernel::report::request_text::{count_services, describe_loss, describe_request, describe_unready, list_names};
use kernel::report::view::{EventView, MemberState, RequestView, RequestedLoss, StatusView, StopKind};

/// Maximum number of services in the table of a request. The lines below it cover all of them.
const MAX_REQUEST_ROWS: usize = 40;
/// Maximum number of groups of stopped runs shown.
const MAX_GROUPS: usize = 4;

/// Renders one line for each event in which several services are down.
pub(super) fn render_headlines(view: &StatusView, now: WallTime, style: &Style, with_names: bool) -> String {
    let mut text = String::new();
    for event in &view.events {
        let region = event.region.as_ref().map_or("Several services", |region| region.as_str());
        let names = event.services.iter().map(|service| service.as_str());
        let names = if with_names { format!(": {}", list_names(names)) } else { String::new() };
        // An older daemon does not name its events.
        let name = if event.name.as_str().is_empty() { String::new() } else { format!(" ({})", event.name) };
        let (count, since) = (event.services.len(), timestamp(now, event.since));
        let line = format!("{region} is DOWN since {since}: {count} services{names}{name}");
        let _ = writeln!(text, "{}", style.paint(Tone::Bad, &sanitize(&line)));
    }
    text
}

/// Renders the list of events.
pub(crate) fn render_events(events: &[EventView], now: WallTime, style: &Style) -> String {
    if events.is_empty() {
        return "No regional events.\n".to_owned();
    }
    let mut table = style.table(&["EVENT", "SEV", "REGION", "SERVICES", "SINCE", "ALL BACK", "ENDED"]);
    for event in events {
        let time = |at: Option<WallTime>| at.map_or("-".to_owned(), |at| table_time(style, now, at));
        table.add_row([
            style.cell(if event.ended.is_some() { Tone::Head } else { Tone::Bad }, event.name.as_str()),
            style.cell(Tone::Plain, event.severity.as_ref().map_or("-", |severity| severity.0.as_str())),
            style.cell(Tone::Plain, event.region.as_ref().map_or("-", |region| region.as_str())),
            style.cell(Tone::Plain, event.services.len().to_string()),
            style.cell(Tone::Plain, table_time(style, now, event.since)),
            style.cell(Tone::Plain, time(event.all_back)),
            style.cell(Tone::Plain, time(event.ended)),
        ]);
    }
    style.fit(table, &[6, 1, 5])
}

/// Renders one event with the state of each service.
pub(crate) fn render_event(event: &EventView, status: &StatusView, now: WallTime, style: &Style) -> String {
    let region = event.region.as_ref().map(|region| format!(" in {region}")).unwrap_or_default();
    let services = count_services(event.services.len());
    let title = format!("{}: {services}{region}, down since {}", event.name, timestamp(now, event.since));
    let mut lines = vec![event.acknowledged_by.as_ref().map(|by| format!("acknowledged by {by}"))];
    lines.extend(event.responses.iter().map(|response| {
        let verb = if response.approved { "approved" } else { "denied" };
        let (services, at) = (count_services(response.services), timestamp(now, response.at));
        Some(format!("{services} {verb} by {}, {at}", response.by))
    }));
    lines.push(event.all_back.map(|at| format!("all back {}", timestamp(now, at))));
    lines.push(event.ended.map(|at| format!("ended {}", timestamp(now, at))));
    let mut text = format!("{}\n", style.paint(Tone::Head, &sanitize(&title)));
    for line in lines.into_iter().flatten() {
        let _ = writeln!(text, "  {}", sanitize(&line));
    }
    let mut table = style.table(&["WAVE", "SERVICE", "SEV", "STATE", "BACK", "INCIDENT"]);
    for member in &event.members {
        let tone = match member.state {
            MemberState::Back => Tone::Good,
            MemberState::Approved | MemberState::Moving => Tone::Warn,
            MemberState::Down | MemberState::Asked | MemberState::Denied | MemberState::Stopped => Tone::Bad,
        };
        table.add_row([
            style.cell(Tone::Plain, member.wave.to_string()),
            style.cell(Tone::Head, member.service.as_str()),
            style.cell(Tone::Plain, member.severity.to_string()),
            style.cell(tone, member.state.to_string()),
            style.cell(Tone::Plain, member.back.map_or("-".to_owned(), |at| relative(now, at))),
            style.cell(Tone::Plain, member.incident.as_str()),
        ]);
    }
    let _ = write!(text, "\n{}", style.fit(table, &[2, 5]));
    status.requests_of(&event.name).for_each(|request| text.push_str(&render_request_hint(request, now, style)));
    text
}

/// Renders what an approver confirms: each service with its plan and loss, and then the consequences for all.
pub(crate) fn render_request(request: &RequestView, now: WallTime, style: &Style) -> String {
    let mut table = style.table(&["WAVE", "SERVICE", "SEV", "BACK AFTER", "RTO ENDS", "LOSS"]);
    for entry in request.services.iter().take(MAX_REQUEST_ROWS) {
        let (tone, loss) = match entry.loss {
            RequestedLoss::Within => match entry.impact.loss {
                Some(loss) => (Tone::Plain, format_span(loss.get())),
                None if entry.impact.promotes.is_empty() => (Tone::Plain, "-".to_owned()),
                None => (Tone::Warn, "not measured".to_owned()),
            },
            RequestedLoss::Above(loss) => (Tone::Bad, format!("{}, above the RPO", format_span(loss.get()))),
            RequestedLoss::Unknown => (Tone::Bad, "UNKNOWN".to_owned()),
        };
        table.add_row([
            style.cell(Tone::Plain, entry.wave.to_string()),
            style.cell(Tone::Head, entry.service.as_str()),
            style.cell(Tone::Plain, entry.severity.to_string()),
            style.cell(Tone::Plain, format_span(entry.back_in.get())),
            style.cell(Tone::Plain, relative(now, entry.deadline)),
            style.cell(tone, loss),
        ]);
    }
    let mut text = format!("{}\n{}", style.paint(Tone::Head, &sanitize(&question(request))), style.fit(table, &[2, 4]));
    if let more @ 1.. = request.services.len().saturating_sub(MAX_REQUEST_ROWS) {
        let _ = writeln!(text, "and {more} more: `failoverd events {}`", request.event);
    }
    for line in describe_request(request, now) {
        let _ = writeln!(text, "{}", sanitize(&line));
    }
    text + &render_unready(request, style)
}

fn question(request: &RequestView) -> String {
    let to = request.to.as_ref().map(|region| format!(" to {region}")).unwrap_or_default();
    let (event, services) = (&request.event, count_services(request.service_count()));
    match &request.denied_by {
        Some(by) => format!("{event}: denied by {by}. Fail over {services}{to} after all?"),
        None => format!("{event}: Fail over {services}{to}?"),
    }
}

/// Renders a line for each plan of the request that is not ready.
pub(crate) fn render_unready(request: &RequestView, style: &Style) -> String {
    describe_unready(&request.not_ready).iter().map(|line| style.paint(Tone::Bad, &sanitize(line)) + "\n").collect()
}

/// Renders a request in brief, with the commands that respond to it.
pub(crate) fn render_request_hint(request: &RequestView, now: WallTime, style: &Style) -> String {
    let (event, duration) = (&request.event, format_span(request.duration.get()));
    let until = request.until.map(|until| format!(" Answer by {}.", time_format::format_deadline(now, until)));
    let deny = if request.denied_by.is_some() { String::new() } else { format!(" or `failoverd deny {event}`") };
    let loss = describe_loss(request.services.iter().map(|entry| &entry.impact));
    let summary =
        format!("→ {}{loss} All back about {duration} later.{}", question(request), until.unwrap_or_default());
    let (summary, commands) = (sanitize(&summary), format!("  `failoverd approve {event}`{deny}"));
    let unready = render_unready(request, style);
    format!("{}\n{unready}{}\n", style.paint(Tone::Warn, &summary), style.paint(Tone::Warn, &commands))
}

/// Renders one line for each group of runs that wait for the same reason, with the command that handles it.
pub(crate) fn render_stopped_groups(view: &StatusView, style: &Style) -> String {
    let mut text = String::new();
    for group in view.stopped_groups().iter().filter(|group| group.steps.len() > 1).take(MAX_GROUPS) {
        let (state, verb) = if group.kind == StopKind::Approval { ("wait", "approve") } else { ("stopped", "retry") };
        let (count, step, run) = (group.steps.len(), &group.step, &group.steps[0].run);
        let reason = sanitize(&group.reason);
        let hint = format!("→ {count} runs {state} at {step}: {reason}\n  `failoverd step {verb} {step} --like {run}`");
        let _ = writeln!(text, "{}", style.paint(Tone::Warn, &hint));
    }
    text
}

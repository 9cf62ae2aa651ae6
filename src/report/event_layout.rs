//! Lays out the report on a regional event: its figures, and a lane for each service.

use serde::Serialize;

use kernel::model::WallTime;
use kernel::model::time_format::format_span;
use kernel::report::view::{EventMember, EventView, MemberState};

/// One service. Positions and widths are in percent of the event's duration.
#[derive(Serialize)]
pub(super) struct Lane<'a> {
    member: &'a EventMember,
    state: String,
    down_for: String,
    since: f64,
    waited: f64,
    started: f64,
    ran: f64,
}

/// Returns the time at which a service was back. A prediction is not reported.
fn back(member: &EventMember) -> Option<WallTime> {
    if member.state == MemberState::Back { member.back } else { None }
}

pub(super) fn lanes(event: &EventView, now: WallTime) -> Vec<Lane<'_>> {
    let end = event.members.iter().map(|member| back(member).unwrap_or(now)).max().unwrap_or(now);
    let total = end.since(event.since).as_secs_f64().max(0.001);
    let percent = |from: WallTime, to: WallTime| (to.since(from).as_secs_f64() * 1000.0 / total).round() / 10.0;
    let mut lanes = Vec::new();
    for member in &event.members {
        let end = back(member).unwrap_or(now);
        let started = match member.starts {
            Some(at) if member.run.is_some() => at.min(end),
            _ => end,
        };
        lanes.push(Lane {
            member,
            state: member.state.to_string(),
            down_for: format_span(end.since(member.since)),
            since: percent(event.since, member.since),
            waited: percent(member.since, started),
            started: percent(event.since, started),
            ran: percent(started, end),
        });
    }
    lanes
}

pub(super) fn figures(event: &EventView) -> [(&'static str, String); 4] {
    let after = |at: Option<WallTime>| at.map_or("–".to_owned(), |at| format_span(at.since(event.since)));
    let times: Vec<WallTime> = event.members.iter().filter_map(back).collect();
    let all_back = if times.len() == event.members.len() { times.iter().max().copied() } else { None };
    [
        ("Services back", format!("{} of {}", times.len(), event.members.len())),
        ("First answer after", after(event.responses.first().map(|response| response.at))),
        ("First back after", after(times.iter().min().copied())),
        ("All back after", after(all_back)),
    ]
}

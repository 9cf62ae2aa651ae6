//! The timeline, in sentences. What happens to many services of an event is one entry.

use std::collections::{HashMap, HashSet};

use serde::Serialize;

use super::elements::{Tone, likeness, mask_service};
use super::inputs::{Inputs, incident_subject};
use super::runs::episode::Planned;
use crate::console::snapshot::{MAX_RECORDS, SHOW_FINISHED_FOR};
use crate::report::sentences::{Kind, sentence};
use kernel::model::time_format::format_clock_seconds;
use kernel::model::{RunResult, WallTime};
use kernel::report::part_names::step_title;

/// Maximum number of entries on the overview, and on the page of an event or a service.
const MAX_ENTRIES: [usize; 2] = [8, 30];

#[derive(Serialize)]
pub(super) struct TimelineEntry {
    at: WallTime,
    clock: String,
    subject: String,
    text: String,
    tone: Tone,
}

struct Group<'a> {
    at: WallTime,
    /// The position in its incident's timeline, which orders entries of the same time.
    position: usize,
    kind: Kind,
    text: String,
    service: &'a str,
    count: usize,
}

/// Returns the newest entries, newest first.
pub(super) fn entries(cx: &Inputs<'_>) -> Vec<TimelineEntry> {
    let incidents = cx.incidents();
    let runs = cx.snapshot.records.runs.iter().chain(cx.status.active_runs());
    let runs: HashMap<_, _> = runs.map(|run| (&run.id, run)).collect();
    let mut groups: HashMap<_, Group<'_>> = HashMap::new();
    for incident in &incidents {
        let (service, event) = (incident_subject(incident), incident.event_name());
        let run = incident.run.as_ref().and_then(|id| runs.get(id));
        let title = |id: &str| {
            run.and_then(|run| Some(step_title(run, run.steps.iter().find(|step| step.name.as_str() == id)?)))
        };
        let mut repetitions: HashMap<u64, usize> = HashMap::new();
        for (position, line) in incident.timeline.iter().enumerate() {
            let (kind, text) = sentence(&line.text, title);
            // An answer also acknowledges.
            let is_implied = line.text.starts_with("acknowledged by ")
                && incident.timeline.get(position + 1).is_some_and(|next| next.at == line.at);
            if kind == Kind::Detail || is_implied {
                continue;
            }
            let key = likeness(&text, service);
            let repetition = *repetitions.entry(key).and_modify(|count| *count += 1).or_default();
            let new = Group { at: line.at, position, kind, text, service, count: 0 };
            let group = groups.entry((event.clone(), key, repetition)).or_insert(new);
            // Something begins with its first service, and has succeeded with its last.
            group.at = if kind == Kind::Success { group.at.max(line.at) } else { group.at.min(line.at) };
            group.count += 1;
        }
    }
    let mut groups: Vec<Group<'_>> = groups.into_values().chain(planned_runs(cx)).collect();
    groups.sort_unstable_by(|a, b| (b.at, b.position, a.service, &a.text).cmp(&(a.at, a.position, b.service, &b.text)));
    let is_sample = cx.snapshot.records.incidents.len() >= MAX_RECORDS && cx.services.len() > MAX_RECORDS;
    let entry = |group: Group<'_>| {
        let (subject, text) = match group.count {
            1 if cx.services.len() == 1 => (String::new(), group.text),
            1 => (format!("{}:", group.service), group.text),
            count => {
                let bound = if is_sample { "At least " } else { "" };
                (format!("{bound}{count} services:"), for_several(&group.text, group.service))
            }
        };
        let tone = match group.kind {
            Kind::Problem => Tone::Bad,
            Kind::Progress => Tone::Busy,
            Kind::Success => Tone::Good,
            Kind::Note | Kind::Detail => Tone::Plain,
        };
        TimelineEntry { at: group.at, clock: format_clock_seconds(cx.now, group.at), subject, text, tone }
    };
    groups.into_iter().take(MAX_ENTRIES[usize::from(!cx.is_overview())]).map(entry).collect()
}

/// Rewrites a sentence about one service for all that it applies to.
fn for_several(text: &str, service: &str) -> String {
    mask_service(text, service).replace("*-", "").replace('*', "each")
}

/// Returns the switchovers and reprotects, which belong to no incident.
fn planned_runs<'a>(cx: &Inputs<'a>) -> Vec<Group<'a>> {
    let mut groups: Vec<Group<'a>> = Vec::new();
    // The newest group of each sentence, with its services.
    let mut newest: HashMap<String, (usize, HashSet<&str>)> = HashMap::new();
    for run in cx.snapshot.records.runs.iter().rev().filter(|run| cx.shows_run(run)) {
        let Some((planned, service)) = Planned::of(run).zip(cx.fleet.of_scenario(&run.scenario)) else { continue };
        let region = run.scenario.as_str().rsplit_once("-to-").map_or("the other region", |(_, to)| to);
        let (kind, text) = match (planned, run.result) {
            (Planned::Switchover, None) => (Kind::Progress, format!("The switchover to {region} began.")),
            (Planned::Switchover, Some(RunResult::Done)) => (Kind::Success, format!("Switched over to {region}.")),
            (Planned::Switchover, Some(_)) => (Kind::Problem, format!("The switchover to {region} was aborted.")),
            (Planned::Reprotect, None) => (Kind::Progress, format!("The reprotect of {region} began.")),
            (Planned::Reprotect, Some(RunResult::Done)) => (Kind::Success, format!("{region} is a standby again.")),
            (Planned::Reprotect, Some(_)) => (Kind::Problem, format!("The reprotect of {region} was aborted.")),
        };
        let at = run.ended.unwrap_or(run.started);
        if let Some((index, services)) = newest.get_mut(&text)
            && at.since(groups[*index].at) < SHOW_FINISHED_FOR
            && services.insert(service.name)
        {
            let group = &mut groups[*index];
            (group.at, group.count) = (group.at.max(at), group.count + 1);
        } else {
            newest.insert(text.clone(), (groups.len(), HashSet::from([service.name])));
            groups.push(Group { at, position: 0, kind, text, service: service.name, count: 1 });
        }
    }
    groups
}

//! The Gantt chart: services as rows in their waves, predicted against actual, with the steps of each run inside its
//! row. A large outage has a row for each wave, and one for each of the worst services.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use serde::Serialize;

use super::controls::{only_stopped_step, run_buttons, step_buttons};
use super::episode::{Episode, Planned};
use crate::console::live::elements::{Button, Tone, round_percent};
use crate::console::live::figures::all_back;
use crate::console::live::fleet::{Service, State};
use crate::console::live::inputs::Inputs;
use crate::console::snapshot::SHOW_FINISHED_FOR;
use crate::report::sentences::without_credentials;
use kernel::model::time_format::{format_clock_seconds, format_span, format_whole_seconds};
use kernel::model::{RunId, RunResult, WallTime};
use kernel::report::part_names::{awaited_region, step_title};
use kernel::report::run_schedule::{
    Period, ScheduledStep, expected_end, is_clean_up, is_due, is_stopped, needs_operator, schedule,
};
use kernel::report::view::{RunView, StepStateView};
use kernel::wording::names::plan_phrase;

/// Up to this many services each have a row.
const MAX_ROWS: usize = 20;
/// With more services, the number of rows for waves and for the worst services.
const MAX_WAVE_ROWS: usize = 8;
const WORST_ROWS: usize = 6;
/// Runs are shown with their steps if there are at most this many.
const MAX_OPEN_RUNS: usize = 2;
const MAX_TICKS: i64 = 7;
const TICK_SECONDS: [i64; 14] = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 21_600, 86_400];

#[derive(Serialize)]
pub(in crate::console::live) struct Gantt {
    title: &'static str,
    pub(in crate::console::live) summary: String,
    /// True if no run has started.
    is_forecast: bool,
    objective: Option<String>,
    ticks: Vec<Tick>,
    now: Option<f64>,
    back: Option<f64>,
    groups: Vec<Group>,
}

impl Gantt {
    pub(in crate::console::live) fn buttons(&self) -> impl Iterator<Item = &Button> {
        let rows = self.groups.iter().flat_map(|group| &group.rows);
        rows.flat_map(|row| row.buttons.iter().chain(row.steps.iter().flat_map(|step| &step.buttons)))
    }
}

#[derive(Serialize)]
struct Tick {
    x: f64,
    label: String,
}

#[derive(Serialize)]
struct Group {
    title: String,
    rows: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    key: String,
    name: String,
    href: Option<String>,
    tone: Tone,
    state: String,
    time: String,
    track: Track,
    is_open: bool,
    about: String,
    steps: Vec<Step>,
    buttons: Vec<Button>,
}

#[derive(Serialize)]
struct Step {
    name: String,
    title: String,
    tone: Tone,
    state: &'static str,
    time: String,
    track: Track,
    /// Details of a step that is in progress or has failed.
    details: Vec<String>,
    /// The last lines of the output of a job.
    output: String,
    is_point_of_no_return: bool,
    buttons: Vec<Button>,
}

/// The marks of a row, in percent of the axis.
#[derive(Default, Serialize)]
struct Track {
    predicted: Option<Bar>,
    actual: Option<Bar>,
    remaining: Option<Bar>,
    no_return: Option<f64>,
    deadline: Option<f64>,
}

#[derive(Serialize)]
struct Bar {
    x: f64,
    width: f64,
}

/// A run, or a service that waits for one.
struct ChartEntry<'a> {
    name: &'a str,
    service: Option<&'a Service<'a>>,
    run: Option<&'a RunView>,
    wave: usize,
    state: State,
    /// The part that has happened, and the part that is expected.
    actual: Option<Period>,
    remaining: Option<Period>,
    /// The start of its outage and the end of its RTO.
    outage: Option<Period>,
}

/// The time axis. Its ends are whole ticks, so that the bars move only now and then.
struct Axis {
    from: WallTime,
    to: WallTime,
    tick_ms: i64,
}

impl Axis {
    fn new(from: WallTime, to: WallTime) -> Self {
        let length = (to.0 - from.0).max(1);
        let mut ticks = TICK_SECONDS.into_iter().map(|seconds| seconds * 1000);
        let tick_ms = ticks.find(|tick| length / tick < MAX_TICKS).unwrap_or(length / MAX_TICKS + 1);
        let floor = |at: WallTime| at.0 - at.0.rem_euclid(tick_ms);
        Self { from: WallTime(floor(from)), to: WallTime(floor(to.max(from)) + tick_ms), tick_ms }
    }

    fn x(&self, at: WallTime) -> f64 {
        round_percent(at.since(self.from).as_secs_f64() * 100.0 / self.to.since(self.from).as_secs_f64())
    }

    fn mark(&self, at: WallTime) -> Option<f64> {
        (self.from..=self.to).contains(&at).then(|| self.x(at))
    }

    fn bar(&self, (start, end): Period) -> Bar {
        Bar { x: self.x(start), width: (self.x(end) - self.x(start)).max(0.75) }
    }

    fn ticks(&self) -> Vec<Tick> {
        let times = (0..).map(|index| WallTime(self.from.0 + index * self.tick_ms)).take_while(|at| *at <= self.to);
        let format = match self.tick_ms {
            ..60_000 => "%H:%M:%S",
            86_400_000.. => "%-d %b",
            _ => "%H:%M",
        };
        let label =
            |at: WallTime| jiff::Timestamp::from_millisecond(at.0).unwrap_or_default().strftime(format).to_string();
        times.map(|at| Tick { x: self.x(at), label: label(at) }).collect()
    }
}

fn run_entry<'a>(cx: &Inputs<'a>, run: &'a RunView) -> ChartEntry<'a> {
    let service = cx.fleet.of_scenario(&run.scenario);
    let state = match run.result {
        Some(RunResult::Done) => State::Back,
        Some(RunResult::Aborted) => State::Blocked,
        None if is_stopped(run) => State::Stopped,
        None => State::Moving,
    };
    let own = service.filter(|service| service.run.is_some_and(|own| own.id == run.id));
    let end = || own.and_then(|service| service.expected_back).unwrap_or_else(|| expected_end(run, cx.now));
    ChartEntry {
        name: service.map_or(run.scenario.as_str(), |service| service.name),
        service,
        run: Some(run),
        wave: service.map_or(1, |service| service.wave),
        state,
        actual: Some((run.started, run.ended.unwrap_or(cx.now))),
        remaining: (state == State::Moving).then(|| (cx.now, end().max(cx.now))),
        outage: (!run.planned && run.drill_on.is_none()).then_some((run.outage_start, run.deadline)),
    }
}

fn entries<'a>(cx: &Inputs<'a>) -> Vec<ChartEntry<'a>> {
    let records = &cx.snapshot.records;
    let finished: HashSet<&RunId> = records.runs.iter().filter(|run| run.ended.is_some()).map(|run| &run.id).collect();
    let active = cx.status.active_runs().iter().filter(|run| !finished.contains(&run.id) && cx.shows_run(run));
    let active = active.filter(|run| !is_clean_up(run));
    let episode = Episode::of(cx);
    let mut entries: Vec<ChartEntry<'a>> = active.map(|run| run_entry(cx, run)).collect();
    if matches!(episode, Episode::Switchover { .. }) {
        // A service that has moved counts as done while its old region becomes a standby.
        let is_reprotect = |entry: &ChartEntry<'_>| entry.run.and_then(Planned::of) == Some(Planned::Reprotect);
        entries.retain(|entry| entry.state == State::Stopped || !is_reprotect(entry));
    }
    let is_outage = matches!(episode, Episode::Outage { .. });
    let mut listed: HashSet<&str> =
        entries.iter().filter(|entry| !is_outage || entry.outage.is_some()).map(|entry| entry.name).collect();
    let is_recent = |at: WallTime| !cx.is_overview() || cx.now.since(at) < SHOW_FINISHED_FOR;
    for run in records.runs.iter().filter(|run| run.ended.is_some_and(is_recent) && cx.shows_run(run)) {
        let entry = run_entry(cx, run);
        // An earlier run does not stand in for a service that is down now.
        let is_superseded = |service: &Service<'_>| service.is_down() && service.state != State::Blocked;
        let is_relevant = episode.includes(run, entry.service);
        if is_relevant && !entry.service.is_some_and(is_superseded) && listed.insert(entry.name) {
            entries.push(entry);
        }
    }
    for service in cx.services.iter().copied().filter(|service| !listed.contains(service.name)) {
        let (name, wave, member) = (service.name, service.wave, service.member);
        let entry = ChartEntry {
            name,
            service: Some(service),
            run: None,
            wave,
            state: service.state,
            actual: None,
            remaining: None,
            outage: None,
        };
        if service.is_down() && service.scenario.plan.is_some() {
            let start = |end: WallTime| {
                member
                    .and_then(|member| Some(member.starts? + cx.now.since(cx.status.at)))
                    .unwrap_or(end.minus(service.scenario.budget.get()))
            };
            let remaining = service.expected_back.map(|end| (start(end).max(cx.now), end));
            entries.push(ChartEntry { remaining, outage: service.rto_period(), ..entry });
        } else if !is_outage && service.switching_to().is_some() {
            entries.push(ChartEntry { state: State::Queued, ..entry });
        } else if let Some(member) = member.filter(|member| member.run.is_some() && member.back.is_some_and(is_recent))
        {
            // Its run is not among the newest of a large outage.
            let outage = Some((member.since, member.since + service.scenario.rto.get()));
            entries.push(ChartEntry { state: State::Back, actual: member.starts.zip(member.back), outage, ..entry });
        }
    }
    entries
}

fn span(periods: impl Iterator<Item = Period>) -> Option<Period> {
    periods.reduce(|(start, end), (other_start, other_end)| (start.min(other_start), end.max(other_end)))
}

pub(in crate::console::live) fn gantt(cx: &Inputs<'_>, has_stopped_lines: bool) -> Option<Gantt> {
    let mut entries = entries(cx);
    entries.sort_by_key(|entry| (entry.wave, entry.name));
    let (start, mut end) = span(entries.iter().flat_map(|entry| entry.actual.into_iter().chain(entry.remaining)))?;
    for run in entries.iter().take(MAX_ROWS).filter_map(|entry| entry.run) {
        let steps = schedule(run, cx.now);
        end = steps.iter().fold(end, |end, step| end.max(step.predicted.1).max(step.expected.1));
    }
    // The outage's start and the RTO are on the axis unless they would squeeze the bars.
    let length = end.since(start).max(Duration::from_secs(5));
    let outages = || entries.iter().filter_map(|entry| entry.outage);
    let since = outages().map(|(since, _)| since).min();
    let from = since.filter(|since| start.since(*since) < length / 2).map_or(start, |since| since.min(start));
    let deadline = outages().map(|(_, deadline)| deadline).min();
    let axis =
        Axis::new(from, deadline.filter(|at| *at < end + length).map_or(end, |at| at.max(end)).max(start + length));

    let stopped = entries.iter().filter(|entry| entry.state == State::Stopped).count();
    let is_open = |entry: &ChartEntry<'_>| {
        entries.len() <= MAX_OPEN_RUNS
            || (entry.state == State::Stopped && !has_stopped_lines && stopped <= MAX_OPEN_RUNS)
    };
    let to_row = |entry: &ChartEntry<'_>| row(cx, &axis, entry, is_open(entry));
    let mut waves: BTreeMap<usize, Vec<&ChartEntry<'_>>> = BTreeMap::new();
    for entry in &entries {
        waves.entry(entry.wave).or_default().push(entry);
    }
    let groups = if entries.len() <= MAX_ROWS {
        let title = |wave: usize| if waves.len() > 1 { format!("Wave {wave}") } else { String::new() };
        let group = |(wave, entries): (&usize, &Vec<&ChartEntry<'_>>)| Group {
            title: title(*wave),
            rows: entries.iter().map(|entry| to_row(entry)).collect(),
        };
        waves.iter().map(group).collect()
    } else {
        let waves: Vec<Vec<&ChartEntry<'_>>> = waves.into_values().collect();
        let merged = waves.chunks(waves.len().div_ceil(MAX_WAVE_ROWS)).map(|chunk| wave_row(&axis, &chunk.concat()));
        let mut worst: Vec<&ChartEntry<'_>> = entries.iter().filter(|entry| entry.state < State::Back).collect();
        worst.retain(|entry| entry.run.is_some() || entry.state == State::Blocked);
        worst.sort_by_key(|entry| (entry.state, entry.outage.map(|(_, deadline)| deadline)));
        let rows: Vec<Row> = worst.into_iter().take(WORST_ROWS).map(to_row).collect();
        let worst = (!rows.is_empty()).then(|| Group { title: "Most urgent".into(), rows });
        [Group { title: String::new(), rows: merged.collect() }].into_iter().chain(worst).collect()
    };

    let down = cx.down_services();
    let done = entries.iter().filter(|entry| entry.state == State::Back).count();
    let finished = if done == entries.len() { span(entries.iter().filter_map(|entry| entry.actual)) } else { None };
    let back = if down.is_empty() { finished.map(|(_, at)| at) } else { all_back(&down) };
    let is_forecast = entries.iter().all(|entry| entry.actual.is_none());
    let all = if deadline.is_some() { "All back" } else { "Ended" };
    // While services are down, the figures above give that time, with what it depends on.
    let ending =
        back.filter(|_| down.is_empty()).map(|at| format!(" {all} at {} UTC.", format_clock_seconds(cx.now, at)));
    let ending = ending.unwrap_or_default();
    Some(Gantt {
        title: match Episode::of(cx) {
            _ if is_forecast => "Forecast",
            Episode::Switchover { .. } => "Switchover",
            _ => "Runs",
        },
        summary: if is_forecast {
            ending.trim().to_owned()
        } else {
            format!("{done} of {} done.{ending}", entries.len())
        },
        is_forecast,
        objective: deadline.map(|at| format!("RTO, first at {}", cx.format_clock(at))),
        ticks: axis.ticks(),
        now: if done < entries.len() { axis.mark(cx.now) } else { None },
        back: back.and_then(|at| axis.mark(at)),
        groups,
    })
}

/// Waiting for one's turn is the normal course of a failover, so it does not stand out in the chart.
fn row_tone(state: State) -> Tone {
    if state == State::Queued { Tone::Plain } else { state.tone() }
}

fn empty_row(name: String, tone: Tone, state: String, track: Track) -> Row {
    Row {
        key: name.clone(),
        name,
        href: None,
        tone,
        state,
        time: String::new(),
        track,
        is_open: false,
        about: String::new(),
        steps: Vec::new(),
        buttons: Vec::new(),
    }
}

/// Returns one row for all entries of one or several waves.
fn wave_row(axis: &Axis, entries: &[&ChartEntry<'_>]) -> Row {
    let name = match (entries.first().map_or(1, |entry| entry.wave), entries.last().map_or(1, |entry| entry.wave)) {
        (first, last) if first == last => format!("Wave {first}"),
        (first, last) => format!("Waves {first}–{last}"),
    };
    let count = |state: State| entries.iter().filter(|entry| entry.state == state).count();
    let shown = [State::Stopped, State::Moving].into_iter().find(|state| count(*state) > 0);
    let shown = shown.or_else(|| entries.iter().map(|entry| entry.state).min()).unwrap_or(State::Back);
    let predicted = entries.iter().filter_map(|entry| {
        let (start, _) = entry.actual?;
        Some((start, start + entry.service?.scenario.budget.get()))
    });
    let deadline = entries.iter().filter_map(|entry| entry.outage).map(|(_, deadline)| deadline).min();
    let track = Track {
        predicted: span(predicted).map(|period| axis.bar(period)),
        actual: span(entries.iter().filter_map(|entry| entry.actual)).map(|period| axis.bar(period)),
        remaining: span(entries.iter().filter_map(|entry| entry.remaining)).map(|period| axis.bar(period)),
        no_return: None,
        deadline: deadline.and_then(|at| axis.mark(at)),
    };
    let state = format!("{} {}", count(shown), shown.label());
    Row {
        time: format!("{} of {} back", count(State::Back), entries.len()),
        ..empty_row(name, row_tone(shown), state, track)
    }
}

fn row(cx: &Inputs<'_>, axis: &Axis, entry: &ChartEntry<'_>, is_open: bool) -> Row {
    let track = Track {
        actual: entry.actual.map(|period| axis.bar(period)),
        remaining: entry.remaining.map(|period| axis.bar(period)),
        deadline: entry.outage.and_then(|(_, deadline)| axis.mark(deadline)),
        ..Track::default()
    };
    let mut row = empty_row(entry.name.to_owned(), row_tone(entry.state), entry.state.label().to_owned(), track);
    row.href = match entry.service {
        Some(service) if cx.target.service.is_none() => Some(cx.service_href(service.name)),
        _ => None,
    };
    let Some(run) = entry.run else {
        row.time = entry.remaining.map(|(start, end)| format_whole_seconds(end.since(start))).unwrap_or_default();
        return row;
    };
    let steps = schedule(run, cx.now);
    let predicted_end = steps.iter().map(|step| step.predicted.1).max().unwrap_or(run.started);
    let point = steps.iter().find(|step| run.point_of_no_return.as_ref() == Some(&step.step.name));
    row.track.predicted = Some(axis.bar((run.started, predicted_end)));
    row.track.no_return = point.and_then(|step| axis.mark(step.expected.0));
    (row.tone, row.state) = run_state(cx, run);
    let elapsed = format_whole_seconds(run.ended.unwrap_or(cx.now).since(run.started));
    let drill = if run.drill_on.is_some() { "Drill of " } else { "" };
    Row {
        key: run.id.to_string(),
        name: format!("{drill}{}", entry.name),
        time: format!("{elapsed} of {}", format_whole_seconds(predicted_end.since(run.started))),
        is_open,
        about: format!(
            "{}{}, {}, {}.",
            objective(cx, run, entry),
            run.id,
            plan_phrase(&run.scenario, &run.plan),
            without_credentials(&run.trigger)
        ),
        steps: steps.iter().map(|step| step_row(cx, axis, run, step)).collect(),
        buttons: run_buttons(cx, run),
        ..row
    }
}

/// Returns the result of a run, or the step that it is at.
fn run_state(cx: &Inputs<'_>, run: &RunView) -> (Tone, String) {
    let stopped = run.steps.iter().find(|step| needs_operator(run, step));
    match (run.result, &run.verdict, stopped) {
        (Some(_), Some(verdict), _) => (Tone::Plain, verdict.to_string()),
        (Some(RunResult::Done), ..) => (Tone::Good, "done".into()),
        (Some(RunResult::Aborted), ..) => (Tone::Warn, "aborted".into()),
        (_, _, Some(step)) => (Tone::Bad, format!("stopped at {}", step_title(run, step))),
        _ if run.aborting_by.is_some() => (Tone::Warn, "aborting".into()),
        _ if run.paused_by.is_some() || cx.status.paused_by.is_some() => (Tone::Warn, "paused".into()),
        _ => (
            Tone::Busy,
            run.steps.iter().find(|step| is_due(run, step)).map_or("running".into(), |step| step_title(run, step)),
        ),
    }
}

fn objective(cx: &Inputs<'_>, run: &RunView, entry: &ChartEntry<'_>) -> String {
    let end = run.ended.unwrap_or(cx.now);
    match run.result {
        _ if entry.outage.is_none() => String::new(),
        Some(RunResult::Aborted) => "Not recovered by this run. ".into(),
        _ if end > run.deadline => format!("RTO missed by {}. ", format_whole_seconds(end.since(run.deadline))),
        Some(RunResult::Done) => format!("RTO met with {} to spare. ", format_whole_seconds(run.deadline.since(end))),
        None => format!("The RTO ends at {}. ", cx.format_clock(run.deadline)),
    }
}

fn step_row(cx: &Inputs<'_>, axis: &Axis, run: &RunView, scheduled: &ScheduledStep<'_>) -> Step {
    let ScheduledStep { step, predicted, expected: (start, end), has_begun } = *scheduled;
    let is_waiting = needs_operator(run, step);
    let is_deferred = awaited_region(run, step).is_some();
    let (tone, state) = match step.state {
        _ if is_waiting => (Tone::Bad, "stopped, needs you"),
        _ if is_deferred => (Tone::Plain, "when it returns"),
        StepStateView::Pending if is_due(run, step) => (Tone::Busy, "due"),
        StepStateView::Pending => (Tone::Plain, "not begun"),
        StepStateView::Observing => (Tone::Busy, "checking"),
        StepStateView::Waiting => (Tone::Warn, "waiting"),
        StepStateView::Applying => (Tone::Busy, "applying"),
        StepStateView::Verifying => (Tone::Busy, "verifying"),
        StepStateView::Done => (Tone::Good, "done"),
        StepStateView::AlreadyDone => (Tone::Good, "was done"),
        StepStateView::Failed if run.aborting_by.is_none() => (Tone::Plain, "failed, went on"),
        StepStateView::Parked | StepStateView::Failed => (Tone::Bad, "failed"),
        StepStateView::Skipped => (Tone::Plain, "skipped"),
        StepStateView::Compensated => (Tone::Plain, "undone"),
    };
    let is_at_top = || step.state == StepStateView::Parked && only_stopped_step(cx).is_some();
    let is_over = step.state.is_terminal() || run.ended.is_some();
    let estimate = format_span(step.estimate.get());
    let title = step_title(run, step);
    // A generated title says what the kind of its action does.
    let target =
        if title == step.name.as_str() { format!("{} {}", step.kind, step.target) } else { step.target.clone() };
    let details = [target, step.detail.clone()];
    Step {
        name: step.name.to_string(),
        title,
        tone,
        state,
        time: match (has_begun, is_over) {
            (false, _) => estimate,
            (true, true) => format!("{} of {estimate}", format_span(end.since(start))),
            (true, false) => format!("{} of {estimate}", format_whole_seconds(cx.now.since(start))),
        },
        track: Track {
            predicted: Some(axis.bar(predicted)),
            actual: has_begun.then(|| axis.bar((start, if is_over { end } else { cx.now }))),
            remaining: (!is_over).then(|| axis.bar((start.max(cx.now), end))),
            ..Track::default()
        },
        details: details
            .into_iter()
            .filter(|text| {
                (tone <= Tone::Busy || step.state == StepStateView::Failed) && !is_deferred && !text.is_empty()
            })
            .collect(),
        output: step.output.join("\n"),
        is_point_of_no_return: run.point_of_no_return.as_ref() == Some(&step.name),
        buttons: if is_waiting && !is_at_top() { step_buttons(cx, run, step) } else { Vec::new() },
    }
}

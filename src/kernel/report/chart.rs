//! The timeline chart of an incident: votes and steps as lanes of spans.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::journal::state::incident::Incident;
use crate::journal::state::run::{RunLedger, StepLedger, StepState};
use crate::model::text::without_output;
use crate::model::{Health, JournalEntry, StepEnd, StepName, VoteEvidence, WallTime};
use crate::report::chained_record::ChainLink;

/// Maximum number of lanes, to keep the chart readable.
const MAX_LANES: usize = 60;

/// The timeline chart of an incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Chart {
    /// The start of the time axis.
    pub from: WallTime,
    /// The end of the time axis.
    pub to: WallTime,
    /// The lanes, from top to bottom.
    pub lanes: Vec<Lane>,
    /// The reference points on the time axis.
    pub marks: Vec<Mark>,
    /// The number of omitted lanes.
    pub left_out: usize,
}

/// One row of the chart.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Lane {
    /// The lane's label.
    pub name: String,
    /// The kind of lane.
    pub kind: LaneKind,
    /// The lane's spans.
    pub spans: Vec<Span>,
}

/// The kind of data that a lane shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LaneKind {
    /// The votes of one vantage on one probe.
    Votes,
    /// A step of a run.
    Step,
}

/// A time interval in a lane.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Span {
    /// The start.
    pub from: WallTime,
    /// The end.
    pub to: WallTime,
    /// The display style.
    pub tone: Tone,
    /// The description.
    pub words: String,
}

/// The display style of a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Tone {
    /// An Up vote.
    Up,
    /// A Down vote.
    Down,
    /// An Unknown vote.
    Unknown,
    /// A completed step.
    Done,
    /// A step that failed or was undone.
    Failed,
    /// A step in progress.
    Busy,
    /// A step that stopped and waited for an operator.
    Parked,
}

/// A labeled point in time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Mark {
    /// The time.
    pub at: WallTime,
    /// The label.
    pub name: String,
}

pub(crate) fn build_chart(incident: &Incident, runs: &[&RunLedger], records: &[&ChainLink], until: WallTime) -> Chart {
    let end = incident.closed.unwrap_or(until).max(until);
    let mut lanes = vote_lanes(incident, records, end);
    for run in runs {
        let steps = run.plan.steps.iter().zip(&run.steps);
        lanes.extend(steps.filter_map(|(step, ledger)| step_lane(run, &step.name, ledger, records, end)));
    }
    let omitted = lanes.len().saturating_sub(MAX_LANES);
    lanes.truncate(MAX_LANES);
    let mut marks = vec![Mark { at: incident.outage_start, name: "first failed check".into() }];
    marks.push(Mark { at: incident.opened, name: "incident opened".into() });
    for run in runs {
        marks.push(Mark { at: run.started, name: format!("{} started", run.id) });
        marks.extend(run.ended.map(|(result, at)| Mark { at, name: format!("{} {result}", run.id) }));
    }
    marks.extend(incident.closed.map(|at| Mark { at, name: "incident closed".into() }));
    let length = end.since(incident.outage_start);
    let margin = (length / 20).max(std::time::Duration::from_millis(500));
    Chart { from: incident.outage_start.minus(margin), to: end + margin, lanes, marks, left_out: omitted }
}

/// Builds the vote lanes. A vote lasts from its record to the next record with a different vote.
fn vote_lanes(incident: &Incident, records: &[&ChainLink], end: WallTime) -> Vec<Lane> {
    let mut lanes: Vec<Lane> = Vec::new();
    for record in records.iter().map(|linked| &linked.record) {
        let (votes, since) = match &record.entry {
            JournalEntry::IncidentOpened { votes, .. } => (votes, incident.outage_start),
            JournalEntry::RunStarted { votes, .. } => (votes, record.at),
            _ => continue,
        };
        for vote in votes {
            add_vote(&mut lanes, vote, if vote.health == Health::Down { since } else { record.at }, end);
        }
    }
    lanes
}

fn add_vote(lanes: &mut Vec<Lane>, vote: &VoteEvidence, from: WallTime, end: WallTime) {
    let name = format!("{} by {}", vote.probe, vote.vantage);
    let tone = match vote.health {
        Health::Up => Tone::Up,
        Health::Down => Tone::Down,
        Health::Unknown => Tone::Unknown,
    };
    let span = Span { from, to: end, tone, words: vote.describe() };
    match lanes.iter_mut().find(|lane| lane.name == name) {
        Some(lane) => match lane.spans.last_mut() {
            Some(last) if last.tone == tone => {}
            Some(last) => {
                last.to = from.max(last.from);
                lane.spans.push(span);
            }
            None => lane.spans.push(span),
        },
        None => lanes.push(Lane { name, kind: LaneKind::Votes, spans: vec![span] }),
    }
}

/// Builds a step's lane from its intent (or its start, if it had none) to its end, including the times when it was
/// stopped.
fn step_lane(
    run: &RunLedger,
    step: &StepName,
    ledger: &StepLedger,
    records: &[&ChainLink],
    end: WallTime,
) -> Option<Lane> {
    let mut spans: Vec<Span> = Vec::new();
    let mut open: Option<(WallTime, Tone, String)> = None;
    for record in records.iter().map(|linked| &linked.record) {
        let (record_step, tone, label) = match &record.entry {
            JournalEntry::StepIntent { run: id, step: record_step, attempt, .. } if *id == run.id => {
                (record_step, Some(Tone::Busy), format!("{record_step}: attempt {attempt}"))
            }
            JournalEntry::StepParked { run: id, step: record_step, reason, .. } if *id == run.id => {
                (record_step, Some(Tone::Parked), format!("{record_step}: stopped: {}", without_output(reason)))
            }
            JournalEntry::StepUnparked { run: id, step: record_step, by, .. } if *id == run.id => {
                (record_step, Some(Tone::Busy), format!("{record_step}: retried by {by}"))
            }
            JournalEntry::CompensationIntent { run: id, step: record_step, .. } if *id == run.id => {
                (record_step, Some(Tone::Failed), format!("{record_step}: being undone"))
            }
            JournalEntry::StepEnded { run: id, step: record_step, end: result, took } if *id == run.id => {
                if *record_step == *step && open.is_none() {
                    open = Some((record.at.minus(*took), Tone::Busy, record_step.to_string()));
                }
                (record_step, None, describe_step_end(record_step, result))
            }
            JournalEntry::CompensationEnded { run: id, step: record_step, .. } if *id == run.id => {
                (record_step, None, format!("{record_step}: undone"))
            }
            _ => continue,
        };
        if record_step != step {
            continue;
        }
        if let Some((from, open_tone, open_label)) = open.take() {
            let is_end = tone.is_none() && open_tone == Tone::Busy;
            let (span_tone, label) =
                if is_end { (end_tone(&ledger.state), label.clone()) } else { (open_tone, open_label) };
            spans.push(Span { from, to: record.at, tone: span_tone, words: label });
        }
        open = tone.map(|tone| (record.at, tone, label));
    }
    if let Some((from, tone, label)) = open {
        spans.push(Span { from, to: end, tone, words: label });
    }
    (!spans.is_empty()).then(|| Lane { name: step.to_string(), kind: LaneKind::Step, spans })
}

fn describe_step_end(step: &StepName, result: &StepEnd) -> String {
    match result {
        StepEnd::Done { evidence, .. } => format!("{step}: done: {}", without_output(evidence)),
        StepEnd::Failed { reason } => format!("{step}: failed: {}", without_output(reason)),
        StepEnd::Skipped { by } => format!("{step}: skipped by {by}"),
    }
}

fn end_tone(state: &StepState) -> Tone {
    match state {
        StepState::Ended(StepEnd::Done { .. }) => Tone::Done,
        StepState::Ended(StepEnd::Skipped { .. }) => Tone::Unknown,
        _ => Tone::Failed,
    }
}

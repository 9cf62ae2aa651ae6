//! `failoverd replay`: runs an incident's recorded inputs through this binary's engine.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use serde::Serialize;

use crate::cli::context::state_file;
use crate::cli::exit::{Exit, Failure, not_found, print, print_json};
use crate::cli::options::Global;
use crate::cli::render::style::{Style, Tone, sanitize};
use crate::store::{Segment, inputs_path, read_segments};
use kernel::Checkpoint;
use kernel::engine::recording::codec;
use kernel::engine::recording::replay::{ReplayReport, replay};
use kernel::model::{IncidentId, JournalRecord, WallTime};
use kernel::report::incident::{IncidentScope, incident_ids};
use providers::sdk::clients::Clients;
use providers::sdk::config::Limits;

/// `failoverd replay`.
#[derive(Clone, Debug, Args)]
pub struct ReplayArgs {
    /// Incident to replay
    pub incident: String,
    /// State file whose journal and recording are read [default: that of the configuration]
    #[arg(long, value_name = "FILE")]
    pub state: Option<PathBuf>,
}

/// The result of a replay.
#[derive(Debug, Serialize)]
struct ReplaySummary {
    incident: IncidentId,
    /// True if every record of the incident was reproduced.
    same: bool,
    /// The sequence numbers of the incident's first and last journal record.
    records: (u64, u64),
    segments: Vec<SegmentResult>,
    /// The gaps that make the replay incomplete.
    missing: Vec<String>,
    /// Remarks that help to interpret the result.
    notes: Vec<String>,
}

/// The result of replaying one segment.
#[derive(Debug, Serialize)]
struct SegmentResult {
    segment: u64,
    from: WallTime,
    version: String,
    played: ReplayReport,
}

/// Runs `failoverd replay INCIDENT`.
///
/// # Errors
/// Returns a [`Failure`] with exit code 1 if the incident or recording does not exist, has been altered, or replays
/// differently.
pub(crate) fn run(global: &Global, args: &ReplayArgs) -> Result<(), Failure> {
    let path = state_file(global, args.state.as_deref())?;
    let journal = super::report::read_links(&path)?;
    let id = IncidentId::from(args.incident.as_str());
    let span = IncidentScope::from_links(&journal, &id).map(|scope| (scope.first, scope.last));
    let Some(span) = span else {
        let incident_ids = incident_ids(&journal);
        return Err(not_found("incident", id.as_str(), incident_ids.iter().map(|id| id.as_str())));
    };
    let records: Vec<JournalRecord> = journal.into_iter().map(|linked| linked.record).collect();
    let recording_error = |error: crate::store::InputsError| Failure::new(Exit::Failed, "recording", error.to_string());
    let segments = read_segments(&inputs_path(&path)).map_err(recording_error)?;
    let summary = replay_segments(id, span, &segments, &records)?;
    if global.json {
        print_json(&summary)?;
    } else {
        print(&render_summary(&summary, &Style::detect()))?;
    }
    if summary.same { Ok(()) } else { Err(Failure::silent(Exit::Failed)) }
}

fn replay_segments(
    id: IncidentId,
    span: (u64, u64),
    segments: &[Segment],
    records: &[JournalRecord],
) -> Result<ReplaySummary, Failure> {
    let recording_failure = |message: String| Failure::new(Exit::Failed, "recording", message);
    let mut summary = ReplaySummary {
        incident: id,
        same: false,
        records: span,
        segments: Vec::new(),
        missing: Vec::new(),
        notes: Vec::new(),
    };
    let mut loaded = Vec::new();
    for segment in segments {
        let blocks = segment.read().map_err(|error| recording_failure(error.to_string()))?;
        let Some(blocks) = blocks else { continue };
        let checkpoint: Checkpoint = serde_json::from_slice(&blocks.checkpoint).map_err(|error| {
            recording_failure(format!(
                "the recording {}: failoverd {} cannot read its checkpoint: {error}; was it made by another version?",
                segment.path.display(),
                env!("CARGO_PKG_VERSION")
            ))
        })?;
        loaded.push((segment, checkpoint, blocks));
    }
    let starts: Vec<u64> = loaded.iter().map(|(_, checkpoint, _)| checkpoint.seq).collect();
    let clients = Arc::new(Clients::new(&Limits::default()));
    let mut reached = None;
    let mut previous_end: Option<u64> = None;
    for (index, (segment, checkpoint, blocks)) in loaded.into_iter().enumerate() {
        // A segment covers the records after its own checkpoint, up to the next segment's.
        let end = starts.get(index + 1).copied().unwrap_or(u64::MAX);
        if end < span.0 || checkpoint.seq >= span.1 {
            continue;
        }
        if reached.is_none() && checkpoint.seq >= span.0 {
            summary.missing.push(format!(
                "the recording starts after record {}, and the incident with record {}",
                checkpoint.seq, span.0
            ));
        }
        if let Some(last) = previous_end.filter(|last| *last < checkpoint.seq && checkpoint.lost == 0) {
            summary.missing.push(format!("records {} to {} are in no segment", last + 1, checkpoint.seq));
        }
        if checkpoint.lost > 0 {
            summary.missing.push(format!(
                "a gap: {} inputs before {} could not be recorded in time",
                checkpoint.lost, checkpoint.now.wall
            ));
        }
        if checkpoint.version != env!("CARGO_PKG_VERSION") {
            summary.notes.push(format!(
                "segment {} was recorded by failoverd {}, and this is {}: its decisions may differ",
                segment.number,
                checkpoint.version,
                env!("CARGO_PKG_VERSION")
            ));
        }
        if blocks.is_torn {
            summary.notes.push(format!("segment {} ends in the middle of a block, which is left out", segment.number));
        }
        let seq = checkpoint.seq;
        let (from, version) = (checkpoint.now.wall, checkpoint.version.clone());
        let settings = Arc::clone(&checkpoint.settings);
        let frames = codec::read_frames(checkpoint.now, &blocks.rest, |index| {
            settings.probes.get(index).map(|probe| probe.name.clone())
        })
        .map_err(|message| recording_failure(format!("the recording {}: {message}", segment.path.display())))?;
        let outcome = replay(checkpoint, &frames, records, providers::registry::action_facts(&clients));
        let outcome = outcome.map_err(|error| Failure::new(Exit::Failed, "journal", error.to_string()))?;
        previous_end = outcome.difference.is_none().then_some(outcome.last.unwrap_or(seq));
        reached = outcome.last.or(reached).or(Some(seq));
        summary.segments.push(SegmentResult { segment: segment.number, from, version, played: outcome });
    }
    match reached {
        None => summary.missing.push("the incident was not recorded, or its recording has expired".into()),
        Some(last) if last < span.1 && summary.segments.iter().all(|part| part.played.difference.is_none()) => {
            summary
                .missing
                .push(format!("the recording ends with record {last}, and the incident with record {}", span.1));
        }
        Some(_) => {}
    }
    let differs = summary.segments.iter().any(|part| part.played.difference.is_some());
    summary.same = !differs && summary.missing.is_empty();
    Ok(summary)
}

fn render_summary(summary: &ReplaySummary, style: &Style) -> String {
    let mut table = style.table(&["SEGMENT", "FROM", "VERSION", "INPUTS", "RECORDS", "DECISIONS", ""]);
    for part in &summary.segments {
        let (tone, label) = match part.played.difference {
            None => (Tone::Good, "the same"),
            Some(_) => (Tone::Bad, "differs"),
        };
        table.add_row([
            style.cell(Tone::Head, part.segment.to_string()),
            style.cell(Tone::Plain, part.from.to_string()),
            style.cell(Tone::Plain, sanitize(&part.version)),
            style.cell(Tone::Plain, part.played.inputs.to_string()),
            style.cell(Tone::Plain, part.played.records.to_string()),
            style.cell(Tone::Plain, part.played.decisions.to_string()),
            style.cell(tone, label.to_owned()),
        ]);
    }
    let mut text = style.fit(table, &[3, 2]);
    for part in &summary.segments {
        let Some(difference) = &part.played.difference else { continue };
        let record = difference.record.map(|record| format!(", record {record}")).unwrap_or_default();
        text += &format!(
            "\nThe replay differs after input {} of segment {} at {}{record}:\n  recorded  {}\n  now       {}\n",
            difference.input,
            part.segment,
            difference.at,
            sanitize(&difference.expected),
            sanitize(&difference.got)
        );
    }
    let notes = summary.missing.iter().chain(&summary.notes);
    notes.for_each(|note| text += &format!("\n{}\n", sanitize(note)));
    if summary.same {
        let (first, last) = summary.records;
        let is_reworded = summary.segments.iter().any(|part| part.played.reworded > 0);
        let how = if is_reworded { "except for the wording of messages" } else { "byte for byte" };
        text += &format!("\n{}: records {first} to {last} come out the same, {how}.\n", summary.incident);
    }
    text
}

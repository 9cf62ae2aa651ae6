//! `failoverd audit`: verifies the journal and lists its records.

use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde_json::json;

use crate::cli::context::state_file;
use crate::cli::exit::{Exit, Failure, print, print_json};
use crate::cli::options::Global;
use crate::cli::render::style::{Style, Tone, render_table, sanitize};
use crate::store;
use kernel::journal::anchor::{Anchor, AnchorStatus, verify_anchors};
use kernel::model::encoding::kind_and_details;
use kernel::model::{JournalEntry, JournalRecord};

/// What an auditor asks.
#[derive(Clone, Debug, Subcommand)]
pub enum AuditCommand {
    /// Verify the checksums of all records, even while the daemon runs; store the printed line elsewhere for `--checkpoint`
    Verify {
        /// Line printed by an earlier verification: shows if records up to it were changed, rewritten or cut off
        #[arg(long, alias = "anchor", value_name = "RECORD:CHECKSUM")]
        checkpoint: Option<Anchor>,
        /// File with the checkpoints that `[audit]` sent: one per line, as RECORD:CHECKSUM or as the JSON of a webhook
        #[arg(long, alias = "anchors-from", value_name = "FILE", conflicts_with = "checkpoint")]
        checkpoints_from: Option<PathBuf>,
    },
    /// List the records: decisions, intents, outcomes and commands
    List {
        /// Show only the newest N records
        #[arg(long, value_name = "N")]
        last: Option<usize>,
    },
}

/// Runs `failoverd audit`.
///
/// # Errors
/// Returns a [`Failure`] if the configuration is invalid, or if the journal is unreadable or has been altered.
pub(crate) fn run(global: &Global, subcommand: &AuditCommand) -> Result<(), Failure> {
    let path = &state_file(global, None)?;
    match subcommand {
        AuditCommand::Verify { checkpoints_from: Some(file), .. } => verify_checkpoints(global, path, file),
        AuditCommand::Verify { checkpoint, checkpoints_from: None } => {
            let summary = match checkpoint {
                Some(anchor) => store::audit_against(path, anchor.record, &anchor.checksum),
                None => store::audit(path),
            }?;
            if global.json {
                return print_json(&json!({ "records": summary.records, "checksum": summary.head }));
            }
            let checkpoint_note =
                if checkpoint.is_some() { ", and nothing before the checkpoint was changed" } else { "" };
            print(&format!(
                "The journal {} is intact: {} records{checkpoint_note}.\nKeep elsewhere: --checkpoint {}:{}\n",
                path.display(),
                summary.records,
                summary.records,
                summary.head
            ))
        }
        AuditCommand::List { last } => {
            let records = store::read_last(path, *last)?;
            if global.json { print_json(&records) } else { print(&render_records(&records, &Style::detect())) }
        }
    }
}

/// Maximum size of a checkpoint file, enough for years of checkpoints.
const MAX_FILE_BYTES: u64 = 64 * 1024 * 1024;

/// Verifies the journal against every checkpoint in a file.
fn verify_checkpoints(global: &Global, path: &Path, file: &Path) -> Result<(), Failure> {
    let read_error =
        |reason: String| Failure::usage(format!("the checkpoints of {} cannot be read: {reason}", file.display()));
    let mut text = String::new();
    let opened = std::fs::File::open(file).map_err(|error| read_error(error.to_string()))?;
    opened.take(MAX_FILE_BYTES).read_to_string(&mut text).map_err(|error| read_error(error.to_string()))?;
    let anchors = Anchor::parse_all(&text)
        .map_err(|line| read_error(format!("line {line} is neither RECORD:CHECKSUM nor a webhook notice in JSON")))?;
    if anchors.is_empty() {
        return Err(read_error("it contains none".into()));
    }
    let checksums = store::read_checksums(path)?;
    let results = verify_anchors(anchors, &checksums);
    if global.json {
        let line = |(anchor, fit): &(Anchor, AnchorStatus)| json!({ "record": anchor.record, "checksum": anchor.checksum, "fit": fit });
        print_json(
            &json!({ "records": checksums.len(), "checkpoints": results.iter().map(line).collect::<Vec<_>>(), "anchors": results.iter().map(line).collect::<Vec<_>>() }),
        )?;
    } else {
        print(&render_checkpoints(&results, &Style::detect()))?;
    }
    ensure_all_match(path, checksums.len(), &results)
}

/// Checks that all checkpoints match.
///
/// # Errors
/// Returns a [`Failure`] for the first checkpoint that does not.
fn ensure_all_match(path: &Path, records: usize, results: &[(Anchor, AnchorStatus)]) -> Result<(), Failure> {
    let Some(index) = results.iter().position(|(_, fit)| *fit != AnchorStatus::Fits) else { return Ok(()) };
    let (anchor, fit) = &results[index];
    let problem = match fit {
        AnchorStatus::CutOff => format!("the journal ends with record {records}: later records were cut off"),
        _ => format!("record {} has another checksum: it or an earlier record was rewritten", anchor.record),
    };
    let trusted = match index.checked_sub(1).map(|previous| &results[previous].0) {
        Some(last) => format!("up to record {} nothing was changed", last.record),
        None => "no checkpoint before it shows how far it can be trusted".to_owned(),
    };
    let message =
        format!("{}: the checkpoint of record {} does not match: {problem}; {trusted}", path.display(), anchor.record);
    Err(Failure::new(Exit::Failed, "journal", message))
}

fn render_checkpoints(results: &[(Anchor, AnchorStatus)], style: &Style) -> String {
    let mut table = style.table(&["RECORD", "CHECKSUM", ""]);
    for (anchor, fit) in results {
        let (tone, label) = match fit {
            AnchorStatus::Fits => (Tone::Good, "fits"),
            AnchorStatus::CutOff => (Tone::Bad, "CUT OFF"),
            AnchorStatus::WrittenAnew => (Tone::Bad, "REWRITTEN"),
        };
        table.add_row([
            style.cell(Tone::Head, anchor.record.to_string()),
            style.cell(Tone::Dim, anchor.checksum.chars().take(12).collect::<String>()),
            style.cell(tone, label),
        ]);
    }
    render_table(&table)
}

fn render_records(records: &[JournalRecord], style: &Style) -> String {
    let mut table = style.table(&["RECORD", "AT", "WHAT", ""]);
    for record in records {
        let (kind, mut details) = kind_and_details(record);
        // The JSON has these only after the whole plan.
        if let JournalEntry::RunStarted { run, purpose, .. } = &record.entry {
            details = format!("{run}, {purpose}  {details}");
        }
        table.add_row([
            style.cell(Tone::Head, record.seq.to_string()),
            style.cell(Tone::Plain, record.at.to_string()),
            style.cell(Tone::Plain, kind),
            style.cell(Tone::Dim, sanitize(&details)),
        ]);
    }
    render_table(&table)
}

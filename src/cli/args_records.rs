//! The arguments of `follow-up`, `audit`, `report` and `replay`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use kernel::detect::journal_anchor::Anchor;

/// `failoverd follow-up`.
#[derive(Clone, Debug, Subcommand)]
pub enum FollowUpCommand {
    /// List the open follow-ups
    List,
    /// Mark a follow-up as done
    Done {
        /// Incident that it belongs to
        incident: String,
        /// Name of the follow-up
        name: String,
        /// Comment to record
        #[arg(long)]
        note: Option<String>,
    },
}

/// What an auditor asks.
#[derive(Clone, Debug, Subcommand)]
pub enum Audit {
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

/// `failoverd report`.
#[derive(Clone, Debug, Args)]
pub struct ReportArgs {
    /// Incident to report on
    pub incident: String,
    /// Report on all services that fell together with it in its region, each in a part of its own
    #[arg(long, conflicts_with_all = ["html", "state"])]
    pub event: bool,
    /// Print an HTML page that needs no other files
    #[arg(long, conflicts_with = "markdown")]
    pub html: bool,
    /// Print Markdown (the default)
    #[arg(long)]
    pub markdown: bool,
    /// Write the report to this file
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Read the journal from a state file; the daemon need not run [default file: that of the configuration]
    #[arg(long, value_name = "FILE", require_equals = true)]
    pub state: Option<Option<PathBuf>>,
}

/// `failoverd replay`.
#[derive(Clone, Debug, Args)]
pub struct ReplayArgs {
    /// Incident to replay
    pub incident: String,
    /// State file whose journal and recording are read [default: that of the configuration]
    #[arg(long, value_name = "FILE")]
    pub state: Option<PathBuf>,
}

//! `failoverd matrix`: the objectives, measured recovery times and last drill of each scenario.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::cli::context::{Context, load_options, load_or_report, now};
use crate::cli::exit::{Failure, print, print_json, print_verbatim};
use crate::cli::options::Global;
use crate::cli::render::history::matrix::{render_html, render_markdown, render_matrix};
use crate::cli::render::style::Style;
use crate::config::LoadOptions;
use crate::store;
use kernel::report::matrix::{EvidenceView, build_evidence};

/// `failoverd matrix`.
#[derive(Clone, Debug, Args)]
#[command(group = clap::ArgGroup::new("form").args(["markdown", "html"]))]
pub struct MatrixArgs {
    /// Print Markdown
    #[arg(long)]
    pub markdown: bool,
    /// Print an HTML page that needs no other files
    #[arg(long)]
    pub html: bool,
    /// Read a state file; the daemon need not run [default file: that of the configuration]
    #[arg(long, value_name = "FILE", require_equals = true)]
    pub state: Option<Option<PathBuf>>,
}

/// Runs `failoverd matrix`.
///
/// # Errors
/// Returns a [`Failure`] if the daemon is unreachable or its state cannot be read.
pub async fn matrix(global: &Global, args: &MatrixArgs) -> Result<(), Failure> {
    let view = match &args.state {
        Some(file) => evidence_from_state(global, file.as_deref())?,
        None => Context::new(global)?.client.evidence().await?,
    };
    if args.markdown {
        print_verbatim(&render_markdown(&view))
    } else if args.html {
        print_verbatim(&render_html(&view))
    } else if global.json {
        print_json(&view)
    } else {
        print(&render_matrix(&view, &Style::detect()))
    }
}

/// Builds the view from the journal and the current configuration, without the daemon.
fn evidence_from_state(global: &Global, file: Option<&Path>) -> Result<EvidenceView, Failure> {
    let options = LoadOptions { further: None, ..load_options(global, false) };
    let loaded = load_or_report(global, &options)?;

    let default_path = || loaded.file.local_state().unwrap_or_else(|| PathBuf::from(&loaded.file.daemon.state));
    let path = file.map_or_else(default_path, PathBuf::from);
    let ledger = store::read_ledger(&path)?;
    Ok(build_evidence(&loaded.settings, &ledger, now(), providers::registry::record_ttl))
}

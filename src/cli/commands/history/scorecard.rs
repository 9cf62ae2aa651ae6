//! `failoverd scorecard`: the decisions of alert-only mode, and their grades.

use std::io::IsTerminal;
use std::path::PathBuf;

use clap::Args;

use crate::cli::context::{Context, DEFAULT_ROW_LIMIT, now, state_file};
use crate::cli::exit::{Failure, print, print_json, print_verbatim};
use crate::cli::options::Global;
use crate::cli::render::Style;
use crate::cli::render::history::matrix::plain;
use crate::cli::render::history::scorecard::{render_blocked, render_markdown, render_open_claims, render_scorecard};
use crate::store;
use kernel::report::view::Page;

/// The number of newest incidents among which blocked outages are looked for.
const MAX_INCIDENTS: usize = 1000;

/// `failoverd scorecard`.
#[derive(Clone, Debug, Args)]
pub struct ScorecardArgs {
    /// Print Markdown
    #[arg(long)]
    pub markdown: bool,
    /// Show the newest N [default: 100 at a terminal, otherwise all]
    #[arg(long, value_name = "N")]
    pub limit: Option<usize>,
    /// Read a state file; the daemon need not run [default file: that of the configuration]
    #[arg(long, value_name = "FILE", require_equals = true)]
    pub state: Option<Option<PathBuf>>,
}

/// Runs `failoverd scorecard`.
///
/// # Errors
/// Returns a [`Failure`] if the daemon is unreachable or its state cannot be read.
pub async fn scorecard(global: &Global, args: &ScorecardArgs) -> Result<(), Failure> {
    let is_table = !args.markdown && !global.json && std::io::stdout().is_terminal();
    let limit = args.limit.or(is_table.then_some(DEFAULT_ROW_LIMIT));
    let mut open_claims = Vec::new();
    let (card, blocked) = match &args.state {
        Some(file) => {
            let ledger = store::read_ledger(&state_file(global, file.as_deref())?)?;
            let unmoved = ledger.incidents.values().rev().take(MAX_INCIDENTS).filter(|incident| incident.run.is_none());
            let blocked = render_blocked(unmoved.map(|incident| (&incident.id, incident.decision.as_ref())));
            (kernel::report::scorecard::scorecard(&ledger, &Page { limit, ..Page::default() }), blocked)
        }
        None => {
            let client = Context::new(global)?.client;
            let incidents = client.newest_incidents(MAX_INCIDENTS).await?;
            let unmoved = incidents.iter().filter(|incident| incident.run.is_none());
            let blocked = render_blocked(unmoved.map(|incident| (&incident.id, incident.decision.as_ref())));
            open_claims = render_open_claims(&client.status().await?, &client.claims().await);
            (client.scorecard(limit).await?, blocked)
        }
    };
    if args.markdown {
        let blocked: String = blocked.iter().chain(&open_claims).map(|line| format!("\n{}\n", plain(line))).collect();
        print_verbatim(&(render_markdown(&card) + &blocked))
    } else if global.json {
        print_json(&card)
    } else {
        let has_table = !card.rows.is_empty() || blocked.is_empty();
        let table = if has_table { render_scorecard(&card, now(), &Style::detect()) } else { String::new() };
        print(&blocked.iter().chain(&open_claims).fold(table, |text, line| text + line + "\n"))
    }
}

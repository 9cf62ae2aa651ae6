//! `failoverd scorecard`, `failoverd grade` and `failoverd slo`: the quality of past decisions, and the error budgets.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};

use crate::cli::args::Global;
use crate::cli::commands::operate::show::DEFAULT_ROW_LIMIT;
use crate::cli::commands::setup::check::load_options;
use crate::cli::context::{Context, now, state_path};
use crate::cli::exit::{Exit, Failure, print, print_json};
use crate::cli::render::Style;
use crate::cli::render::history::scorecard::{render_markdown, render_scorecard, render_slo};
use crate::store as state;
use kernel::Command;
use kernel::model::Grade;
use kernel::report::scorecard::Scorecard;
use kernel::report::view::Page;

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

/// `failoverd grade`.
#[derive(Clone, Debug, Args)]
pub struct GradeArgs {
    /// Incident to grade; it must be over
    pub incident: String,
    /// Would a failover have been right?
    pub grade: GradeArg,
    /// Reason for the grade
    #[arg(long, value_name = "TEXT")]
    pub note: Option<String>,
}

/// What `failoverd grade` takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum GradeArg {
    /// Yes
    Right,
    /// No
    Wrong,
    /// It cannot be determined
    Unsure,
}

impl GradeArg {
    /// Converts the argument into a grade.
    pub fn grade(self) -> Grade {
        match self {
            Self::Right => Grade::Right,
            Self::Wrong => Grade::Wrong,
            Self::Unsure => Grade::Unsure,
        }
    }
}

/// Runs `failoverd scorecard`.
///
/// # Errors
/// Returns a [`Failure`] if the daemon is unreachable or its state cannot be read.
pub async fn scorecard(global: &Global, args: &ScorecardArgs) -> Result<(), Failure> {
    let is_table = !args.markdown && !global.json && std::io::stdout().is_terminal();
    let limit = args.limit.or(is_table.then_some(DEFAULT_ROW_LIMIT));
    let card = match &args.state {
        Some(file) => scorecard_from_state(global, file.as_deref(), limit)?,
        None => Context::new(global)?.client.scorecard(limit).await?,
    };
    if args.markdown {
        print(&render_markdown(&card))
    } else if global.json {
        print_json(&card)
    } else {
        print(&render_scorecard(&card, now(), &Style::detect()))
    }
}

fn scorecard_from_state(global: &Global, file: Option<&Path>, limit: Option<usize>) -> Result<Scorecard, Failure> {
    let path = match file {
        Some(file) => file.to_owned(),
        None => state_path(&load_options(global, false))?,
    };
    let ledger = state::read_ledger(&path);
    let ledger = ledger.map_err(|error| Failure::new(Exit::Failed, "journal", error.to_string()))?;
    Ok(kernel::report::scorecard::scorecard(&ledger, &Page { limit, ..Page::default() }))
}

impl Context {
    /// Runs `failoverd grade`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn grade(&self, args: &GradeArgs) -> Result<(), Failure> {
        let (incident, grade) = (args.incident.as_str().into(), args.grade.grade());
        self.send_command(Command::Grade { incident, grade, note: args.note.clone() }).await.map(drop)
    }

    /// Runs `failoverd slo`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn slo(&self) -> Result<(), Failure> {
        let services = self.client.status().await?.services;
        if self.json { print_json(&services) } else { print(&render_slo(&services, &self.style)) }
    }
}

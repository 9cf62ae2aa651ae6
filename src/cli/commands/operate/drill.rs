//! `failoverd drill` and `failoverd matrix`: drills and their results.

use std::path::{Path, PathBuf};

use super::show::not_found;
use super::watch::Until;
use crate::cli::args::{DrillArgs, Global, MatrixArgs};
use crate::cli::commands::setup::check::{load_options, load_or_report};
use crate::cli::context::{Context, confirm, now};
use crate::cli::exit::{Exit, Failure, print, print_json};
use crate::cli::render::Style;
use crate::cli::render::history::matrix::{render_html, render_markdown, render_matrix};
use crate::cli::render::operate::drill::{render_confirmation, render_drills};
use crate::config::LoadOptions;
use crate::store as state;
use kernel::Command;
use kernel::report::matrix::{EvidenceView, evidence};

impl Context {
    /// Runs `failoverd drill`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the plan has no drill, the user declines, or the request fails.
    pub async fn drill(&self, args: &DrillArgs) -> Result<(), Failure> {
        let Some(plan) = &args.plan else {
            let view = self.client.evidence().await?;
            return if self.json { print_json(&view.drills) } else { print(&render_drills(&view, now(), &self.style)) };
        };
        let view = self.client.evidence().await?;
        let plan_drills: Vec<_> = view.drills.iter().filter(|drill| drill.plan.as_str() == plan).collect();
        if plan_drills.is_empty() {
            return Err(not_found("plan with a drill", plan, view.drills.iter().map(|drill| drill.plan.as_str())));
        }
        if !args.yes {
            confirm(&render_confirmation(plan, args.target.as_deref(), &plan_drills))?;
        }
        let command = Command::Drill { plan: plan.as_str().into(), target: args.target.as_deref().map(Into::into) };
        let response = self.send_command(command).await?;
        if args.watch { self.watch(Until::after(response.run)).await } else { Ok(()) }
    }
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
        print(&render_markdown(&view))
    } else if args.html {
        print(&render_html(&view))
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
    let ledger = state::read_ledger(&path);
    let ledger = ledger.map_err(|error| Failure::new(Exit::Failed, "journal", error.to_string()))?;
    Ok(evidence(&loaded.settings, &ledger, now()))
}

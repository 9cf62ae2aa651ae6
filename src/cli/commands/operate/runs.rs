//! `failoverd runs`: lists the runs, or shows one with its steps.

use crate::cli::context::{Context, now};
use crate::cli::exit::Failure;
use crate::cli::render::operate::run::{render_run, render_runs};
use crate::cli::render::style::truncation_note;

/// Runs `failoverd runs [ID]`.
pub(crate) async fn runs(context: &Context, id: Option<&str>, limit: Option<usize>) -> Result<(), Failure> {
    if let Some(id) = id {
        let run = context.client.run(&id.into()).await?;
        return context.print_view(&run, || render_run(&run, now(), &context.style));
    }
    let max_rows = context.row_limit(limit);
    let runs = context.client.newest_runs(max_rows).await?;
    context
        .print_view(&runs, || render_runs(&runs, now(), &context.style) + &truncation_note(runs.len(), max_rows, limit))
}

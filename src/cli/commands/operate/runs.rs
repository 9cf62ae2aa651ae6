//! `failoverd runs`: lists the runs, or shows one with its steps.

use crate::cli::context::{Context, now};
use crate::cli::exit::Failure;
use crate::cli::render::operate::run::{render_run, render_runs};
use crate::cli::render::style::truncation_note;

impl Context {
    /// Runs `failoverd runs [ID]`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn runs(&self, id: Option<&str>, limit: Option<usize>) -> Result<(), Failure> {
        if let Some(id) = id {
            let run = self.client.run(&id.into()).await?;
            return self.print_view(&run, || render_run(&run, now(), &self.style));
        }
        let max_rows = self.row_limit(limit);
        let runs = self.client.newest_runs(max_rows).await?;
        self.print_view(&runs, || {
            render_runs(&runs, now(), &self.style) + &truncation_note(runs.len(), max_rows, limit)
        })
    }
}

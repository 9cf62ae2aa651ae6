//! `failoverd status` and `failoverd explain`: the state of the scenarios, and the reasons for their decisions.

use crate::cli::context::{Context, now};
use crate::cli::exit::Failure;
use crate::cli::render::operate::explain::render_explain;
use crate::cli::render::operate::status::{render_full_status, render_status};

impl Context {
    /// Runs `failoverd status`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn status(&self, all: bool) -> Result<(), Failure> {
        let view = self.client.status().await?;
        let render = if all { render_full_status } else { render_status };
        self.print_view(&view, || render(&view, now(), &self.style))
    }

    /// Runs `failoverd explain [SCENARIO]`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn explain(&self, scenario: Option<&str>) -> Result<(), Failure> {
        let scenarios = self.client.explain(scenario.map(Into::into).as_ref()).await?;
        self.print_view(&scenarios, || render_explain(&scenarios, now(), &self.style))
    }
}

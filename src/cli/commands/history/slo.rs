//! `failoverd slo`: the availability and the error budget of each service.

use crate::cli::context::Context;
use crate::cli::exit::Failure;
use crate::cli::render::history::scorecard::render_slo;

impl Context {
    /// Runs `failoverd slo`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn slo(&self) -> Result<(), Failure> {
        let services = self.client.status().await?.services;
        self.print_view(&services, || render_slo(&services, &self.style))
    }
}

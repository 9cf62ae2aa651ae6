//! `failoverd slo`: the availability and the error budget of each service.

use crate::cli::context::Context;
use crate::cli::exit::Failure;
use crate::cli::render::history::scorecard::render_slo;

/// Runs `failoverd slo`.
pub(crate) async fn slo(context: &Context) -> Result<(), Failure> {
    let services = context.client.status().await?.services;
    context.print_view(&services, || render_slo(&services, &context.style))
}

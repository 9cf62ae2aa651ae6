//! `failoverd status` and `failoverd explain`: the state of the scenarios, and the reasons for their decisions.

use crate::cli::context::{Context, now};
use crate::cli::exit::Failure;
use crate::cli::render::operate::explain::render_explain;
use crate::cli::render::operate::status::{render_full_status, render_status};

/// Runs `failoverd status`.
///
/// # Errors
/// Returns a [`Failure`] if the request fails.
pub(crate) async fn status(context: &Context, all: bool) -> Result<(), Failure> {
    let view = context.client.status().await?;
    let render = if all { render_full_status } else { render_status };
    context.print_view(&view, || render(&view, now(), &context.style))
}

/// Runs `failoverd explain [SCENARIO]`.
///
/// # Errors
/// Returns a [`Failure`] if the request fails.
pub(crate) async fn explain(context: &Context, scenario: Option<&str>) -> Result<(), Failure> {
    let scenarios = context.client.explain(scenario.map(Into::into).as_ref()).await?;
    context.print_view(&scenarios, || render_explain(&scenarios, now(), &context.style))
}

//! `failoverd members` and `failoverd hand-over`: show and change the leader of a cluster.

use crate::cli::context::{Context, now};
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::operate::members::render_members;
use kernel::OperatorCommand;

/// Runs `failoverd members`.
///
/// # Errors
/// Returns a [`Failure`] if the request fails or the daemon is standalone.
pub(crate) async fn members(context: &Context) -> Result<(), Failure> {
    let Some(view) = context.client.status().await?.members else {
        let text = "this daemon is not in a cluster: its state is a local file (`daemon.state = \"sqlite:…\"`)";
        return Err(Failure::new(Exit::Refused, "alone", text));
    };
    context.print_view(&view, || render_members(&view, now(), &context.style))
}

/// Runs `failoverd hand-over`.
pub(crate) async fn hand_over(context: &Context, to: Option<&str>) -> Result<(), Failure> {
    context.submit(OperatorCommand::HandOver { to: to.map(Into::into) }).await.map(drop)
}

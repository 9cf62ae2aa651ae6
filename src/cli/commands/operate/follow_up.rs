//! The subcommands `follow-up` and `notices`.

use clap::Subcommand;

use crate::cli::context::{Context, now};
use crate::cli::exit::Failure;
use crate::cli::render::operate::follow_ups::{render_follow_ups, render_notices};
use kernel::OperatorCommand;

/// `failoverd follow-up`.
#[derive(Clone, Debug, Subcommand)]
pub enum FollowUpCommand {
    /// List the open follow-ups
    List,
    /// Mark a follow-up as done
    Done {
        /// Incident that it belongs to
        incident: String,
        /// Name of the follow-up
        name: String,
        /// Comment to record
        #[arg(long)]
        note: Option<String>,
    },
}

/// Runs `failoverd follow-up`.
pub(crate) async fn follow_up(context: &Context, subcommand: &FollowUpCommand) -> Result<(), Failure> {
    match subcommand {
        FollowUpCommand::Done { incident, name, note } => {
            let (incident, duty) = (incident.as_str().into(), name.as_str().into());
            context.submit(OperatorCommand::DutyDone { incident, duty, note: note.clone() }).await.map(drop)
        }
        FollowUpCommand::List => {
            let follow_ups = context.client.status().await?.duties;
            context.print_view(&follow_ups, || render_follow_ups(&follow_ups, now(), &context.style))
        }
    }
}

/// Runs `failoverd notices`.
pub(crate) async fn notices(context: &Context) -> Result<(), Failure> {
    let notices = context.client.notices().await?;
    context.print_view(&notices, || render_notices(&notices, now(), &context.style))
}

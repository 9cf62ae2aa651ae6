//! The subcommands `follow-up` and `notices`.

use clap::Subcommand;

use crate::cli::context::{Context, now};
use crate::cli::exit::Failure;
use crate::cli::render::operate::follow_ups::{render_follow_ups, render_notices};
use kernel::Command;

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

impl Context {
    /// Runs `failoverd follow-up`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn follow_up(&self, subcommand: &FollowUpCommand) -> Result<(), Failure> {
        match subcommand {
            FollowUpCommand::Done { incident, name, note } => {
                let (incident, duty) = (incident.as_str().into(), name.as_str().into());
                self.send_command(Command::DutyDone { incident, duty, note: note.clone() }).await.map(drop)
            }
            FollowUpCommand::List => {
                let follow_ups = self.client.status().await?.duties;
                self.print_view(&follow_ups, || render_follow_ups(&follow_ups, now(), &self.style))
            }
        }
    }

    /// Runs `failoverd notices`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn notices(&self) -> Result<(), Failure> {
        let notices = self.client.notices().await?;
        self.print_view(&notices, || render_notices(&notices, now(), &self.style))
    }
}

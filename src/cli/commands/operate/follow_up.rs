//! The subcommands `follow-up` and `notices`.

use crate::cli::args_records::FollowUpCommand;
use crate::cli::context::{Context, now};
use crate::cli::exit::{Failure, print, print_json};
use crate::cli::render::operate::follow_ups::{render_follow_ups, render_notices};
use kernel::Command;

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
                if self.json {
                    return print_json(&follow_ups);
                }
                print(&render_follow_ups(&follow_ups, now(), &self.style))
            }
        }
    }

    /// Runs `failoverd notices`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn notices(&self) -> Result<(), Failure> {
        let notices = self.client.notices().await?;
        if self.json {
            return print_json(&notices);
        }
        print(&render_notices(&notices, now(), &self.style))
    }
}

//! `failoverd members` and `failoverd hand-over`: show and change the leader of a cluster.

use crate::cli::context::{Context, now};
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::operate::members::render_members;
use kernel::Command;

impl Context {
    /// Runs `failoverd members`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails or the daemon is standalone.
    pub async fn members(&self) -> Result<(), Failure> {
        let Some(view) = self.client.status().await?.members else {
            let text = "this daemon is alone: its state is a file of its own (`daemon.state = \"sqlite:…\"`)";
            return Err(Failure::new(Exit::Refused, "alone", text));
        };
        self.print_view(&view, || render_members(&view, now(), &self.style))
    }

    /// Runs `failoverd hand-over`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn hand_over(&self, to: Option<&str>) -> Result<(), Failure> {
        self.send_command(Command::HandOver { to: to.map(Into::into) }).await.map(drop)
    }
}

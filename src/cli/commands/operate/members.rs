//! The subcommands for a cluster of daemons: `members` and `hand-over`.

use crate::cli::context::{Context, now};
use crate::cli::exit::{Exit, Failure, print, print_json};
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
        if self.json {
            return print_json(&view);
        }
        print(&render_members(&view, now(), &self.style))
    }

    /// Runs `failoverd hand-over`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn hand_over(&self, to: Option<&str>) -> Result<(), Failure> {
        self.send_command(Command::HandOver { to: to.map(Into::into) }).await.map(drop)
    }

    /// Handles `--without-cluster`: makes the contacted member lead without the cluster, if necessary.
    pub(crate) async fn lead_without_cluster(&self, args: &crate::cli::args::Failover) -> Result<(), Failure> {
        if !args.without_cluster {
            return Ok(());
        }
        let members = self.client.status().await?.members;
        if members.is_none_or(|members| members.leader.is_some() && members.trouble.is_none()) {
            return Ok(());
        }
        let response = self.client.command(&Command::LeadWithoutCluster).await?;
        response.text.lines().for_each(|line| eprintln!("{}", crate::cli::render::style::sanitize(line)));
        if !args.yes && response.text.lines().count() > 1 {
            crate::cli::context::confirm("Go on?")?;
        }
        Ok(())
    }
}

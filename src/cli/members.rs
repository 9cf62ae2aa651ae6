//! The verbs about several daemons: `members`, `hand-over`.

use super::context::{Context, now};
use super::exit::{Exit, Failure, print, print_json};
use super::render::members::render_members;
use kernel::Command;

impl Context {
    /// `failoverd members`.
    ///
    /// # Errors
    /// [`Failure`]; also where this daemon is alone.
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

    /// `failoverd hand-over`.
    ///
    /// # Errors
    /// [`Failure`].
    pub async fn hand_over(&self, to: Option<&str>) -> Result<(), Failure> {
        self.give(Command::HandOver { to: to.map(Into::into) }).await.map(drop)
    }

    /// `--without-cluster`: lets the member that is asked lead, if it is needed.
    pub(super) async fn without_cluster(&self, args: &super::args::Failover) -> Result<(), Failure> {
        if !args.without_cluster {
            return Ok(());
        }
        let members = self.client.status().await?.members;
        if members.is_none_or(|members| members.leader.is_some() && members.trouble.is_none()) {
            return Ok(());
        }
        let answer = self.client.command(&Command::LeadWithoutCluster).await?;
        answer.text.lines().for_each(|line| eprintln!("{}", super::render::style::clean(line)));
        if !args.yes && answer.text.lines().count() > 1 {
            super::context::confirm("Go on?")?;
        }
        Ok(())
    }
}

//! Replaces a setting of the running server for a time.

use std::time::Instant;

use super::server::{QUERY_TIMEOUT, action_context, to_failure};
use crate::postgres::client::Session;
use crate::postgres::configuration::lines::Line;
use crate::postgres::configuration::{Configuration, alter_system};
use crate::sdk::failure::Failure;

/// A setting of the local server.
pub(super) struct Setting<'a> {
    session: &'a Session,
    line: Line,
    /// The value in effect, in the setting's own unit.
    pub(super) current: String,
    /// The value in the owner's files. It is empty if they have none.
    owners_value: String,
    /// False also if the owner has set another value since.
    pub(super) is_overridden: bool,
}

impl<'a> Setting<'a> {
    /// Returns `None` if this version of PostgreSQL has no such setting, or if its command line sets it.
    pub(super) async fn fetch(session: &'a Session, line: Line) -> Result<Option<Self>, Failure> {
        let sql =
            format!("SELECT setting FROM pg_settings WHERE name = '{}' AND source <> 'command line'", line.name());
        let deadline = Instant::now() + QUERY_TIMEOUT;
        let (loaded, configuration) =
            tokio::try_join!(session.query(&sql, deadline), alter_system::read(session, deadline))?;
        // With a syntax error in the owner's files, the server would load no change.
        let current = loaded.first.into_iter().flatten().flatten().next().filter(|_| configuration.is_complete());
        Ok(current.map(|current| Self {
            session,
            line,
            current,
            owners_value: configuration.owners_value(line).unwrap_or_default(),
            is_overridden: configuration.is_ours(line),
        }))
    }

    pub(super) fn owners_value(&self) -> &str {
        &self.owners_value
    }

    pub(super) async fn replace(&self, value: &str) -> Result<(), Failure> {
        self.change(|configuration| configuration.replace(self.line, value)).await
    }

    /// Puts the owner's value into effect again, unless it is.
    pub(super) async fn restore(&self) -> Result<(), Failure> {
        if self.is_overridden {
            self.change(|configuration| configuration.take_back(self.line)).await?;
            tracing::info!("{} has its own value again", self.line.name());
        }
        Ok(())
    }

    async fn change(&self, change: impl FnOnce(&mut Configuration)) -> Result<(), Failure> {
        let context = action_context(0, QUERY_TIMEOUT);
        alter_system::edit(&context, self.session, context.deadline, change).await.map_err(to_failure)?;
        self.session.query("SELECT pg_reload_conf()", Instant::now() + QUERY_TIMEOUT).await.map(drop)
    }
}

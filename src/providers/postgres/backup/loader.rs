//! Loads a dump, or a part of it, into one database.

use super::archive::Archive;
use super::tools::{PendingFile, Tools, replaced_path};
use crate::postgres::PostgresRestore;
use crate::postgres::client::{Session, connect};
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::traits::ActionResult;

/// One attempt of `postgres.restore`.
#[derive(Clone)]
pub(super) struct Loader<'a> {
    pub(super) params: &'a PostgresRestore,
    pub(super) clients: &'a Clients,
    pub(super) archive: &'a Archive,
    pub(super) tools: Tools<'a>,
}

impl Loader<'_> {
    /// Returns one that loads into another database of the same server.
    pub(super) fn in_database(&self, name: &str) -> Self {
        Self { tools: self.tools.clone().in_database(name), ..*self }
    }

    /// Opens a session in the step's own database. None is kept while a program runs, which may take hours.
    pub(super) async fn connect(&self) -> Result<Session, Failure> {
        let deadline = call_deadline(self.tools.context, READ_TIMEOUT);
        connect(&self.params.url, self.params.ca_file.as_deref(), deadline).await
    }

    /// Without `jobs`, it is one transaction.
    pub(super) async fn pg_restore(&self, jobs: Option<u32>, options: &[&str]) -> ActionResult<()> {
        let mut arguments = self.tools.connected(options);
        arguments.push(jobs.map_or_else(|| "--single-transaction".into(), |jobs| format!("--jobs={jobs}").into()));
        if self.params.no_owner {
            arguments.extend(["--no-owner", "--no-privileges"].map(Into::into));
        }
        arguments.extend(["--exit-on-error".into(), "--".into(), self.archive.file().into()]);
        self.tools.run("pg_restore", arguments).await
    }

    /// Restores the entries of `list`, in its order.
    pub(super) async fn pg_restore_list(&self, list: &str, jobs: Option<u32>, options: &[&str]) -> ActionResult<()> {
        let path = replaced_path(self.tools.context, self.clients, "list")?;
        let (file, _) = PendingFile::create(path, self.tools.deadline).await?;
        tokio::fs::write(&file.partial, list).await.map_err(|error| file.failure(&error))?;
        self.pg_restore(jobs, &[options, &["--use-list", &file.partial.to_string_lossy()]].concat()).await
    }

    /// Runs a plain dump and then `statement`, in one transaction.
    /// <https://www.postgresql.org/docs/current/app-psql.html>
    pub(super) async fn psql(&self, statement: &str) -> ActionResult<()> {
        let options = ["--no-psqlrc", "--quiet", "--output=/dev/null", "--single-transaction", "--set=ON_ERROR_STOP=1"];
        let mut arguments = self.tools.connected(&options);
        arguments.extend(["--file".into(), self.archive.file().into(), "--command".into(), statement.into()]);
        self.tools.run("psql", arguments).await
    }
}

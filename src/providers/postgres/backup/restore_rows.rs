//! `postgres.restore_rows`.

use std::sync::Arc;

use serde_json::Value;

use super::lineage::check_same_history;
use super::progress::{Progress, mark_begun};
use super::rows::{Author, Request, Transfer};
use super::settings::PostgresRestoreRows;
use super::tools::{Tools, replaced_path};
use crate::postgres::client::{Session, connect_in, connect_to_copy};
use crate::sdk::action::parameters::display_url;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::SecretText;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, TryAction};
use model::{Applied, Observed, Outputs, Verified};

/// Tells databases apart, also on a physical copy of a server, which has its system identifier.
const IDENTITY_QUERY: &str = "SELECT extract(epoch FROM pg_postmaster_start_time()) || current_database()";

/// Copies rows from a restored copy into the live database.
pub(crate) struct RestoreRows {
    pub(crate) params: PostgresRestoreRows,
    pub(crate) clients: Arc<Clients>,
    pub(crate) throwaway: Option<ThrowawayCopy>,
}

/// Says that `source` belongs to the run, and that an operator has written the condition.
pub(crate) struct ThrowawayCopy {
    /// The database on both servers, if it is not that of their URLs.
    pub(crate) database: Option<String>,
}

impl RestoreRows {
    fn database(&self) -> Option<&str> {
        self.throwaway.as_ref()?.database.as_deref()
    }

    async fn connect(&self, context: &ActionContext, url: &SecretText) -> Result<Session, Failure> {
        connect_in(url, self.params.ca_file.as_deref(), self.database(), call_deadline(context, READ_TIMEOUT)).await
    }

    async fn connect_to_source(&self, context: &ActionContext) -> Result<Session, Failure> {
        let PostgresRestoreRows { source, ca_file, .. } = &self.params;
        if self.throwaway.is_none() {
            return self.connect(context, source).await;
        }
        connect_to_copy(source, ca_file.as_deref(), self.database(), call_deadline(context, READ_TIMEOUT)).await
    }

    async fn fetch_progress(&self, context: &ActionContext) -> Result<Progress, Failure> {
        Progress::fetch(context, &self.connect(context, &self.params.url).await?).await
    }
}

impl TryAction for RestoreRows {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(self.fetch_progress(context).await?.into_observed())
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let params = &self.params;
        let mut tools = Tools::new(context, &params.source, &params.bin_directory)?;
        if let Some(name) = self.database() {
            tools = tools.in_database(name);
        }
        let (copy, live) = (self.connect_to_source(context).await?, self.connect(context, &params.url).await?);
        Progress::fetch(context, &live).await?.check_idle()?;
        let deadline = tools.deadline;
        if copy.query_value(IDENTITY_QUERY, deadline).await? == live.query_value(IDENTITY_QUERY, deadline).await? {
            return Err(ActionError::refused("`source` is the live database itself: name the restored copy"));
        }
        check_same_history(&copy, &live, deadline).await?;
        let request = Request {
            source: if self.throwaway.is_some() { "the copy".to_owned() } else { display_url(&params.source) },
            author: if self.throwaway.is_some() { Author::Operator } else { Author::Plan },
            tables: &params.tables,
            condition: params.condition.as_deref(),
            mode: params.mode,
            save_to: Some(replaced_path(context, &self.clients, "sql")?),
        };
        let transfer = Transfer::prepare(&tools, &copy, &live, request).await?;
        mark_begun(context, &live).await?;
        Ok(Applied::Accepted { evidence: transfer.run(context, copy, live, deadline).await? })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(self.fetch_progress(context).await?.into_verified(Outputs::new()))
    }
}

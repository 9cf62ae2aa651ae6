//! `postgres.restore_rows`.

use std::sync::Arc;

use serde_json::Value;

use super::lineage::check_same_history;
use super::progress::{Progress, mark_begun};
use super::rows::{Request, Transfer};
use super::settings::PostgresRestoreRows;
use super::tools::{Tools, replaced_path};
use crate::postgres::client::{Session, connect};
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
}

impl RestoreRows {
    async fn connect(&self, context: &ActionContext, url: &SecretText) -> Result<Session, Failure> {
        connect(url, self.params.ca_file.as_deref(), call_deadline(context, READ_TIMEOUT)).await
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
        let tools = Tools::new(context, &params.source, &params.bin_directory)?;
        let (copy, live) = (self.connect(context, &params.source).await?, self.connect(context, &params.url).await?);
        Progress::fetch(context, &live).await?.check_idle()?;
        let deadline = tools.deadline;
        if copy.query_value(IDENTITY_QUERY, deadline).await? == live.query_value(IDENTITY_QUERY, deadline).await? {
            return Err(ActionError::refused("`source` is the live database itself: name the restored copy"));
        }
        check_same_history(&copy, &live, deadline).await?;
        let request = Request {
            source: display_url(&params.source),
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

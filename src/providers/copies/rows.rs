//! `postgres.compare_rows` and `postgres.return_rows`.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::settings::{PostgresCompareRows, PostgresReturnRows};
use super::table_list;
use crate::postgres::backup::copy_check::without_values;
use crate::postgres::backup::restore_rows::{RestoreRows, ThrowawayCopy};
use crate::postgres::backup::rows::differences::{Difference, compare};
use crate::postgres::backup::tools::server_programs;
use crate::postgres::client::connect_to_copy;
use crate::postgres::{PostgresRestoreRows, RowMode};
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline, single_output};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::text::with_output;
use model::{Applied, Observed, Verified};

/// The number of tables that get a line. The journal stores them.
const MAX_LINES: usize = 200;

pub(super) struct CompareRows {
    pub(super) params: PostgresCompareRows,
    pub(super) clients: Arc<Clients>,
}

impl CompareRows {
    async fn compare(&self, context: &ActionContext) -> Result<Verified, Failure> {
        let PostgresCompareRows { live, source, tables, condition, must_differ } = &self.params;
        let login = call_deadline(context, READ_TIMEOUT);
        let copy = connect_to_copy(source, live.ca_file.as_deref(), live.database.as_deref(), login).await?;
        let live = live.connect(&self.clients, login).await?;
        let (names, condition) = (table_list::names(tables), table_list::condition(condition.as_deref()));
        let mut all = compare(&copy, &live, (&names, condition), call_deadline(context, Duration::MAX)).await?;
        if *must_differ && !all.iter().any(Difference::has_loss) {
            let reason = "no row is missing or changed since that time: is it from before the damage?";
            let reason = all.iter().find_map(Difference::describe_limit).unwrap_or_else(|| reason.into());
            return Ok(Verified::Failed { reason });
        }
        if *must_differ && let Some(reason) = all.iter().find_map(Difference::describe_danger) {
            return Ok(Verified::Failed { reason });
        }
        let compared = all.len();
        all.retain(|difference| !names.is_empty() || !difference.is_none());
        all.sort_by_key(|difference| std::cmp::Reverse((difference.missing, difference.changed)));
        let differing = all.iter().filter(|difference| !difference.is_none()).count();
        let lines: Vec<String> = all.iter().take(MAX_LINES).map(ToString::to_string).collect();
        let evidence = format!("{differing} of {compared} tables differ");
        let summary = if lines.is_empty() { evidence.clone() } else { lines.join("; ") };
        Ok(Verified::Yes { evidence: with_output(&evidence, &lines), outputs: single_output("summary", &summary) })
    }
}

impl TryAction for CompareRows {
    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        Ok(Observed::InProgress { evidence: "comparing the rows of both databases".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.compare(context).await.map_err(without_values) {
            Err(failure) if !matches!(failure.kind, FailureKind::Again | FailureKind::Unknown) => {
                Verified::Failed { reason: failure.reason }
            }
            verified => verified?,
        })
    }

    /// Each attempt reads whole tables of the live server.
    fn verify_interval(&self) -> Duration {
        Duration::from_secs(30)
    }
}

pub(super) struct ReturnRows {
    pub(super) params: PostgresReturnRows,
    pub(super) clients: Arc<Clients>,
}

impl ReturnRows {
    /// Returns the `postgres.restore_rows` for the server that is the primary now.
    async fn resolve(&self, context: &ActionContext) -> Result<RestoreRows, Failure> {
        let PostgresReturnRows { live, source, tables, condition, overwrite, bin_directory } = &self.params;
        let params = PostgresRestoreRows {
            url: live.locate(&self.clients, call_deadline(context, READ_TIMEOUT)).await?,
            source: source.clone(),
            tables: table_list::names(tables),
            condition: table_list::condition(condition.as_deref()).map(str::to_owned),
            mode: if *overwrite { RowMode::Overwrite } else { RowMode::Missing },
            bin_directory: bin_directory.clone().unwrap_or_else(|| "/usr/bin".into()),
            ca_file: live.ca_file.clone(),
        };
        let throwaway = Some(ThrowawayCopy { database: live.database.clone() });
        Ok(RestoreRows { params, clients: Arc::clone(&self.clients), throwaway })
    }
}

impl TryAction for ReturnRows {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        self.resolve(context).await?.try_observe(context).await
    }

    async fn try_apply(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let (mut action, deadline) = (self.resolve(context).await?, call_deadline(context, READ_TIMEOUT));
        if self.params.bin_directory.is_none() {
            let live = self.params.live.connect(&self.clients, deadline).await?;
            let major = live.query_count("SELECT current_setting('server_version_num')::int / 10000", deadline).await?;
            if let Some(directory) = u32::try_from(major).ok().and_then(server_programs) {
                action.params.bin_directory = directory;
            }
        }
        action.try_apply(context, before).await.map_err(|error| error.map_failure(without_values))
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        self.resolve(context).await?.try_verify(context).await
    }
}

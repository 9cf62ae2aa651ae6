//! `mysql.query`. Statements are prepared, so the server rejects a text with several of them.

use serde_json::Value;

use crate::mysql::client::connect;
use crate::mysql::client::setup::FOR_USERS_STATEMENT;
use crate::mysql::server::read_only::kill;
use crate::mysql::settings::MysqlQuery;
use crate::sdk::action::phases::refuse_read_only;
use crate::sdk::failure::{Failure, one_line};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// Checks a condition, or makes a change.
pub(crate) struct Query(pub(crate) MysqlQuery);

impl Query {
    fn parameters(&self) -> Vec<mysql_async::Value> {
        let convert = |value: &Value| match value {
            Value::Null => mysql_async::Value::NULL,
            Value::Bool(flag) => mysql_async::Value::Int(i64::from(*flag)),
            Value::String(text) => mysql_async::Value::Bytes(text.clone().into_bytes()),
            other => other
                .as_i64()
                .map_or_else(|| mysql_async::Value::Bytes(other.to_string().into_bytes()), mysql_async::Value::Int),
        };
        self.0.parameters.iter().map(convert).collect()
    }

    /// Runs `done_when` or else the statement, and returns whether its result is the expected one, with the evidence.
    async fn evaluate(&self, context: &ActionContext) -> Result<(bool, String), Failure> {
        let (sql, parameters, expected) = match &self.0.done_when {
            Some(sql) => (sql, Vec::new(), Some("1")),
            None => (&self.0.statement, self.parameters(), self.0.expect.as_deref()),
        };
        let mut session = connect(context, &self.0.url, self.0.ca_file.as_deref()).await?;
        session.query(&format!("{FOR_USERS_STATEMENT}; START TRANSACTION READ ONLY")).await?;
        Ok(match session.prepared(sql, parameters).await? {
            Some(value) => {
                (expected.is_none_or(|expected| expected == value), format!("the result is `{}`", one_line(&value)))
            }
            None => (false, "the query returned no row".to_owned()),
        })
    }
}

impl TryAction for Query {
    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        // The query may be expensive, and may need what earlier steps create.
        let session = connect(&ready.context, &self.0.url, self.0.ca_file.as_deref()).await;
        session.map_err(|failure| finding_from_failure(&ready.subject, failure))?;
        Ok(vec![Finding::ready(ready.subject.as_str(), Aspect::Exists)])
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        if self.0.sessions_to_end().is_some() {
            return Ok(Observed::Unobservable);
        }
        if self.0.done_when.is_none() {
            return Ok(Observed::InProgress { evidence: "running the query".into() });
        }
        Ok(match self.evaluate(context).await? {
            (true, evidence) => Observed::Done { evidence },
            (false, evidence) => Observed::NotDone { evidence, before: Value::Null },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        if let Some(query) = self.0.sessions_to_end() {
            let mut session = connect(context, &self.0.url, self.0.ca_file.as_deref()).await?;
            let tables = session.query_all(&format!("{FOR_USERS_STATEMENT}; {query}")).await?;
            let selected = tables.into_iter().nth(1).unwrap_or_default();
            kill(context, &mut session, &selected).await?;
            return Ok(Applied::Accepted { evidence: "the selected sessions were ended".into() });
        }
        if self.0.done_when.is_none() {
            return Ok(refuse_read_only());
        }
        let mut session = connect(context, &self.0.url, self.0.ca_file.as_deref()).await?;
        // If the response is lost, the server rolls back a change that is still running, so a retry cannot double it.
        session.query(&format!("{FOR_USERS_STATEMENT}; START TRANSACTION")).await?;
        let write = async { session.prepared(&self.0.statement, self.parameters()).await.map_err(Failure::from) };
        let write = context.acquire_permit()?.send(write);
        write.await?;
        session.execute(context, "COMMIT").await?;
        Ok(Applied::Accepted { evidence: "the statement was committed".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        if self.0.sessions_to_end().is_some() {
            return Ok(Verified::yes("the selected sessions were ended"));
        }
        Ok(match self.evaluate(context).await? {
            (true, evidence) => Verified::yes(evidence),
            (false, evidence) => Verified::NotYet { evidence },
        })
    }
}

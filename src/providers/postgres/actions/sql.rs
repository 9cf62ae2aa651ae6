//! `postgres.sql`.

use std::time::{Duration, Instant};

use futures::TryFutureExt as _;
use serde_json::Value;

use crate::postgres::PostgresSql;
use crate::postgres::client::{QueryResult, Session, connect_as_client};
use crate::postgres::manager::{RoleChange, check_if_reachable};
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline, refuse_read_only, sanitize_output, single_output};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, TryAction};
use model::execution::reference::format_value;
use model::{Applied, Observed, Verified, sql_literal};

/// Extra time to wait beyond the statement timeout, so that the server's own timeout error arrives first.
const RESPONSE_GRACE: Duration = Duration::from_secs(2);

/// The SQLSTATE of a syntax error, also used for a missing parameter value. Retrying cannot fix either.
/// <https://www.postgresql.org/docs/current/errcodes-appendix.html>
const SYNTAX_ERROR: &str = "42601";

/// Maximum length of a value in the evidence, in characters.
const MAX_VALUE_CHARS: usize = 120;

/// Runs statements in one transaction.
pub(crate) struct Sql {
    params: PostgresSql,
}

impl Sql {
    pub(crate) fn new(params: PostgresSql) -> Result<Self, ParameterError> {
        params.validate().map_err(ParameterError::rejected)?;
        Ok(Self { params })
    }

    async fn begin(&self, context: &ActionContext, mode: &str) -> Result<Session, Failure> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let session = connect_as_client(&self.params.url, self.params.ca_file.as_deref(), deadline).await?;
        // Cap the timeout at the phase's remaining time, or an abandoned statement would keep running on the server.
        let statement_ms = self.params.statement_timeout.get().min(context.remaining()).as_millis().max(1);
        let lock_ms = self.params.lock_timeout.get().as_millis().max(1);
        // Values are joined into a statement by the standard's rules. By the old ones, a backslash would change them.
        let begin = format!(
            "BEGIN {mode}; SET LOCAL statement_timeout = '{statement_ms}ms'; SET LOCAL lock_timeout = '{lock_ms}ms'; \
             SET LOCAL standard_conforming_strings = on"
        );
        session.query(&begin, deadline).await?;
        Ok(session)
    }

    fn statement_deadline(&self, context: &ActionContext) -> Instant {
        call_deadline(context, self.params.statement_timeout.get() + RESPONSE_GRACE)
    }

    /// Runs one statement. The server rejects a string that contains several.
    async fn run_statement(
        &self,
        context: &ActionContext,
        session: &Session,
        statement: &str,
    ) -> Result<QueryResult, Failure> {
        let parameter_count = session.parse(statement, self.statement_deadline(context)).await?;
        let parameters = &self.params.parameters;
        if parameter_count == 0 {
            return session.query(statement, self.statement_deadline(context)).await;
        }
        if parameter_count > parameters.len() {
            let reason = format!(
                "postgres: the statement names ${parameter_count}, and `parameters` has {} values",
                parameters.len()
            );
            return Err(Failure::refused(reason).with_code(Some(SYNTAX_ERROR)));
        }
        // Use `PREPARE` and `EXECUTE`, because only then is the result returned as text regardless of its type.
        let values: Vec<String> =
            parameters[..parameter_count].iter().map(|value| sql_literal(&format_value(value))).collect();
        session.query(&format!("PREPARE failoverd AS {statement}"), self.statement_deadline(context)).await?;
        let result = session
            .query(&format!("EXECUTE failoverd({})", values.join(", ")), self.statement_deadline(context))
            .await?;
        session.query("DEALLOCATE failoverd", self.statement_deadline(context)).await?;
        Ok(result)
    }

    /// Runs all statements and returns the result of the last one.
    async fn run_statements(&self, context: &ActionContext, session: &Session) -> Result<QueryResult, Failure> {
        let mut result = QueryResult::default();
        for statement in self.params.statement.all() {
            result = self.run_statement(context, session, statement).await?;
        }
        Ok(result)
    }

    /// Runs the statements in a READ ONLY transaction.
    async fn query_read_only(&self, context: &ActionContext) -> Result<QueryResult, Failure> {
        let session = self.begin(context, "READ ONLY").await?;
        self.run_statements(context, &session).await
    }

    /// Evaluates `done_when`. Returns `None` if there is no such query.
    async fn check_done_when(&self, context: &ActionContext) -> Result<Option<(bool, String)>, Failure> {
        let Some(query) = self.params.done_when.as_deref() else { return Ok(None) };
        let session = self.begin(context, "READ ONLY").await?;
        let result = self.run_statement(context, &session, query).await?;
        let is_done = matches!(first_value(&result), Some("t" | "true" | "1" | "on"));
        Ok(Some((is_done, format!("`done_when` answered {}", summarize(&result)))))
    }

    /// Describes the first expectation that the result does not meet.
    fn unmet_expectation(&self, result: &QueryResult) -> Option<String> {
        let params = &self.params;
        let value = first_value(result);
        if let Some(expected) = params.expect.as_deref().filter(|expected| value != Some(*expected)) {
            return Some(format!("it answered {}, and not {expected:?}", summarize(result)));
        }
        let number = value.and_then(|text| text.trim().parse::<f64>().ok()).filter(|number| !number.is_nan());
        for (bound, is_minimum) in [(params.at_least, true), (params.at_most, false)] {
            let Some(bound) = bound else { continue };
            match number {
                None => return Some(format!("it answered {}, which is not a number", summarize(result))),
                Some(number) if is_minimum && number < bound => return Some(format!("{number} is less than {bound}")),
                Some(number) if !is_minimum && number > bound => return Some(format!("{number} is more than {bound}")),
                Some(_) => {}
            }
        }
        let rows = if result.first.is_some() { result.returned } else { result.counted };
        let expected = params.rows.filter(|expected| rows != *expected)?;
        Some(format!("{rows} rows, and not {expected}"))
    }
}

/// Classifies a server error before COMMIT, which rolls the transaction back. Some errors are retryable.
fn classify_rollback(failure: Failure) -> Failure {
    match failure.code.as_deref() {
        // Cancelled by a timeout, a deadlock, a serialization failure.
        Some(code) if code == "57014" || code.starts_with("40") => Failure { kind: FailureKind::Again, ..failure },
        _ => failure,
    }
}

/// Makes a serialization failure at COMMIT retryable, since the transaction was not committed.
fn classify_commit(WriteFailure(failure): WriteFailure) -> WriteFailure {
    WriteFailure(match failure.code.as_deref() {
        Some(code) if code.starts_with("40") => Failure { kind: FailureKind::Again, ..failure },
        _ => failure,
    })
}

fn first_value(result: &QueryResult) -> Option<&str> {
    result.first.as_ref()?.first()?.as_deref()
}

/// Summarizes a result for the evidence.
fn summarize(result: &QueryResult) -> String {
    match &result.first {
        None => format!("{} rows changed", result.counted),
        Some(row) => {
            let text: String = match row.first().and_then(Option::as_deref) {
                None => "null".into(),
                Some(text) => format!("{:?}", sanitize_output(text).chars().take(MAX_VALUE_CHARS).collect::<String>()),
            };
            let rows = if result.returned == 1 { "row" } else { "rows" };
            format!("{text} ({} {rows})", result.returned)
        }
    }
}

impl TryAction for Sql {
    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        if self.params.read_only {
            return Ok(Observed::InProgress { evidence: "checking".into() });
        }
        if self.params.statement.all().iter().any(|statement| statement.to_lowercase().contains("pg_promote")) {
            let (ca_file, deadline) = (self.params.ca_file.as_deref(), call_deadline(context, READ_TIMEOUT));
            check_if_reachable(&self.params.url, ca_file, RoleChange::Promote, deadline).await?;
        }
        Ok(match self.check_done_when(context).await? {
            None => Observed::Unobservable,
            Some((true, evidence)) => Observed::Done { evidence },
            Some((false, evidence)) => Observed::NotDone { evidence, before: Value::Null },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        if self.params.read_only {
            return Ok(refuse_read_only());
        }
        let session = self.begin(context, "").await?;
        let permit = context.acquire_permit()?;
        // If the response is lost, a function's side effects outside the transaction may still have occurred.
        let result = permit.send(self.run_statements(context, &session).map_err(classify_rollback)).await?;
        if let Some(unmet) = self.unmet_expectation(&result) {
            return Err(Failure::refused(format!("rolled back: {unmet}")).into());
        }
        // The statements may have taken long. If the permit is denied now, everything is rolled back.
        let permit = context.acquire_permit()?;
        session.execute(permit, "COMMIT", call_deadline(context, READ_TIMEOUT)).await.map_err(classify_commit)?;
        Ok(Applied::Accepted { evidence: format!("committed; {}", summarize(&result)) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        if !self.params.read_only {
            return Ok(match self.check_done_when(context).await? {
                // `verify` is called only after the commit.
                None => Verified::yes("committed; there is nothing to verify"),
                Some((true, evidence)) => Verified::yes(evidence),
                Some((false, evidence)) => Verified::NotYet { evidence },
            });
        }
        Ok(match self.query_read_only(context).await {
            Ok(result) => match self.unmet_expectation(&result) {
                None => Verified::Yes {
                    evidence: format!("it answered {}", summarize(&result)),
                    outputs: single_output("value", first_value(&result).unwrap_or_default()),
                },
                Some(evidence) => Verified::NotYet { evidence },
            },
            // Waiting cannot fix a syntax error, whereas a missing table may still appear.
            Err(failure) if failure.code.as_deref() == Some(SYNTAX_ERROR) => {
                Verified::Failed { reason: failure.reason }
            }
            Err(failure) => failure.into_verified(),
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_value_is_truncated_in_evidence_and_output() {
        let result = QueryResult { first: Some(vec![Some("x".repeat(5000))]), returned: 1, counted: 1 };
        assert!(summarize(&result).len() < 150);
        assert_eq!(single_output("value", &"é\n".repeat(5000))["value"].chars().count(), 1000);
    }
}

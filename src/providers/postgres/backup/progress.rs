//! Reads and writes the progress of a restore in its target database. See [`RestoreMarker`].

use std::time::Instant;

use serde_json::Value;

use super::restore_marker::RestoreMarker;
use crate::postgres::client::Session;
use crate::postgres::quote::{quote_identifier, quote_literal};
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, ActionResult};
use model::{Observed, Outputs, Verified};

/// The relations of users, as `c`, with their schemas, as `n`.
pub(super) const USER_RELATIONS: &str = "pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
    AND n.nspname <> 'information_schema' AND n.nspname !~ '^pg_' AND NOT EXISTS \
    (SELECT FROM pg_depend d WHERE d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.deptype = 'e')";

/// The state of a restore according to the step's marker.
pub(super) enum Progress {
    NotStarted,
    /// It started and did not finish. `last_error` may be empty.
    Interrupted {
        last_error: String,
    },
    /// A session of the restore is still active.
    Running {
        sessions: u64,
    },
    Finished {
        at: String,
        summary: String,
    },
}

/// Returns the key that identifies this run and step in the target database.
pub(super) fn marker_key(context: &ActionContext) -> String {
    let run = context.run.as_ref().map_or("dry-run", |run| run.as_str());
    format!("{run}/{}", context.step)
}

/// Returns the `application_name` of the restore's sessions. PostgreSQL truncates it to 63 bytes.
pub(super) fn session_name(context: &ActionContext) -> String {
    let key: String = marker_key(context).chars().filter(char::is_ascii_graphic).collect();
    format!("failoverd {key}").chars().take(63).collect()
}

pub(super) async fn count_tables(context: &ActionContext, session: &Session) -> Result<u64, Failure> {
    let sql = format!("SELECT count(*)::text FROM {USER_RELATIONS} WHERE c.relkind IN ('r', 'p')");
    session.query_count(&sql, call_deadline(context, READ_TIMEOUT)).await
}

impl Progress {
    pub(super) async fn fetch(context: &ActionContext, session: &Session) -> Result<Self, Failure> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        if session.is_in_recovery(deadline).await? {
            return Err(Failure::refused("in recovery: nothing can be restored into a standby"));
        }
        // Sessions come first: one that commits between the two queries then shows in the marker.
        let name = quote_literal(&session_name(context));
        let sql = format!("SELECT count(*)::text FROM pg_stat_activity WHERE application_name = {name}");
        let sessions = session.query_count(&sql, deadline).await?;
        let (comment, _) = fetch_comment(session, deadline).await?;
        let Some(marker) = RestoreMarker::parse(&comment, &marker_key(context)) else { return Ok(Self::NotStarted) };
        if marker.epoch > context.epoch.0 {
            return Err(Failure::refused(context.refuse_as_overtaken("this restore", marker.epoch)));
        }
        Ok(match marker.finished_at {
            Some(at) => Self::Finished { at, summary: marker.note },
            None if sessions > 0 => Self::Running { sessions },
            None => Self::Interrupted { last_error: marker.note },
        })
    }

    /// Fails unless a new attempt may begin.
    pub(super) fn check_idle(&self) -> Result<(), Failure> {
        match self {
            Self::NotStarted | Self::Interrupted { .. } => Ok(()),
            Self::Running { sessions } => {
                Err(Failure::retryable(format!("{sessions} sessions of an earlier restore are still at work")))
            }
            Self::Finished { at, .. } => Err(Failure::retryable(format!("it ended at {at} already"))),
        }
    }

    pub(super) fn into_observed(self) -> Observed {
        let not_done = |evidence| Observed::NotDone { evidence, before: Value::Null };
        match self {
            Self::Finished { at, .. } => Observed::Done { evidence: format!("restored; it ended at {at}") },
            Self::Running { sessions } => Observed::Unknown {
                reason: format!(
                    "{sessions} sessions of an earlier restore are still at work, and nobody waits for them"
                ),
            },
            Self::Interrupted { last_error } if last_error.is_empty() => {
                not_done("it was started and did not finish".into())
            }
            Self::Interrupted { last_error } => not_done(last_error),
            Self::NotStarted => not_done("not restored".into()),
        }
    }

    pub(super) fn into_verified(self, mut outputs: Outputs) -> Verified {
        match self {
            Self::Finished { at, summary } => {
                let summary = if summary.is_empty() { format!("restored at {at}") } else { summary };
                outputs.insert("summary".into(), summary.clone());
                Verified::Yes { evidence: summary, outputs }
            }
            Self::Running { sessions } => Verified::NotYet { evidence: format!("{sessions} sessions at work") },
            _ => Verified::NotYet { evidence: "the database's comment does not say that it ended".into() },
        }
    }
}

/// Records that an attempt begins.
pub(super) async fn mark_begun(context: &ActionContext, session: &Session) -> ActionResult<()> {
    let deadline = call_deadline(context, READ_TIMEOUT);
    let (comment, database) = fetch_comment(session, deadline).await?;
    let marker = RestoreMarker { epoch: context.epoch.0, finished_at: None, note: String::new() };
    let statement = comment_statement(context, &database, &comment, &marker);
    let permit = context.acquire_permit()?;
    session.execute(permit, &statement, deadline).await?;
    Ok(())
}

/// Records the summary or the error of an attempt.
pub(super) async fn mark_result(
    context: &ActionContext,
    session: &Session,
    result: Result<&str, &str>,
) -> ActionResult<()> {
    let statement = result_statement(context, session, result).await?;
    let permit = context.acquire_permit()?;
    session.execute(permit, &statement, call_deadline(context, READ_TIMEOUT)).await?;
    Ok(())
}

/// Returns the statement that records the result. It fails if another restore has replaced the marker.
pub(super) async fn result_statement(
    context: &ActionContext,
    session: &Session,
    result: Result<&str, &str>,
) -> Result<String, Failure> {
    let deadline = call_deadline(context, READ_TIMEOUT);
    let (comment, database) = fetch_comment(session, deadline).await?;
    let own = RestoreMarker::parse(&comment, &marker_key(context)).filter(|marker| marker.epoch == context.epoch.0);
    let mut marker = own.ok_or_else(|| Failure::refused("another restore has taken the place of this one"))?;
    match result {
        Ok(summary) => {
            let now = session.query_value("SELECT date_trunc('second', clock_timestamp())::text", deadline).await?;
            (marker.finished_at, marker.note) = (Some(now), summary.to_owned());
        }
        // The commit succeeded, and only its answer was lost.
        Err(_) if marker.finished_at.is_some() => {}
        Err(error) => error.clone_into(&mut marker.note),
    }
    Ok(comment_statement(context, &database, &comment, &marker))
}

fn comment_statement(context: &ActionContext, database: &str, comment: &str, marker: &RestoreMarker) -> String {
    let text = quote_literal(&marker.merge_into(comment, &marker_key(context)));
    format!("COMMENT ON DATABASE {} IS {text}", quote_identifier(database))
}

/// Returns the database's comment and name.
async fn fetch_comment(session: &Session, deadline: Instant) -> Result<(String, String), Failure> {
    let sql = "SELECT coalesce(shobj_description(oid, 'pg_database'), ''), datname FROM pg_database \
               WHERE datname = current_database()";
    let mut row = session.query_row(sql, deadline).await?.into_iter().flatten();
    match (row.next(), row.next()) {
        (Some(comment), Some(database)) => Ok((comment, database)),
        _ => Err(Failure::unknown("postgres: the comment of the database was not returned")),
    }
}

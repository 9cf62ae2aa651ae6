//! `postgres.verify_write`, and the test write that proves that a server is writable.

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::settings::is_table_name;
use super::{PostgresVerifyWrite, check_cluster, quote_identifier, quote_literal, quote_table};
use crate::postgres::client::{Session, connect};
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline, refuse_read_only};
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;
use crate::sdk::traits::{Action, ActionContext, Denied};
use kernel::model::{Applied, Observed, Verified};

/// Time after which the test commit counts as hanging.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The parameters for opening a second connection to the server.
#[derive(Clone, Copy)]
pub(crate) struct ConnectParams<'a> {
    pub url: &'a SecretText,
    pub ca_file: Option<&'a Path>,
}

/// Commits a logical WAL message, which leaves nothing in any schema, and confirms the commit. It exercises everything
/// that a row would: a transaction ID, the disk and the synchronous standbys.
pub(crate) async fn prove_writable(
    context: &ActionContext,
    endpoint: ConnectParams<'_>,
    session: &Session,
    deadline: Instant,
) -> Verified {
    match session.query_value("SELECT current_setting('transaction_read_only')", deadline).await {
        Ok(setting) if setting == "off" => {}
        Ok(_) => return not_yet("not in recovery, and transactions are read-only by default"),
        Err(failure) => return failure.into_verified(),
    }
    let epoch = context.epoch;
    let sql = format!("SELECT pg_logical_emit_message(true, 'failoverd', 'epoch={epoch}')::text, txid_current()::text");
    let commit_deadline = deadline.min(Instant::now() + COMMIT_TIMEOUT);
    let (lsn, transaction) = match session.query_row(&sql, commit_deadline).await.map(|row| row.into_iter()) {
        Ok(mut row) => match (row.next().flatten(), row.next().flatten()) {
            (Some(lsn), Some(transaction)) => (lsn, transaction),
            _ => return not_yet("not in recovery, and a write was answered with nothing"),
        },
        Err(_) if Instant::now() >= commit_deadline => {
            // Cancel the commit, or each further check would leave another backend waiting.
            session.cancel(Duration::from_millis(500)).await;
            return not_yet(&format!(
                "not in recovery, but a commit did not end within {COMMIT_TIMEOUT:?}: {}",
                diagnose_hang(context, endpoint).await
            ));
        }
        Err(failure) => return failure.into_verified(),
    };
    match session.query_value(&format!("SELECT txid_status({transaction})"), deadline).await {
        Ok(status) if status == "committed" => {
            Verified::yes(format!("not in recovery; a write was committed at {lsn}, and is read back as committed"))
        }
        Ok(status) => not_yet(&format!("not in recovery, but a write at {lsn} is read back as {status}")),
        Err(failure) => failure.into_verified(),
    }
}

/// Explains why commits may hang. Uses a new connection, because the old one is blocked.
async fn diagnose_hang(context: &ActionContext, endpoint: ConnectParams<'_>) -> String {
    let deadline = call_deadline(context, READ_TIMEOUT);
    let query = async {
        let session = connect(endpoint.url, endpoint.ca_file, deadline).await?;
        session.query_value("SELECT current_setting('synchronous_standby_names')", deadline).await
    };
    match query.await {
        Ok(names) if names.is_empty() => "not for a synchronous standby; is its disk slow or full?".into(),
        Ok(names) => format!("it waits for a synchronous standby (synchronous_standby_names = '{names}')"),
        Err(failure) => failure.reason,
    }
}

fn not_yet(evidence: &str) -> Verified {
    Verified::NotYet { evidence: evidence.to_owned() }
}

/// Polls until the server accepts a write.
pub(crate) struct VerifyWrite {
    params: PostgresVerifyWrite,
}

impl VerifyWrite {
    pub(crate) fn new(params: PostgresVerifyWrite) -> Result<Self, String> {
        match &params.table {
            Some(name) if !is_table_name(name) => Err(format!("`{name}` is not the name of a table")),
            None if !params.row.is_empty() => Err("there is a row and no `table` for it".into()),
            _ => Ok(Self { params }),
        }
    }

    /// Inserts the row with all constraints checked, reads it back, and rolls it back.
    async fn test_insert(&self, session: &Session, name: &str, deadline: Instant) -> Result<String, Failure> {
        let columns: Vec<String> = self.params.row.keys().map(|column| quote_identifier(column)).collect();
        let values: Vec<String> = self.params.row.values().map(|text| quote_literal(text)).collect();
        let row = if columns.is_empty() {
            "DEFAULT VALUES".into()
        } else {
            format!("({}) VALUES ({})", columns.join(", "), values.join(", "))
        };
        session.run("BEGIN; SET LOCAL statement_timeout = '5s'; SET LOCAL lock_timeout = '2s'", deadline).await?;
        let sql = format!("INSERT INTO {} {row} RETURNING ctid", quote_table(name));
        let inserted = session.run(&sql, deadline).await?;
        let Some(ctid) = inserted.first.and_then(|row| row.into_iter().next().flatten()) else {
            return Err(Failure::unknown(format!("{name} took a row and did not keep it (a trigger?)")));
        };
        session.run("SET CONSTRAINTS ALL IMMEDIATE", deadline).await?;
        let sql = format!("SELECT 1 FROM {} WHERE ctid = '{ctid}'", quote_table(name));
        if session.run(&sql, deadline).await?.returned == 0 {
            return Err(Failure::unknown(format!("the row that {name} took cannot be read back")));
        }
        session.run("ROLLBACK", deadline).await?;
        Ok(format!("{name} took a row, which was read back and rolled back"))
    }
}

impl Action for VerifyWrite {
    async fn observe(&self, _context: &ActionContext) -> Observed {
        Observed::InProgress { evidence: "looking whether it takes writes".into() }
    }

    async fn apply(&self, _context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        Ok(refuse_read_only())
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let endpoint = ConnectParams { url: &self.params.url, ca_file: self.params.ca_file.as_deref() };
        let check = async {
            let session = connect(endpoint.url, endpoint.ca_file, deadline).await?;
            check_cluster(&session, self.params.system_identifier.as_deref(), deadline).await?;
            if session.query_value("SELECT pg_is_in_recovery()::text", deadline).await? == "true" {
                return Ok(not_yet("in recovery: it is a standby"));
            }
            let verified = prove_writable(context, endpoint, &session, deadline).await;
            match (&self.params.table, verified) {
                (Some(name), Verified::Yes { evidence, .. }) => {
                    let inserted = self.test_insert(&session, name, deadline).await?;
                    Ok(Verified::yes(format!("{evidence}; {inserted}")))
                }
                (_, verified) => Ok::<_, Failure>(verified),
            }
        };
        check.await.unwrap_or_else(Failure::into_verified)
    }
}

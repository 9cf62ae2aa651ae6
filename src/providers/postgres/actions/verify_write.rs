//! `postgres.verify_write`, and the test write that proves that a server is writable.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::postgres::PostgresVerifyWrite;
use crate::postgres::client::{Session, connect};
use crate::postgres::quote::{quote_identifier, quote_literal, quote_table};
use crate::postgres::settings::is_table_name;
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, TryAction};
use model::{Observed, Verified};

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
) -> Result<Verified, Failure> {
    let epoch = context.epoch;
    // The server would emit the message in a read-only transaction too.
    let sql = format!(
        "SELECT pg_logical_emit_message(true, 'failoverd', 'epoch={epoch}')::text, txid_current()::text \
         WHERE current_setting('transaction_read_only') = 'off'"
    );
    let commit_deadline = deadline.min(Instant::now() + COMMIT_TIMEOUT);
    let (lsn, transaction) = match session.query(&sql, commit_deadline).await.map(|result| result.first) {
        Ok(None) => {
            let evidence = "not in recovery, and transactions are read-only by default".into();
            return Ok(Verified::NotYet { evidence });
        }
        Ok(Some(row)) => match <[_; 2]>::try_from(row) {
            Ok([Some(lsn), Some(transaction)]) => (lsn, transaction),
            _ => {
                return Ok(Verified::NotYet {
                    evidence: "not in recovery, and a write was answered with nothing".into(),
                });
            }
        },
        Err(_) if Instant::now() >= commit_deadline => {
            // Cancel the commit, or each further check would leave another backend waiting.
            session.cancel(COMMIT_TIMEOUT).await;
            let evidence = format!(
                "not in recovery, but a commit did not end within {}: {}",
                model::HumanDuration(COMMIT_TIMEOUT),
                diagnose_hang(context, endpoint).await
            );
            return Ok(Verified::NotYet { evidence });
        }
        Err(failure) => return Err(failure),
    };
    let status = session.query_value(&format!("SELECT txid_status({transaction})"), deadline).await?;
    if status != "committed" {
        let evidence = format!("not in recovery, but a write at {lsn} is read back as {status}");
        return Ok(Verified::NotYet { evidence });
    }
    Ok(Verified::yes(format!("not in recovery; a write was committed at {lsn}, and is read back as committed")))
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

/// Polls until the server accepts a write.
pub(crate) struct VerifyWrite {
    params: PostgresVerifyWrite,
}

impl VerifyWrite {
    pub(crate) fn new(params: PostgresVerifyWrite) -> Result<Self, ParameterError> {
        match &params.table {
            Some(name) if !is_table_name(name) => Err(ParameterError::invalid(name, "the name of a table")),
            None if !params.row.is_empty() => Err(ParameterError::Constraint("there is a row and no `table` for it")),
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
        session.query("BEGIN; SET LOCAL statement_timeout = '5s'; SET LOCAL lock_timeout = '2s'", deadline).await?;
        let sql = format!("INSERT INTO {} {row} RETURNING ctid", quote_table(name));
        let inserted = session.query(&sql, deadline).await?;
        let Some(ctid) = inserted.first.and_then(|row| row.into_iter().next().flatten()) else {
            return Err(Failure::unknown(format!("{name} accepted a row and did not keep it (a trigger?)")));
        };
        session.query("SET CONSTRAINTS ALL IMMEDIATE", deadline).await?;
        let sql = format!("SELECT 1 FROM {} WHERE ctid = '{ctid}'", quote_table(name));
        if session.query(&sql, deadline).await?.returned == 0 {
            return Err(Failure::unknown(format!("the row that {name} accepted cannot be read back")));
        }
        session.query("ROLLBACK", deadline).await?;
        Ok(format!("{name} accepted a row, which was read back and rolled back"))
    }
}

impl TryAction for VerifyWrite {
    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        Ok(Observed::InProgress { evidence: "checking whether it accepts writes".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let endpoint = ConnectParams { url: &self.params.url, ca_file: self.params.ca_file.as_deref() };
        let session = connect(endpoint.url, endpoint.ca_file, deadline).await?;
        session.check_cluster(self.params.system_identifier.as_deref(), deadline).await?;
        if session.is_in_recovery(deadline).await? {
            return Ok(Verified::NotYet { evidence: "in recovery: it is a standby".into() });
        }
        Ok(match (&self.params.table, prove_writable(context, endpoint, &session, deadline).await?) {
            (Some(name), Verified::Yes { evidence, .. }) => {
                let inserted = self.test_insert(&session, name, deadline).await?;
                Verified::yes(format!("{evidence}; {inserted}"))
            }
            (_, verified) => verified,
        })
    }
}

//! PostgreSQL actions and probe: `postgres.promote`, and the helpers that all actions share.

pub mod backup;
pub mod client;
mod data_settings;
pub(crate) mod probe;
mod probe_errors;
mod probe_settings;
pub(crate) mod replication;
mod settings;

use std::sync::Arc;
use std::time::Instant;

use serde_json::Value;

use self::epoch::GuardError;
use crate::postgres::client::{Session, connect};
use crate::sdk::action::family::actions;
use crate::sdk::action::phases::{FencedReadError, READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{Action, ActionContext, AnyAction, Denied, ReadyContext};
use kernel::model::{Applied, Finding, Observed, Verified};

pub use data_settings::{OnDiverged, PostgresCompareCounts, PostgresFollow, PostgresRestore};
pub use probe_settings::PostgresProbe;
pub use settings::{PostgresFence, PostgresPromote, PostgresSql, PostgresVerifyWrite};

mod epoch;
mod fence;
mod fence_privilege;
mod follow;
mod sql;
mod standby;
mod verify_write;

actions! {
    /// Actions that connect directly to PostgreSQL.
    PostgresAction {
        /// Promotes a standby.
        Promote(PostgresPromote) = "postgres.promote",
        /// Runs SQL statements, or waits until a query returns the expected result.
        Sql(PostgresSql) = "postgres.sql",
        /// Waits until the server accepts writes.
        VerifyWrite(PostgresVerifyWrite) = "postgres.verify_write",
        /// Makes the old primary refuse writes.
        Fence(PostgresFence) = "postgres.fence",
        /// Brings the old primary back as a standby of the new one.
        Follow(PostgresFollow) = "postgres.follow",
        /// Restores a dump with `pg_restore`.
        Restore(PostgresRestore) = "postgres.restore",
        /// Waits until tables have the expected numbers of rows.
        CompareCounts(PostgresCompareCounts) = "postgres.compare_counts",
    }
}

/// Builds a `postgres.*` action.
///
/// # Errors
/// Fails if the parameters are invalid.
pub fn build(action: PostgresAction, _clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
    Ok(match action {
        PostgresAction::Promote(params) => Box::new(Promote::new(params)),
        PostgresAction::Sql(params) => Box::new(sql::Sql::new(params)?),
        PostgresAction::VerifyWrite(params) => Box::new(verify_write::VerifyWrite::new(params)?),
        PostgresAction::Fence(params) => Box::new(fence::Fence::new(params)),
        PostgresAction::Follow(params) => Box::new(follow::Follow::new(params)),
        PostgresAction::Restore(params) => Box::new(backup::restore::Restore::new(params)?),
        PostgresAction::CompareCounts(params) => Box::new(backup::compare_counts::CompareCounts::new(params)?),
    })
}

/// Rejects a server of another cluster, since an address may have been repointed.
async fn check_cluster(session: &Session, expected: Option<&str>, deadline: Instant) -> Result<(), Failure> {
    let Some(expected) = expected else { return Ok(()) };
    let sql = "SELECT system_identifier::text FROM pg_control_system()";
    let actual = session.query_value(sql, deadline).await?;
    if actual == expected {
        Ok(())
    } else {
        Err(Failure::refused(format!("another cluster: its system identifier is {actual}, not {expected}")))
    }
}

/// Quotes an SQL identifier, preserving its case.
fn quote_identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes `table` or `schema.table`.
fn quote_table(name: &str) -> String {
    name.split('.').map(quote_identifier).collect::<Vec<_>>().join(".")
}

/// Quotes an SQL string literal, independently of `standard_conforming_strings`.
fn quote_literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}

/// Makes a standby writable. Requires PostgreSQL 12 or later.
///
/// Without `system_identifier`, any server that is not in recovery counts as promoted, whichever cluster it belongs to.
/// <https://www.postgresql.org/docs/current/functions-admin.html#FUNCTIONS-RECOVERY-CONTROL>
pub struct Promote {
    params: PostgresPromote,
}

/// A server's recovery state.
struct RecoveryState {
    in_recovery: bool,
    /// A description of the state, for the journal.
    evidence: String,
}

impl Promote {
    /// Creates the action.
    pub fn new(params: PostgresPromote) -> Self {
        Self { params }
    }

    async fn connect(&self, deadline: Instant) -> Result<Session, Failure> {
        connect(&self.params.url, self.params.ca_file.as_deref(), deadline).await
    }

    /// Reads the recovery state, and rejects a server of another cluster.
    async fn fetch_state(&self, session: &Session, deadline: Instant) -> Result<RecoveryState, Failure> {
        check_cluster(session, self.params.system_identifier.as_deref(), deadline).await?;
        let in_recovery = session.query_value("SELECT pg_is_in_recovery()::text", deadline).await? == "true";
        let evidence = if in_recovery {
            standby::check_not_managed(session, deadline).await?;
            let sql = "SELECT coalesce(pg_last_wal_receive_lsn()::text, 'nothing'), \
                       coalesce(pg_last_wal_replay_lsn()::text, 'nothing')";
            let mut row = session.query_row(sql, deadline).await?.into_iter().flatten();
            let mut next = || row.next().unwrap_or_else(|| "nothing".into());
            let (received, replayed) = (next(), next());
            let blockers = standby::describe_blocker(session, deadline).await.unwrap_or_default();
            format!("in recovery; received up to {received}, replayed up to {replayed}{blockers}")
        } else {
            "not in recovery".into()
        };
        Ok(RecoveryState { in_recovery, evidence })
    }
}

impl Action for Promote {
    async fn ready(&self, context: &ReadyContext) -> Vec<Finding> {
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        let session = match self.connect(deadline).await {
            Ok(session) => session,
            Err(failure) => return vec![finding_from_failure("PostgreSQL standby", failure)],
        };
        let names = self.params.synchronous_standby_names.as_deref();
        standby::check_readiness(&session, self.params.system_identifier.as_deref(), names, deadline).await
    }

    async fn observe(&self, context: &ActionContext) -> Observed {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let fetch = async {
            let session = self.connect(deadline).await?;
            let state = self.fetch_state(&session, deadline).await?;
            if state.in_recovery {
                epoch::check(context, &session, deadline).await?;
            }
            Ok::<_, FencedReadError>(state)
        };
        match fetch.await {
            Ok(RecoveryState { in_recovery: false, evidence }) => Observed::Done { evidence },
            Ok(RecoveryState { in_recovery: true, evidence }) => Observed::NotDone { evidence, before: Value::Null },
            Err(halt) => halt.into_observed(),
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let prepared = async {
            let session = self.connect(deadline).await?;
            let state = self.fetch_state(&session, deadline).await?;
            if state.in_recovery { Ok(session) } else { Err(Failure::retryable("not in recovery any more")) }
        };
        let session = match prepared.await {
            Ok(session) => session,
            Err(failure) => return Ok(failure.into_not_sent()),
        };
        let guard = match epoch::record(context, &session, deadline).await {
            Ok(guard) => guard,
            Err(error) => return error.not_sent(),
        };
        if let Some(names) = &self.params.synchronous_standby_names {
            let setting = format!("ALTER SYSTEM SET synchronous_standby_names = {}", quote_literal(names));
            for sql in [setting.as_str(), "SELECT pg_reload_conf()"] {
                context.permit()?;
                if let Err(failure) = session.run(sql, deadline).await {
                    // The server accepts no writes yet, so the setting has had no effect.
                    return Ok(failure.into_not_sent());
                }
            }
        }
        // Do not wait for the promotion: `verify` does that, and a prompt response keeps the outcome known.
        match guard.call_guarded(context, &session, "pg_promote(false)", deadline).await {
            Ok(accepted) if accepted == "true" => {
                // Without a permit no session is terminated, but the promotion is already under way.
                let terminated =
                    match standby::terminate_blockers(context, &session, deadline).await.unwrap_or_default() {
                        0 => String::new(),
                        terminated => format!("; {terminated} sessions that held up its replay were ended"),
                    };
                Ok(Applied::Accepted {
                    evidence: format!("PostgreSQL took the promotion{terminated}{}", guard.evidence_suffix()),
                })
            }
            Ok(_) => Ok(Applied::Unknown { reason: "pg_promote answered false".into() }),
            Err(GuardError::Halted(FencedReadError::Blind(failure))) => Ok(failure.into_applied()),
            Err(error) => error.not_sent(),
        }
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let session = match self.connect(deadline).await {
            Ok(session) => session,
            Err(failure) => return failure.into_verified(),
        };
        match self.fetch_state(&session, deadline).await {
            Ok(RecoveryState { in_recovery: false, .. }) => {
                let endpoint =
                    verify_write::ConnectParams { url: &self.params.url, ca_file: self.params.ca_file.as_deref() };
                verify_write::prove_writable(context, endpoint, &session, deadline).await
            }
            Ok(RecoveryState { evidence, .. }) => Verified::NotYet { evidence },
            Err(failure) => failure.into_verified(),
        }
    }
}

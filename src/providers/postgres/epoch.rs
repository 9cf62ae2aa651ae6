//! Stores the epoch that last changed a server on the server itself, as `failoverd.epoch_7 = 'RUN-…'` in
//! `postgresql.auto.conf`. Unlike a table, that file is also writable on a standby. No reload is needed, because
//! `pg_file_settings` reads the file.
//!
//! Each epoch has its own setting and the highest one counts, so a late writer can add its own but cannot remove a
//! newer one. A change runs in the same statement that checks the settings, so the server itself rejects a call that
//! was delayed after its permit.
//!
//! Limits: only a superuser may read or write these settings, and a server with `allow_alter_system = off` rejects
//! them. The change then proceeds unguarded, and its evidence says so. `ALTER SYSTEM` cannot be conditional: one that
//! is in flight is executed, but the calls that put it into effect (the reload, the termination of sessions) are
//! rejected.

use std::time::Instant;

use super::quote::quote_literal;
use crate::postgres::client::Session;
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};

/// Selects the highest recorded epoch, or 0 if there is none.
pub(super) const NEWEST_EPOCH_QUERY: &str = "SELECT coalesce(max(substring(name from '^failoverd\\.epoch_([0-9]{1,18})$')::bigint), 0) AS newest \
                      FROM pg_file_settings";

/// The prefix of the result that the server returns instead of making the change.
const OVERTAKEN_PREFIX: &str = "overtaken by ";

/// The result that the server returns instead of making the change, if the run's epoch is not there.
const NOT_RECORDED: &str = "the epoch is not recorded";

/// Maximum number of older epoch settings that are removed at once.
const MAX_CLEANUP_EPOCHS: usize = 10;

/// The state of epoch fencing on a server.
pub(crate) enum EpochGuard {
    /// This run's epoch is recorded, and the next call is conditional on it.
    Active,
    /// The epoch cannot be recorded, for this reason.
    Unavailable(String),
}

/// Fails if a higher epoch has changed the server. A role that may not read the settings goes unguarded.
pub(crate) async fn check(context: &ActionContext, session: &Session, deadline: Instant) -> ActionResult<EpochGuard> {
    StoredEpochs::fetch(session, deadline).await?.check(context)
}

/// Records this run's epoch, unless a higher one exists.
pub(crate) async fn record(context: &ActionContext, session: &Session, deadline: Instant) -> ActionResult<EpochGuard> {
    StoredEpochs::fetch(session, deadline).await?.replace(context, session, deadline).await
}

/// The epochs on a server.
pub(crate) enum StoredEpochs {
    Readable(Vec<u64>),
    Denied(String),
}

impl StoredEpochs {
    pub(crate) async fn fetch(session: &Session, deadline: Instant) -> Result<Self, Failure> {
        let sql = "SELECT DISTINCT substring(name from '[0-9]+') FROM pg_file_settings \
                   WHERE name ~ '^failoverd\\.epoch_[0-9]{1,18}$'";
        match session.query_column(sql, deadline).await {
            Ok(epochs) => Ok(Self::Readable(epochs.iter().filter_map(|epoch| epoch.parse().ok()).collect())),
            Err(failure) if failure.kind == FailureKind::Denied => Ok(Self::Denied(failure.reason)),
            Err(failure) => Err(failure),
        }
    }

    /// See [`check`].
    pub(crate) fn check(&self, context: &ActionContext) -> ActionResult<EpochGuard> {
        match self {
            Self::Readable(epochs) => {
                context.check_epoch("the server", epochs.iter().copied().max().unwrap_or_default())?;
                Ok(EpochGuard::Active)
            }
            Self::Denied(reason) => Ok(EpochGuard::Unavailable(reason.clone())),
        }
    }

    /// Records the run's epoch, and removes older ones so that they do not accumulate.
    pub(crate) async fn replace(
        self,
        context: &ActionContext,
        session: &Session,
        deadline: Instant,
    ) -> ActionResult<EpochGuard> {
        let guard = self.check(context)?;
        let Self::Readable(epochs) = self else { return Ok(guard) };
        let run = quote_literal(context.run.as_ref().map_or("none", |run| run.as_str()));
        // Before PostgreSQL 17, `ALTER SYSTEM` accepts only a setting that the session knows, hence each `SET`.
        let own = format!("SET failoverd.epoch_{} = {run}", context.epoch);
        let mut statements = vec![own.clone(), format!("ALTER SYSTEM {own}")];
        for epoch in epochs.iter().filter(|epoch| **epoch < context.epoch.0).take(MAX_CLEANUP_EPOCHS) {
            statements.push(format!("SET failoverd.epoch_{epoch} = ''"));
            statements.push(format!("ALTER SYSTEM RESET failoverd.epoch_{epoch}"));
        }
        let permit = context.acquire_permit()?;
        match session.execute_each(permit, &statements, deadline).await.map_err(WriteFailure::preparatory) {
            Ok(_) => Ok(guard),
            // `Refused` means `allow_alter_system = off` (PostgreSQL 17 or later), used where another tool manages the
            // settings.
            Err(failure) if matches!(failure.kind, FailureKind::Denied | FailureKind::Refused) => {
                Ok(EpochGuard::Unavailable(failure.reason))
            }
            Err(failure) => Err(failure.into()),
        }
    }

    /// Like [`Self::replace`] and then [`EpochGuard::call_guarded`], in one round trip. The server evaluates `expression`
    /// only if it finds the run's epoch, so the change is never made without it by mistake.
    pub(crate) async fn replace_and_call(
        self,
        context: &ActionContext,
        session: &Session,
        expression: &str,
        deadline: Instant,
    ) -> ActionResult<(EpochGuard, String)> {
        let guard = match self.check(context)? {
            EpochGuard::Active => {
                let if_recorded =
                    format!("CASE WHEN newest = {} THEN ({expression})::text ELSE '{NOT_RECORDED}' END", context.epoch);
                let (guard, result) = tokio::join!(
                    self.replace(context, session, deadline),
                    EpochGuard::Active.call_guarded(context, session, &if_recorded, deadline)
                );
                match result? {
                    result if result == NOT_RECORDED => guard?,
                    result => return Ok((EpochGuard::Active, result)),
                }
            }
            unavailable @ EpochGuard::Unavailable(_) => unavailable,
        };
        let result = guard.call_guarded(context, session, expression, deadline).await?;
        Ok((guard, result))
    }
}

impl EpochGuard {
    /// Evaluates the mutating `expression` in the same statement that checks the epochs, and returns its value as a
    /// string. The permit is checked immediately before.
    pub(crate) async fn call_guarded(
        &self,
        context: &ActionContext,
        session: &Session,
        expression: &str,
        deadline: Instant,
    ) -> ActionResult<String> {
        let sql = match self {
            Self::Active => format!(
                "SELECT CASE WHEN newest > {} THEN '{OVERTAKEN_PREFIX}' || newest ELSE ({expression})::text END \
                 FROM ({NEWEST_EPOCH_QUERY}) AS marks",
                context.epoch
            ),
            Self::Unavailable(_) => format!("SELECT ({expression})::text"),
        };
        let permit = context.acquire_permit()?;
        let result = session.execute_value(permit, &sql, deadline).await?;
        match result.strip_prefix(OVERTAKEN_PREFIX).and_then(|newest| newest.parse().ok()) {
            Some(newest) => Err(ActionError::Fenced(context.refuse_as_overtaken("the server", newest))),
            None => Ok(result),
        }
    }

    /// Returns the note to append to the evidence, which is empty if the guard is active.
    pub(crate) fn evidence_suffix(&self) -> String {
        match self {
            Self::Active => String::new(),
            Self::Unavailable(reason) => format!("; older epochs are not fenced off: {reason}"),
        }
    }
}

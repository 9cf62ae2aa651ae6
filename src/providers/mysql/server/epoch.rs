//! Stores the epoch of the last promotion in the table `failoverd.epoch`, which replicates like any other.
//!
//! A read-only server cannot store one, so the other actions only check it. Statements that change a role cannot be
//! conditional: one that was sent just before a newer promotion is not stopped.

use crate::mysql::client::error::ClientError;
use crate::mysql::client::{Flavor, Session};
use crate::sdk::traits::{ActionContext, ActionResult};
use model::Epoch;

/// The query of [`read`]. It fails on a server that was never promoted.
pub(crate) const QUERY: &str = "SELECT epoch FROM failoverd.epoch";
const CREATE_TABLE: &str = "CREATE DATABASE IF NOT EXISTS failoverd; CREATE TABLE IF NOT EXISTS failoverd.epoch \
    (id TINYINT PRIMARY KEY, epoch BIGINT UNSIGNED NOT NULL) ENGINE = InnoDB; ";

/// Returns the stored epoch, or `None` if there is none or the user may not read it.
pub(crate) async fn read(session: &mut Session) -> Result<Option<u64>, ClientError> {
    match session.query(QUERY).await {
        Ok(rows) => Ok(rows.first().map(|row| row.number("epoch"))),
        Err(ClientError::Server { code: 1044 | 1049 | 1142 | 1146, .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the stored epoch for a probe: zero if there is none, and `None` if the table is locked or may not be read.
pub(crate) async fn read_without_waiting(session: &mut Session) -> Result<Option<Epoch>, ClientError> {
    let sql = match session.flavor {
        Flavor::Mysql => "SELECT /*+ MAX_EXECUTION_TIME(100) */ epoch FROM failoverd.epoch",
        Flavor::Mariadb => "SET STATEMENT lock_wait_timeout = 0 FOR SELECT epoch FROM failoverd.epoch",
    };
    match session.query(sql).await {
        Ok(rows) => Ok(Some(Epoch(rows.first().map_or(0, |row| row.number("epoch"))))),
        Err(ClientError::Server { code: 1049 | 1146, .. }) => Ok(Some(Epoch(0))),
        Err(ClientError::Server { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Fails if the server was promoted under a higher epoch.
pub(crate) async fn check(context: &ActionContext, session: &mut Session) -> ActionResult<()> {
    context.check_epoch("the server", read(session).await?.unwrap_or_default())
}

/// Stores this run's epoch on a writable server.
pub(crate) async fn record(context: &ActionContext, session: &mut Session) -> ActionResult<()> {
    let create = if read(session).await?.is_none() { CREATE_TABLE } else { "" };
    let epoch = context.epoch.0;
    let sql = format!(
        "{create}INSERT INTO failoverd.epoch VALUES (1, {epoch}) ON DUPLICATE KEY UPDATE epoch = GREATEST(epoch, {epoch})"
    );
    session.execute(context, &sql).await
}

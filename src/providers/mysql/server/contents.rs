//! Compares what two servers hold. GTIDs say nothing about data that is older than the binary log.

use std::collections::BTreeSet;

use super::state::MysqlState;
use crate::mysql::client::Session;
use crate::mysql::client::error::ClientError;

/// Selects the user's schemas that are not empty.
const SCHEMAS: &str = "SELECT name FROM (SELECT TABLE_SCHEMA AS name FROM information_schema.TABLES \
    UNION SELECT ROUTINE_SCHEMA FROM information_schema.ROUTINES) AS used \
    WHERE name NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema', 'failoverd')";
/// Selects a row if no table is hidden from this account.
const SEES_ALL: &str = "SELECT 1 FROM information_schema.USER_PRIVILEGES WHERE PRIVILEGE_TYPE = 'SELECT' \
    AND CAST(REPLACE(GRANTEE, '''', '') AS BINARY) = CAST(CURRENT_USER() AS BINARY)";
const MAX_NAMES: usize = 5;

async fn schemas(session: &mut Session) -> Result<BTreeSet<String>, ClientError> {
    Ok(session.query(SCHEMAS).await?.iter().map(|row| row.first().to_owned()).collect())
}

/// True if the server is proved to have no table, view or routine.
pub(crate) async fn is_empty(session: &mut Session) -> Result<bool, ClientError> {
    Ok(!session.query(SEES_ALL).await?.is_empty() && schemas(session).await?.is_empty())
}

/// Names the schemas, for a person who must choose between two servers.
pub(crate) async fn describe(session: &mut Session) -> Result<String, ClientError> {
    let names: Vec<String> = schemas(session).await?.into_iter().take(MAX_NAMES).collect();
    let names = if names.is_empty() { "no table that this account can see".to_owned() } else { names.join(", ") };
    Ok(format!("{} has {names}", session.address.host))
}

/// Returns a schema that the replica lacks although it has applied all transactions of its source.
pub(crate) async fn missing_schema(replica: &mut Session, source: &mut Session) -> Result<Option<String>, ClientError> {
    let expected = schemas(source).await?;
    let goal = MysqlState::fetch(source).await?.executed;
    if !goal.is_within(&MysqlState::fetch(replica).await?.executed) || replica.query(SEES_ALL).await?.is_empty() {
        return Ok(None);
    }
    let missing = &expected - &schemas(replica).await?;
    if missing.is_empty() {
        return Ok(None);
    }
    // It may have been dropped meanwhile.
    Ok((&missing & &schemas(source).await?).pop_first())
}

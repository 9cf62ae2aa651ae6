//! The statements that repeat the settings of a database or a role, and how a restore runs them.

use std::time::Instant;

use crate::postgres::client::Session;
use crate::sdk::clients::FailureKind;
use crate::sdk::traits::{ActionContext, ActionResult};

/// Returns a query for the statements that repeat the rows of `pg_db_role_setting` that meet `condition`. `command` is
/// an expression such as `'ALTER ROLE x'`. A list of names is stored quoted, and a literal would be taken for one name.
pub(super) fn settings_query(command: &str, condition: &str) -> String {
    format!(
        "SELECT CASE WHEN name ~ '^(search_path|temp_tablespaces|(session|local)_preload_libraries)$'
            THEN format('SELECT pg_catalog.set_config(%L, %L, true); %s SET %I FROM CURRENT', name, value, command, name)
            ELSE format('%s SET %I TO %L', command, name, value) END
         FROM pg_db_role_setting, unnest(setconfig) setting, split_part(setting, '=', 1) name,
            substr(setting, length(name) + 2) value, concat({command}) command
         WHERE {condition}"
    )
}

/// Runs a statement that a restore can do without, and returns the server's reason if it is refused.
pub(super) async fn try_statement(
    context: &ActionContext,
    session: &Session,
    statement: &str,
    deadline: Instant,
) -> ActionResult<Option<String>> {
    let permit = context.acquire_permit()?;
    match session.execute(permit, statement, deadline).await {
        Ok(_) => Ok(None),
        Err(failure) if matches!(failure.0.kind, FailureKind::Again | FailureKind::Unknown) => Err(failure.into()),
        Err(failure) => Ok(Some(failure.0.reason)),
    }
}

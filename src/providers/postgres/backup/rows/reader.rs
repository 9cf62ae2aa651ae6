//! A login to a throwaway copy that can only read its tables.
//!
//! An operator's condition is SQL. As a superuser it could run programs on the daemon's machine, and `SET ROLE` would not
//! help, because the condition could set the role back. So it is evaluated in a session of another user, and never on
//! the live server.

use std::time::Instant;

use crate::postgres::backup::progress::USER_RELATIONS;
use crate::postgres::client::Session;
use crate::postgres::quote::quote_literal;
use crate::sdk::clients::Failure;

const READER: &str = "failoverd_reader";

/// Creates the role in the copy, and logs in as it.
pub(super) async fn open(copy: &Session, deadline: Instant) -> Result<Session, Failure> {
    copy.query("SET default_transaction_read_only = off", deadline).await?;
    let password = copy.query_value("SELECT gen_random_uuid()::text", deadline).await?;
    let statements = format!(
        "SELECT statement FROM (
            SELECT 1, 'CREATE ROLE {READER}' WHERE to_regrole('{READER}') IS NULL
            UNION SELECT 2, 'ALTER ROLE {READER} BYPASSRLS' FROM pg_roles
                WHERE rolname = current_user AND (rolsuper OR rolbypassrls)
            UNION SELECT 2, format('GRANT CONNECT, TEMPORARY ON DATABASE %I TO {READER}', current_database())
            UNION SELECT 2, format('GRANT USAGE ON SCHEMA %I TO {READER}', nspname) FROM {USER_RELATIONS}
                WHERE has_schema_privilege(n.oid, 'USAGE WITH GRANT OPTION')
            UNION SELECT 2, format('GRANT SELECT ON %I.%I TO {READER}', nspname, relname) FROM {USER_RELATIONS}
                WHERE relkind IN ('r', 'p') AND has_table_privilege(c.oid, 'SELECT WITH GRANT OPTION')
         ) AS statements (turn, statement) ORDER BY turn"
    );
    let mut statements = copy.query_column(&statements, deadline).await?;
    statements.push(format!("ALTER ROLE {READER} LOGIN PASSWORD {}", quote_literal(&password)));
    copy.query(&statements.join(";\n"), deadline).await?;
    let reader = copy.open_as(READER, password.as_bytes(), deadline).await?;
    reader.query("SET default_transaction_read_only = off", deadline).await?;
    Ok(reader)
}

/// Returns the condition in parentheses. It must be one expression with and without them, or it could close them and add
/// rows of its own.
pub(super) async fn enclose(
    reader: &Session,
    table: &str,
    condition: &str,
    deadline: Instant,
) -> Result<String, Failure> {
    // The line break ends a comment.
    let enclosed = format!("({condition}\n)");
    for form in [condition, &enclosed] {
        if let Err(failure) = reader.parse(&format!("SELECT FROM {table} l WHERE {form}"), deadline).await {
            let reason = format!("the condition does not apply to {table}: {failure}");
            return Err(Failure::new(failure.kind, reason));
        }
    }
    Ok(enclosed)
}

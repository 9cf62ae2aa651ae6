//! Saves a server that has diverged from its source, and replaces its data. Neither product can rewind.

mod catalog;
pub(super) mod clone;
mod definitions;
mod digest;
pub(super) mod dump;
mod exchange;
pub(super) mod link;
mod listing;
mod manifest;
pub(super) mod pair;
pub(super) mod password;
mod plain_tables;
pub(super) mod programs;
pub(super) mod record;
mod rows;
mod snapshot;
mod staging;
pub(super) mod steps;
mod table;
mod wide_characters;

use crate::mysql::client::error::ClientError;
use crate::mysql::client::{Flavor, Session};
use crate::mysql::server::state::MysqlState;
use crate::sdk::failure::Failure;

/// A clone leaves such tables empty. A dump copies them inconsistently, or without their history.
const UNCOPYABLE_QUERY: &str = "SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) FROM information_schema.TABLES \
    WHERE TABLE_SCHEMA NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') \
    AND (TABLE_TYPE = 'SYSTEM VERSIONED' OR (TABLE_TYPE = 'BASE TABLE' AND ENGINE NOT IN ('InnoDB', 'MEMORY'))) LIMIT 1";

/// Fails if a copy of the server would be incomplete.
pub(super) async fn check_copyable(session: &mut Session) -> Result<(), Failure> {
    let Some(table) = session.query(UNCOPYABLE_QUERY).await?.into_iter().next() else { return Ok(()) };
    Err(Failure::refused(format!(
        "the table {} is not a plain InnoDB table, so a copy would be incomplete; convert it, or rebuild a former \
         primary from a physical backup",
        table.first()
    )))
}

/// True if a rebuild has begun to replace the server's data, and has not finished. Such a server looks like a fenced
/// primary.
pub(super) async fn is_incomplete(session: &mut Session, state: &MysqlState) -> Result<bool, ClientError> {
    if state.is_writable() || state.channel().is_some() {
        return Ok(false);
    }
    let sql = match state.flavor {
        Flavor::Mysql => clone::INCOMPLETE_QUERY.to_owned(),
        Flavor::Mariadb => format!("SHOW DATABASES LIKE '{}'", dump::INCOMPLETE_MARKER),
    };
    match session.query(&sql).await {
        Ok(rows) => Ok(!rows.is_empty()),
        // It has no clone plugin, or the user may not read its tables.
        Err(ClientError::Server { code: 1142 | 1146, .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Replaces the characters that are unsafe in a file name.
pub(super) fn file_name(text: &str) -> String {
    text.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_")
}

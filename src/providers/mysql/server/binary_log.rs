//! The ways in which a server can have data that its binary log lacks, so that equal GTIDs prove nothing.

use super::state::MysqlState;
use crate::mysql::client::Session;
use crate::mysql::client::error::ClientError;
use crate::sdk::failure::{Failure, one_line};

const SCHEMAS_WITHOUT_DATA: [&str; 4] = ["", "information_schema", "performance_schema", "sys"];
/// Selects the settings with which a power loss can part the log from the tables.
const UNSYNCED_QUERY: &str = "SHOW GLOBAL VARIABLES WHERE Value NOT IN ('1', '3') \
    AND Variable_name = 'innodb_flush_log_at_trx_commit' OR Value <> '1' AND Variable_name = 'sync_binlog'";
/// Selects a row if the server has logged a write since it started.
const LOGGED_QUERY: &str = "SHOW GLOBAL STATUS WHERE Value <> '0' \
    AND Variable_name IN ('Binlog_cache_use', 'Binlog_stmt_cache_use', 'Binlog_commits')";

/// Returns the reason that the log of a former primary may have lost its end. SQL cannot tell a crash from a shutdown.
/// <https://dev.mysql.com/doc/refman/8.4/en/replication-options-binary-log.html#sysvar_sync_binlog>
pub(crate) async fn doubt_after_restart(session: &mut Session, state: &MysqlState) -> Result<Option<String>, Failure> {
    if state.channel().is_some() || !session.query(LOGGED_QUERY).await?.is_empty() {
        return Ok(None);
    }
    let setting = session.query(UNSYNCED_QUERY).await?.pop();
    Ok(setting.map(|row| format!("it has restarted with {} = {}", one_line(row.first()), row.number("value"))))
}

/// Returns the option that keeps writes out of the server's binary log. No variable shows it.
pub(crate) async fn filter(session: &mut Session) -> Result<Option<String>, Failure> {
    let mut rows = match session.query("SHOW MASTER STATUS").await {
        // MySQL 8.4 has removed that spelling.
        Err(ClientError::Server { code: 1064, .. }) => session.query("SHOW BINARY LOG STATUS").await?,
        result => result?,
    };
    let status = rows.pop().unwrap_or_default();
    let (included, ignored) = (status.text("binlog_do_db"), status.text("binlog_ignore_db"));
    Ok(if !included.is_empty() {
        Some(format!("binlog_do_db = {}", one_line(included)))
    } else if ignored.split(',').any(|schema| !SCHEMAS_WITHOUT_DATA.contains(&schema)) {
        Some(format!("binlog_ignore_db = {}", one_line(ignored)))
    } else {
        None
    })
}

//! The settings of our sessions. Any of them may have another default on the owner's server, so none is left to it.
//!
//! A comment that starts with `M!` runs only on MariaDB, and one with `!50708` only on MySQL.
//! <https://mariadb.com/kb/en/comment-syntax/>

/// The `sql_select_limit` that means none.
pub(crate) const NO_LIMIT: u64 = u64::MAX;

/// What every session depends on. Each statement commits, times are in UTC, and no result is cut short. The callers have
/// deadlines of their own.
///
/// `transaction_read_only` is left as it is: a test write must fail where the writes of clients would.
fn common() -> String {
    format!(
        "SET NAMES utf8mb4 COLLATE utf8mb4_general_ci; SET SESSION autocommit = 1, completion_type = 'NO_CHAIN', \
         time_zone = '+00:00', sql_select_limit = {NO_LIMIT}, sql_big_selects = 1, sql_safe_updates = 0, \
         sql_auto_is_null = 0, sql_quote_show_create = 1, wait_timeout = 28800 /*!50708 , max_execution_time = 0 */ \
         /*M!100300 , max_statement_time = 0, idle_transaction_timeout = 0, idle_readonly_transaction_timeout = 0, \
         idle_write_transaction_timeout = 0 */; SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ"
    )
}

/// For a [`super::Session`], whether of an action or a probe. [`super::quote`] depends on the SQL mode.
pub(crate) fn session() -> String {
    format!(
        "{}; SET SESSION lock_wait_timeout = 10, \
         sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES,STRICT_TRANS_TABLES,NO_ENGINE_SUBSTITUTION'",
        common()
    )
}

/// Precedes a statement that the user has written. `NOW()` must mean there what it means to the user's other clients.
pub(crate) const FOR_USERS_STATEMENT: &str = "SET SESSION time_zone = DEFAULT \
    /*!50708 , transaction_isolation = DEFAULT */ /*M! , tx_isolation = DEFAULT */";

/// For a session that is idle while a copy runs.
pub(crate) const FOR_LONG_WAIT: &str = "SET SESSION wait_timeout = 604800";

/// For a session that changes one server only, which must not reach its binary log.
pub(crate) const FOR_LOCAL_CHANGES: &str =
    "SET SESSION sql_log_bin = 0, foreign_key_checks = 0; SET SESSION TRANSACTION READ WRITE";

/// For the MariaDB sessions that read the rows of a copy. They may wait for a slow loader, and a table may take hours.
pub(crate) fn reader() -> String {
    format!(
        "{}; {FOR_LONG_WAIT}; SET SESSION sql_mode = '', net_write_timeout = 3600, lock_wait_timeout = 3600",
        common()
    )
}

/// For the program that loads a copy, until the first statement of the dump arrives.
pub(crate) const FOR_IDLE_LOADER: &str = "SET SESSION sql_log_bin = 0, wait_timeout = 604800";

/// For the MariaDB session that loads a copy. It is written into the dump, so that a saved one loads the same way.
///
/// The source may hold tables and rows that today's rules would refuse, such as a zero in an `AUTO_INCREMENT` column or the
/// 30th of February, and the copy must hold them too.
pub(crate) fn loader() -> String {
    format!(
        "{};\n{FOR_LONG_WAIT};\nSET SESSION TRANSACTION READ WRITE;\nSET SESSION foreign_key_checks = 0, \
         sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES', check_constraint_checks = 0, innodb_strict_mode = 0, \
         enforce_storage_engine = NULL, default_tmp_storage_engine = InnoDB, net_read_timeout = 3600, \
         lock_wait_timeout = 3600 /*M!101000 , explicit_defaults_for_timestamp = 1 */;\n",
        common()
    )
}

//! Describes what a replica does not get from its primary's binary log: its settings and its plugins.

use crate::mysql::client::Session;
use crate::sdk::failure::Failure;
use crate::sdk::readiness::description::{Description, Difference, Harm, Impact, Property};

const TIME_ZONE: &str = "the time zone";
/// How the name of a plugin begins that tables or logins depend on.
const PLUGIN: &str = "plugin ";
/// The settings that cannot change an answer: sizes of memory, the optimizer, logs, replication, and how the server was
/// built. The offsets of the time zone are compared in place of its name.
const HARMLESS: &[&str] = &[
    "innodb_*",
    "aria_*",
    "myisam_*",
    "key_*",
    "*buffer_size",
    "*cache*",
    "*_mem_size",
    "*_alloc_block_size",
    "*_prealloc_size",
    "tmp_*",
    "max_heap_table_size",
    "temptable_*",
    "table_*",
    "thread_*",
    "back_log",
    "optimizer_*",
    "performance_schema*",
    "userstat",
    "log_*",
    "slow_*",
    "general_log",
    "long_query_time",
    "min_examined_row_limit",
    "binlog_*",
    "max_binlog_*",
    "expire_logs_days",
    "*relay_log*",
    "*slave*",
    "*replica_*",
    "*master_*",
    "*source_*",
    "sync_*",
    "auto_increment_offset",
    "version_*",
    "have_*",
    "build_id",
    "*_library",
    "*time_zone",
    "large_page*",
    "max_error_count",
    "core_file",
    "max_connect_errors",
];
/// The settings among those that can.
const EXCEPTIONS: [&str; 13] = [
    "innodb_strict_mode",
    "innodb_lock_wait_timeout",
    "innodb_rollback_on_timeout",
    "innodb_snapshot_isolation",
    "innodb_autoinc_lock_mode",
    "innodb_default_row_format",
    "innodb_page_size",
    "innodb_flush_log_at_trx_commit",
    "innodb_ft_*",
    "log_bin*",
    "binlog_format",
    "binlog_row_*",
    "sync_binlog",
];
/// Limits that clients meet. They may be higher on the standby.
const LIMITS: [&str; 3] = ["max_connections", "max_allowed_packet", "max_prepared_stmt_count"];

/// All settings but those that differ by nature: addresses, paths, positions, the role, and those that we set.
const SETTINGS: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name NOT REGEXP \
    '^(gtid_|report_|wsrep_|ssl_|clone_|rpl_semi_sync_)|(dir|_file|_files|_path|_basename|_index|_socket|_port|_address)$' \
    AND Variable_name NOT IN ('port', 'socket', 'read_only', 'super_read_only', 'hostname', 'server_id', 'server_uid', \
    'server_uuid', 'log_error', 'relay_log', 'event_scheduler', 'offline_mode', 'open_files_limit')";
/// Noon in winter and in summer, because one zone has many names.
const OFFSETS: &str = "SELECT CONCAT(TIME(CONVERT_TZ('2025-01-15 12:00', '+00:00', @@GLOBAL.time_zone)), ' and ', \
    TIME(CONVERT_TZ('2025-07-15 12:00', '+00:00', @@GLOBAL.time_zone)), ' at noon UTC')";
/// Has a row if the server knows time zones by name. Their tables are often loaded before the replication is set up.
const NAMED_ZONES: &str = "SELECT 'the table of named time zones' FROM DUAL \
    WHERE CONVERT_TZ('2025-01-15 12:00', '+00:00', 'Europe/Berlin') IS NOT NULL";
/// The storage engines and the methods of logging in that were installed from a library.
const PLUGINS: &str = "SELECT PLUGIN_NAME FROM information_schema.PLUGINS WHERE PLUGIN_STATUS = 'ACTIVE' \
    AND PLUGIN_TYPE IN ('STORAGE ENGINE', 'AUTHENTICATION') AND PLUGIN_LIBRARY IS NOT NULL";

pub(crate) async fn describe(session: &mut Session) -> Result<Description, Failure> {
    let mut properties = Vec::new();
    for row in session.query(SETTINGS).await? {
        let (name, value) = (row.first(), row.text("value"));
        // A component's settings have a dot, and their names need not show a secret.
        properties.push(if name.contains('.') {
            Property::setting(name, value)
        } else {
            Property::builtin(name, value)
        });
    }
    properties.extend(session.query(OFFSETS).await?.iter().map(|row| Property::new(TIME_ZONE, row.first())));
    properties.extend(session.query(NAMED_ZONES).await?.iter().map(|row| Property::present(row.first().to_owned())));
    let plugins = session.query(PLUGINS).await?;
    properties.extend(plugins.iter().map(|row| Property::present(format!("{PLUGIN}{}", row.first()))));
    Ok(properties.into())
}

/// Returns what a difference would do to the clients.
pub(crate) fn impact_of(difference: &Difference<'_>) -> Impact {
    let is_same_series = || difference.primary.split('.').take(2).eq(difference.standby.split('.').take(2));
    match difference.name {
        TIME_ZONE => Impact::Harm(Harm::TIME_ZONE),
        "lower_case_table_names" => {
            Impact::Harm(Harm { name: "table_names", effect: "queries may not find their tables on the standby" })
        }
        _ if difference.is_missing(PLUGIN) => Impact::Harm(Harm::EXTENSIONS),
        "version" if is_same_series() => Impact::Harmless,
        _ if difference.is_any_of(&EXCEPTIONS) => Impact::Unknown,
        _ if difference.is_any_of(&LIMITS) && difference.is_higher() => Impact::Harmless,
        _ if difference.is_extra() || difference.is_any_of(HARMLESS) => Impact::Harmless,
        _ => Impact::Unknown,
    }
}

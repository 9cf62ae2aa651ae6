//! Describes what a replica does not get from its primary's binary log: its settings and its plugins.

use crate::mysql::client::Session;
use crate::sdk::failure::Failure;
use crate::sdk::readiness::description::{Description, Difference, Harm, Property};

const TIME_ZONE: &str = "the time zone";
/// How the name of a plugin begins that tables or logins depend on.
const PLUGIN: &str = "plugin ";
/// The settings whose text is known to be no secret.
const PLAIN: [&str; 6] =
    ["version", "sql_mode", "collation_server", "character_set_server", "time_zone", "binlog_format"];

/// All settings but those that differ by nature: addresses, paths, positions, the role, and those that we set.
const SETTINGS: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name NOT REGEXP \
    '^(gtid_|report_|wsrep_|ssl_|clone_|rpl_semi_sync_)|(dir|_file|_files|_path|_basename|_index|socket|port|read_only|_address)$' \
    AND Variable_name NOT IN ('hostname', 'server_id', 'server_uid', 'server_uuid', 'log_error', 'relay_log', \
    'event_scheduler', 'offline_mode', 'open_files_limit')";
/// Noon in winter and in summer, because one zone has many names.
const OFFSETS: &str = "SELECT CONCAT(TIME(CONVERT_TZ('2025-01-15 12:00', '+00:00', @@GLOBAL.time_zone)), ' and ', \
    TIME(CONVERT_TZ('2025-07-15 12:00', '+00:00', @@GLOBAL.time_zone)), ' at noon UTC')";
/// The storage engines and the methods of logging in that were installed from a library.
const PLUGINS: &str = "SELECT PLUGIN_NAME FROM information_schema.PLUGINS WHERE PLUGIN_STATUS = 'ACTIVE' \
    AND PLUGIN_TYPE IN ('STORAGE ENGINE', 'AUTHENTICATION') AND PLUGIN_LIBRARY IS NOT NULL";

pub(crate) async fn describe(session: &mut Session) -> Result<Description, Failure> {
    let mut properties = Vec::new();
    for row in session.query(SETTINGS).await? {
        let (name, value) = (row.first(), row.text("value"));
        properties.push(if PLAIN.contains(&name) {
            Property::new(name, value)
        } else {
            Property::setting(name, value)
        });
    }
    properties.extend(session.query(OFFSETS).await?.iter().map(|row| Property::new(TIME_ZONE, row.first())));
    let plugins = session.query(PLUGINS).await?;
    properties.extend(plugins.iter().map(|row| Property::present(format!("{PLUGIN}{}", row.first()))));
    Ok(properties.into())
}

/// Returns what a difference would do to the clients.
pub(crate) fn harm_of(difference: &Difference<'_>) -> Option<Harm> {
    match difference.name {
        TIME_ZONE => Some(Harm::TIME_ZONE),
        "lower_case_table_names" => {
            Some(Harm { name: "table_names", effect: "queries may not find their tables on the standby" })
        }
        _ if difference.is_missing(PLUGIN) => Some(Harm::EXTENSIONS),
        _ => None,
    }
}

//! Describes what a server does not get from its primary's WAL: its settings and its installation.

use std::collections::BTreeSet;
use std::time::Instant;

use super::logins;
use crate::postgres::client::Session;
use crate::postgres::configuration::recovery::LIMITS;
use crate::sdk::clients::Failure;
use crate::sdk::readiness::description::{Description, Difference, Harm, Impact, Property, harms};

/// How the names of the properties begin that are no settings.
const COLLATION: &str = "the version of collation ";
const TIME_ZONE: &str = "the time zone";
const EXTENSION: &str = "extension ";

/// The beginnings of the categories of `pg_settings` that cannot change an answer.
/// <https://www.postgresql.org/docs/current/runtime-config.html>
const HARMLESS_CATEGORIES: [&str; 9] = [
    "Resource Usage",
    "Query Tuning",
    "Reporting and Logging",
    "Statistics",
    "Autovacuum",
    "Vacuuming",
    "Write-Ahead Log",
    "Replication",
    "Process Title",
];
/// The settings of those categories that can: they end a query, a change feed, or the promise of a commit.
const EXCEPTIONS: [&str; 5] = ["temp_file_limit", "wal_level", "fsync", "full_page_writes", "synchronous_commit"];
/// Further settings that cannot. A physical standby has its primary's major version, and the offsets of the time zone
/// are compared in place of its name.
const HARMLESS: [&str; 7] = [
    "server_version",
    "TimeZone",
    "tcp_*",
    "*reserved_connections",
    "vacuum_*",
    "deadlock_timeout",
    "client_connection_check_interval",
];
/// Limits that clients meet, beside [`LIMITS`]. They may be higher on the standby.
const CLIENT_LIMITS: [&str; 3] = ["max_replication_slots", "max_logical_replication_workers", "max_pred_locks_*"];

/// Leaves out the settings that differ by nature: addresses, paths, the role, and those that we set.
const IS_COMPARED: &str = "(context <> 'internal' OR name = 'server_version') AND name !~ \
    '^(failoverd[.]|primary_|recovery_|restore_|archive_|synchron.*standby|unix_socket_)|_(file|directory)$|read_only$' \
    AND name NOT IN ('port', 'listen_addresses', 'cluster_name', 'wal_keep_size', 'application_name', 'client_encoding')";
/// The text of a command, or of an extension's setting, may hold a secret.
const IS_SECRET: &str = "vartype = 'string' AND name ~ '[.]|command|conninfo|passphrase'";
/// True if the daemon's own session, role or database hides what other clients get.
const IS_MASKED: &str = "source IN ('client', 'session', 'user', 'database', 'database user')";
/// What they get then.
const FILE_VALUE: &str = "coalesce((SELECT own.setting FROM pg_file_settings AS own \
    WHERE lower(own.name) = lower(pg_settings.name) ORDER BY seqno DESC LIMIT 1), boot_val, '')";
/// The offsets in winter and in summer, because one zone has many names.
const OFFSETS: &str = "SELECT 'the time zone' AS name, false AS is_secret, to_char(date_trunc('year', now()), '\"UTC\"OF') \
    || '/' || to_char(date_trunc('year', now()) + interval '6 months', 'OF') AS value";
/// From PostgreSQL 15.
const COLLATIONS: &str = "SELECT 'the version of collation ' || datcollate AS name, false AS is_secret, \
    concat(max(pg_database_collation_actual_version(oid))) AS value FROM pg_database GROUP BY datcollate";
/// Before that, the version of the C library stands for all its collations.
const OLD_COLLATIONS: &str = "SELECT DISTINCT 'the version of collation ' || datcollate AS name, false AS is_secret, \
    concat((SELECT max(pg_collation_actual_version(oid)) FROM pg_collation WHERE collprovider = 'c')) AS value \
    FROM pg_database WHERE datcollate NOT IN ('C', 'POSIX') AND datcollate !~ '^C[.]'";
/// `pg_settings` leaves out the settings that no library has defined, such as an application's `app.tenant`.
const CUSTOM_SETTINGS: &str = "SELECT DISTINCT ON (lower(name)) lower(name) AS name, setting AS value, true AS is_secret \
    FROM pg_file_settings WHERE name ~ '[.]' AND name !~* '^failoverd[.]' \
    AND lower(name) NOT IN (SELECT lower(known.name) FROM pg_settings AS known) ORDER BY lower(name), seqno DESC";
/// The maps of `pg_ident.conf`, from PostgreSQL 15. A rule of `pg_hba.conf` only names its map.
const USER_MAPS: &str = "SELECT 'the user map ' || map_name AS name, false AS is_secret, \
    string_agg(sys_name || ' ' || pg_username, ', ' ORDER BY sys_name, pg_username) AS value \
    FROM pg_ident_file_mappings WHERE error IS NULL GROUP BY map_name";
const OLD_USER_MAPS: &str = r"SELECT 'the user map ' || words[1] AS name, false AS is_secret,
    string_agg(words[2] || ' ' || words[3], ', ' ORDER BY words[2], words[3]) AS value
    FROM regexp_matches(concat(pg_read_file(current_setting('ident_file'), 0, 1000000, true)),
        '^[ \t]*([^#\s]+)[ \t]+(\S+)[ \t]+([^#\s]+)', 'gn') AS words GROUP BY words[1]";
/// The authorities whose certificates log a client in, if a rule asks for one.
const CLIENT_AUTHORITIES: &str = r"SELECT DISTINCT false AS is_secret, 'present' AS value, 'the authority ' ||
    left(encode(sha256(decode(block[1], 'base64')), 'hex'), 8) || ' (SHA-256) in ssl_ca_file' AS name
    FROM regexp_matches(pg_read_file(nullif(current_setting('ssl_ca_file'), ''), 0, 4000000, true),
        '-----BEGIN CERTIFICATE-----([^-]*)-----END', 'g') AS block
    WHERE EXISTS (SELECT FROM pg_hba_file_rules WHERE database <> '{replication}'
        AND (auth_method = 'cert' OR options::text ~ 'clientcert'))";
const AVAILABLE_EXTENSIONS: &str = "SELECT name::text FROM pg_available_extensions";
/// The databases that are searched for an extension, the newest first.
const DATABASES: &str = "SELECT datname::text FROM pg_database WHERE datallowconn ORDER BY oid DESC LIMIT 50";

/// Describes a primary and its standby.
pub(super) async fn describe_pair(
    primary: &Session,
    standby: &Session,
    deadline: Instant,
) -> (Result<Description, Failure>, Result<Description, Failure>) {
    let (mut own, mut other) = tokio::join!(describe(primary, deadline), describe(standby, deadline));
    let missing = missing_extensions(primary, standby, deadline).await;
    for (side, value) in [(&mut own, "in use"), (&mut other, "not installed")] {
        let Ok(side) = side else { continue };
        let property = |name| Property::new(format!("{EXTENSION}{name}"), value);
        side.add("the extensions", missing.clone().map(|names| names.into_iter().map(property).collect()));
    }
    (own, other)
}

async fn describe(session: &Session, deadline: Instant) -> Result<Description, Failure> {
    let settings = |value: &str, condition: &str| {
        format!(
            "SELECT name, {value} AS value, category, {IS_SECRET} AS is_secret FROM pg_settings \
             WHERE {IS_COMPARED} AND {condition} {IS_MASKED}"
        )
    };
    let (plain, masked) = (settings("current_setting(name)", "NOT"), settings(FILE_VALUE, ""));
    let mut description = Description::from(session.query_all_as_client::<Property>(&plain, deadline).await?);
    description.add("pg_file_settings, which takes a superuser,", session.query_all(&masked, deadline).await);
    description.add(TIME_ZONE, session.query_all(OFFSETS, deadline).await);
    let (collations, custom, maps, authorities) = tokio::join!(
        query_either(session, [COLLATIONS, OLD_COLLATIONS], deadline),
        session.query_all(CUSTOM_SETTINGS, deadline),
        query_either(session, [USER_MAPS, OLD_USER_MAPS], deadline),
        session.query_all(CLIENT_AUTHORITIES, deadline)
    );
    description.add("the versions of the collations", collations);
    for (what, read) in
        [("pg_file_settings, which takes a superuser,", custom), ("pg_ident.conf", maps), ("ssl_ca_file", authorities)]
    {
        description.add(what, read.map(|all| all.into_iter().map(Property::or_missing).collect()));
    }
    Ok(description)
}

/// Runs the second query on a server that is too old for the first.
async fn query_either(
    session: &Session,
    [newer, older]: [&str; 2],
    deadline: Instant,
) -> Result<Vec<Property>, Failure> {
    match session.query_all(newer, deadline).await {
        Ok(properties) => Ok(properties),
        Err(_) => session.query_all(older, deadline).await,
    }
}

/// Returns what a difference would do to the clients.
pub(super) fn impact_of(difference: &Difference<'_>) -> Impact {
    match difference.name {
        name if name.starts_with(COLLATION) => Impact::Harm(Harm::COLLATION),
        TIME_ZONE => Impact::Harm(Harm::TIME_ZONE),
        name if name.starts_with(EXTENSION) => {
            Impact::Harm(Harm { effect: "install an extension on the standby's machine", ..Harm::EXTENSIONS })
        }
        _ if difference.is_extra() => Impact::Harmless,
        "wal_level" if difference.standby == "logical" => Impact::Harmless,
        "ssl" if difference.standby == "on" => Impact::Harmless,
        _ if difference.is_any_of(&LIMITS.map(|(line, _)| line.name())) || difference.is_any_of(&CLIENT_LIMITS) => {
            if difference.is_higher() {
                Impact::Harmless
            } else {
                Impact::Unknown
            }
        }
        _ if difference.is_any_of(&EXCEPTIONS) => Impact::Unknown,
        _ if difference.is_any_of(&HARMLESS) => Impact::Harmless,
        _ if HARMLESS_CATEGORIES.iter().any(|start| difference.category.starts_with(start)) => Impact::Harmless,
        _ => Impact::Unknown,
    }
}

/// Returns the harms that would remain if this server became the primary's standby. An empty one gets its settings and
/// login rules with the first copy.
pub(crate) async fn lasting_harms(
    primary: &Session,
    other: &Session,
    is_empty: bool,
    deadline: Instant,
) -> Vec<String> {
    let of_installation = |difference: &Difference<'_>| match impact_of(difference) {
        Impact::Harm(Harm::TIME_ZONE) => Impact::Harmless,
        impact => impact,
    };
    let sides = describe_pair(primary, other, deadline).await;
    if is_empty {
        return harms(of_installation, sides);
    }
    let seen = logins::fetch_sessions(primary, other, deadline).await.unwrap_or_default().clients;
    let refusals = logins::objections(primary, other, &seen, deadline).await.unwrap_or_default();
    refusals.iter().map(ToString::to_string).chain(harms(impact_of, sides)).collect()
}

/// Returns the extensions that a database uses, and that are not installed on the standby's machine.
async fn missing_extensions(
    primary: &Session,
    standby: &Session,
    deadline: Instant,
) -> Result<BTreeSet<String>, Failure> {
    let there = standby.query_column(AVAILABLE_EXTENSIONS, deadline).await?;
    let mut only_here = primary.query_column(AVAILABLE_EXTENSIONS, deadline).await?;
    only_here.retain(|name| !there.contains(name));
    let mut missing = BTreeSet::new();
    // Each database takes a connection of its own.
    if only_here.is_empty() {
        return Ok(missing);
    }
    for name in primary.query_column(DATABASES, deadline).await? {
        let Ok(database) = primary.open_database(&name, deadline).await else { continue };
        let used = database.query_column("SELECT extname::text FROM pg_extension", deadline).await?;
        missing.extend(used.into_iter().filter(|name| only_here.contains(name)));
    }
    Ok(missing)
}

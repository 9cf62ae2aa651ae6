//! Describes what a server does not get from its primary's WAL: its settings, login rules and installation.

use std::collections::BTreeSet;
use std::time::Instant;

use crate::postgres::client::Session;
use crate::sdk::clients::Failure;
use crate::sdk::readiness::description::{Description, Difference, Harm, Property, harms};

/// How the names of the properties begin that are no settings.
const LOGIN: &str = "login ";
const COLLATION: &str = "the version of collation ";
const TIME_ZONE: &str = "the time zone";
const EXTENSION: &str = "extension ";
/// The value of a login that no rule admits.
const REFUSED: &str = "refused";

/// All settings but those that differ by nature: addresses, paths, the role, and those that we set. Any text that
/// is not known to be harmless may hold a secret.
const SETTINGS: &str = "SELECT name, current_setting(name) AS value, vartype = 'string' AND name !~ \
    '^(server_version|shared_preload_libraries|search_path|DateStyle|TimeZone|lc_.*)$' AS is_secret FROM pg_settings \
    WHERE source NOT IN ('client', 'session') AND (context <> 'internal' OR name = 'server_version') AND name !~ \
    '^(failoverd[.]|primary_|recovery_|restore_|archive_|synchron.*standby|unix_socket_)|_(file|directory)$|read_only$' \
    AND name NOT IN ('port', 'listen_addresses', 'cluster_name', 'wal_keep_size')";
/// The offsets in winter and in summer, because one zone has many names.
const OFFSETS: &str = "SELECT 'the time zone' AS name, false AS is_secret, to_char(date_trunc('year', now()), '\"UTC\"OF') \
    || '/' || to_char(date_trunc('year', now()) + interval '6 months', 'OF') AS value";
/// Whether a rule lets each role in from another machine. The addresses differ by nature.
/// <https://www.postgresql.org/docs/current/auth-pg-hba-conf.html>
const LOGINS: &str = "WITH admitted AS (SELECT DISTINCT unnest(user_name) AS who FROM pg_hba_file_rules \
        WHERE type <> 'local' AND auth_method <> 'reject' AND database <> '{replication}' \
        AND address !~ '^(127[.]|::1$|localhost$|samehost$)') \
    SELECT 'login ' || rolname AS name, false AS is_secret, CASE WHEN EXISTS (SELECT FROM admitted WHERE CASE left(who, 1) \
        WHEN '/' THEN login.rolname ~ substr(who, 2) \
        WHEN '+' THEN pg_has_role(login.oid, to_regrole(quote_ident(substr(who, 2))), 'MEMBER') \
        ELSE who IN ('all', login.rolname::text) END) THEN 'admitted' ELSE 'refused' END AS value \
    FROM pg_roles AS login WHERE rolcanlogin";
/// From PostgreSQL 15.
const COLLATIONS: &str = "SELECT 'the version of collation ' || datcollate AS name, false AS is_secret, \
    concat(max(pg_database_collation_actual_version(oid))) AS value FROM pg_database GROUP BY datcollate";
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
    let mut description = Description::from(session.query_all_as_client::<Property>(SETTINGS, deadline).await?);
    description.add(TIME_ZONE, session.query_all(OFFSETS, deadline).await);
    description.add("pg_hba.conf, which takes a superuser,", session.query_all(LOGINS, deadline).await);
    let collations = session.query_all(COLLATIONS, deadline).await;
    description.add("the versions of the collations, which PostgreSQL has from version 15,", collations);
    Ok(description)
}

/// Returns what a difference would do to the clients.
pub(super) fn harm_of(difference: &Difference<'_>) -> Option<Harm> {
    match difference.name {
        name if name.starts_with(LOGIN) && difference.standby == REFUSED => {
            Some(Harm { effect: "the pg_hba.conf of the standby lacks a rule", ..Harm::LOGINS })
        }
        name if name.starts_with(COLLATION) => Some(Harm::COLLATION),
        TIME_ZONE => Some(Harm::TIME_ZONE),
        name if name.starts_with(EXTENSION) => {
            Some(Harm { effect: "install an extension on the standby's machine", ..Harm::EXTENSIONS })
        }
        _ => None,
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
    let of_installation = |difference: &Difference<'_>| {
        harm_of(difference).filter(|harm| [Harm::COLLATION.name, Harm::EXTENSIONS.name].contains(&harm.name))
    };
    harms(if is_empty { of_installation } else { harm_of }, describe_pair(primary, other, deadline).await)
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

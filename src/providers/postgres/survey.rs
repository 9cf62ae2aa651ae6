//! Reads what a server holds and where it is installed, before it becomes a standby for the first time.

use std::time::Instant;

use super::client::conninfo::Address;
use super::client::{Session, connect};
use super::replication::description::lasting_harms;
use crate::sdk::config::SecretText;
use crate::sdk::failure::Failure;
use crate::sdk::survey::{Survey, password_from, with_login};

/// Whatever is created after `initdb` has an OID of at least 16384.
/// <https://www.postgresql.org/docs/current/system-catalog-initial-data.html#SYSTEM-CATALOG-OID-ASSIGNMENT>
const OBJECTS: &str = "SELECT ((SELECT count(*) FROM pg_class WHERE oid >= 16384) \
    + (SELECT count(*) FROM pg_proc WHERE oid >= 16384) + (SELECT count(*) FROM pg_largeobject_metadata))::text";
const DATABASES: &str = "SELECT datname::text FROM pg_database WHERE datname <> 'template0' ORDER BY oid DESC";
const SIZES: &str = "SELECT format('%s (%s)', datname, pg_size_pretty(pg_database_size(oid))) FROM pg_database \
    WHERE NOT datistemplate ORDER BY pg_database_size(oid) DESC LIMIT 2";
const INSTALLATION: &str = "SELECT current_setting('data_directory') AS data_directory, \
    current_setting('config_file') AS config_file, setting AS bin_directory, current_setting('port')::int AS port, \
    split_part(current_setting('unix_socket_directories'), ',', 1) AS socket_directory \
    FROM pg_config WHERE name = 'BINDIR'";
const FOR_REWIND: &str = "SELECT 'wal_log_hints = on' WHERE 'on' NOT IN (current_setting('wal_log_hints'), current_setting('data_checksums'))";

/// True if no database of the server has a table, a function or a large object.
pub(crate) async fn is_empty(session: &Session, deadline: Instant) -> Result<bool, Failure> {
    for name in session.query_column(DATABASES, deadline).await? {
        if session.open_database(&name, deadline).await?.query_count(OBJECTS, deadline).await? > 0 {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Names the largest databases, for a person who must choose between two servers.
pub(crate) async fn describe(url: &SecretText, deadline: Instant) -> String {
    let sizes = async { connect(url, None, deadline).await?.query_column(SIZES, deadline).await };
    sizes.await.map_or_else(|failure| format!("data that cannot be read now ({failure})"), |sizes| sizes.join(", "))
}

pub(crate) async fn survey(url: &str, deadline: Instant) -> Result<Survey, Failure> {
    let from_file = || String::from_utf8(Address::parse(url, None).ok()?.config.get_password()?.to_vec()).ok();
    let secret_url =
        password_from(&["PGPASSWORD"]).or_else(from_file).and_then(|password| with_login(url, "", &password));
    let session = connect(&SecretText::Plain(secret_url.as_deref().unwrap_or(url).to_owned()), None, deadline).await?;
    Ok(Survey {
        secret_url,
        is_primary: !session.is_in_recovery(deadline).await?,
        is_empty: is_empty(&session, deadline).await.unwrap_or(false),
        missing_settings: session.query_column(FOR_REWIND, deadline).await?,
        installation: session.query_all(INSTALLATION, deadline).await.unwrap_or_default().pop(),
        ..Survey::default()
    })
}

/// Returns the differences after which clients would fail on the standby.
pub(crate) async fn compare(
    logins: &[SecretText; 2],
    is_empty: bool,
    deadline: Instant,
) -> Result<Vec<String>, Failure> {
    let (primary, standby) =
        tokio::try_join!(connect(&logins[0], None, deadline), connect(&logins[1], None, deadline))?;
    Ok(lasting_harms(&primary, &standby, is_empty, deadline).await)
}

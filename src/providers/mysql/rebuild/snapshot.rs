//! Reads the rows of a MariaDB server as they were at one position of its binary log, without keeping its clients waiting.
//! <https://mariadb.com/kb/en/enhancements-for-start-transaction-with-consistent-snapshot/>

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Value};

use super::rows::{Column, Inserts, Table};
use crate::mysql::client::error::ClientError;
use crate::mysql::client::row::Row;
use crate::mysql::client::{Flavor, Session, quote};
use crate::mysql::server::gtid::Gtids;

/// The reader may wait for a slow loader, and a table may take hours. The owner's limits are for the owner's clients.
const BEGIN: &str = "SET NAMES utf8mb4; SET SESSION time_zone = '+00:00', sql_mode = '', sql_select_limit = 18446744073709551615, sql_big_selects = 1, \
    max_statement_time = 0, net_write_timeout = 3600, wait_timeout = 604800, idle_transaction_timeout = 0, \
    idle_readonly_transaction_timeout = 0; SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ; \
    START TRANSACTION WITH CONSISTENT SNAPSHOT; SAVEPOINT unlocked";
/// `mysql` is left to `mariadb-dump`.
const USER_SCHEMAS: &str = "TABLE_SCHEMA NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')";
/// The rows of these engines are those of other tables or servers.
const FOREIGN_ENGINES: &str = "'MRG_MyISAM', 'FEDERATED', 'SPIDER', 'CONNECT', 'SPHINX', 'OQGRAPH'";
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// The step's own timeout usually comes first.
pub(super) const MAX_RUN_TIME: Duration = Duration::from_hours(7 * 24);
/// There are no keepalives for the programs of a copy, and the system's take two hours to find a broken line.
const MAX_SILENCE: Duration = Duration::from_mins(5);
/// `ER_TABLE_DEF_CHANGED`: the table was rebuilt after the snapshot was taken.
const TABLE_CHANGED: u16 = 1412;

/// Fails if `transfer` does not end within five minutes.
pub(super) async fn unless_silent<T>(transfer: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let silent = |_| io::Error::new(io::ErrorKind::TimedOut, "no data has moved for five minutes");
    tokio::time::timeout(MAX_SILENCE, transfer).await.map_err(silent)?
}

/// True if a new snapshot may succeed where this error has ended one.
pub(super) fn has_given_way(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::ResourceBusy
}

fn given_way(table: &Table) -> io::Error {
    let reason = format!("it gave way to a statement that changes or locks the table {}.{}", table.schema, table.name);
    io::Error::new(io::ErrorKind::ResourceBusy, reason)
}

async fn answer<T>(request: impl Future<Output = mysql_async::Result<T>>) -> io::Result<T> {
    unless_silent(async { request.await.map_err(|error| io::Error::other(ClientError::from(error))) }).await
}

/// Takes the statements of a copy.
pub(super) trait Output {
    async fn write(&mut self, statements: &[u8]) -> io::Result<()>;
}

/// An open transaction. Dropping it ends the transaction at once, with its locks.
pub(super) struct Snapshot {
    reader: Conn,
    /// A second connection, since the reader is busy with its rows.
    watcher: Session,
    pub(super) position: Gtids,
    tables: Vec<Table>,
}

impl Snapshot {
    /// Takes a snapshot of the server of `session`.
    pub(super) async fn take(session: &Session) -> io::Result<Self> {
        let watcher = Session::open(&session.address, std::slice::from_ref(&session.ip), Instant::now() + MAX_RUN_TIME);
        let mut watcher = unless_silent(async { watcher.await.map_err(io::Error::other) }).await?;
        watcher.query("SET SESSION wait_timeout = 604800").await.map_err(io::Error::other)?;
        let mut reader = answer(session.connect_for_large_rows()).await?;
        answer(reader.query_drop(BEGIN)).await?;
        let position = read_position(&mut reader).await?;
        let tables = list_tables(&mut reader).await?;
        answer(reader.query_drop("SET SESSION character_set_results = binary")).await?;
        Ok(Self { reader, watcher, position, tables })
    }

    /// Writes the rows of all tables.
    ///
    /// A table is locked against `ALTER TABLE` while it is read, and every client that comes after such a statement waits
    /// behind it. So a deploy would stop the primary's clients for as long as the table takes, and the copy gives way
    /// (`mariadb_copy_gives_way_to_a_migration`).
    pub(super) async fn write_rows(&mut self, output: &mut impl Output) -> io::Result<()> {
        let (reader_id, watcher) = (self.reader.id(), &mut self.watcher);
        let (current, mut watched) = tokio::sync::watch::channel(None);
        let read = async {
            for table in &self.tables {
                current.send_replace(Some(table));
                write_table(&mut self.reader, table, output).await?;
            }
            Ok(())
        };
        let watch = async {
            loop {
                tokio::time::sleep(WATCH_INTERVAL).await;
                let Some(table) = *watched.borrow_and_update() else { continue };
                let sessions = watcher.query("SHOW FULL PROCESSLIST").await.map_err(io::Error::other)?;
                let is_still_read = !watched.has_changed().unwrap_or(true);
                if is_still_read && sessions.iter().any(|session| waits_for(session, table, reader_id)) {
                    return Err(given_way(table));
                }
            }
        };
        tokio::select! {
            result = read => result,
            result = watch => result,
        }
    }
}

impl Drop for Snapshot {
    /// The driver would read the rest of a table before it closes the connection.
    fn drop(&mut self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let (address, ip, kill) =
                (self.watcher.address.clone(), self.watcher.ip, format!("KILL {}", self.reader.id()));
            // On a new connection, because the watcher may be in the middle of a query.
            runtime.spawn(async move {
                let kill =
                    async { Session::open(&address, &[ip], Instant::now() + MAX_SILENCE).await?.query(&kill).await };
                let _has_ended_already = tokio::time::timeout(MAX_SILENCE, kill).await;
            });
        }
    }
}

/// True if this row of the process list is another session that has waited for a second to lock the table.
fn waits_for(session: &Row, table: &Table, reader_id: u32) -> bool {
    let statement = session.text("info").to_lowercase().replace("``", "`");
    let is_waiting = match session.text("state") {
        "Waiting for table metadata lock" => statement.contains(&table.name.to_lowercase()),
        // `FLUSH TABLES` waits for every table that is open, and need not name any.
        "Waiting for table flush" => true,
        _ => false,
    };
    is_waiting && session.number("time") >= 1 && session.number("id") != u64::from(reader_id)
}

async fn read_position(reader: &mut Conn) -> io::Result<Gtids> {
    let status: Vec<(String, String)> = answer(reader.query("SHOW STATUS LIKE 'Binlog\\_snapshot\\_%'")).await?;
    let value = |name: &str| status.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value.as_str());
    let (file, offset) = (quote(value("Binlog_snapshot_file")), quote(value("Binlog_snapshot_position")));
    let text: Option<Option<String>> =
        answer(reader.query_first(format!("SELECT BINLOG_GTID_POS({file}, {offset})"))).await?;
    let position = text.flatten().and_then(|text| Gtids::parse(Flavor::Mariadb, &text));
    position.ok_or_else(|| io::Error::other("the server states no GTID position: turn its binary log on"))
}

async fn list_tables(reader: &mut Conn) -> io::Result<Vec<Table>> {
    let query = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE {USER_SCHEMAS} \
         AND TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED') AND IFNULL(ENGINE, '') NOT IN ({FOREIGN_ENGINES})"
    );
    let names: BTreeSet<(String, String)> = answer(reader.query(query)).await?.into_iter().collect();
    // A join would compare the names without their case.
    let query = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME, DATA_TYPE, IFNULL(CHARACTER_SET_NAME, '') \
         FROM information_schema.COLUMNS WHERE {USER_SCHEMAS} AND IS_GENERATED = 'NEVER' ORDER BY ORDINAL_POSITION"
    );
    let mut columns: BTreeMap<(String, String), Vec<Column>> = BTreeMap::new();
    for row in answer(reader.query::<(String, String, String, String, String), _>(query)).await? {
        let (schema, table, name, data_type, character_set) = row;
        columns.entry((schema, table)).or_default().push(Column::new(&name, &data_type, &character_set));
    }
    let table = |key: (String, String)| match (columns.remove(&key), key) {
        (Some(columns), (schema, name)) => Ok(Table { schema, name, columns }),
        (None, (schema, name)) => Err(io::Error::other(format!("the columns of {schema}.{name} cannot be read"))),
    };
    names.into_iter().map(table).collect()
}

async fn write_table(reader: &mut Conn, table: &Table, output: &mut impl Output) -> io::Result<()> {
    let explain = |error: mysql_async::Error| match ClientError::from(error) {
        ClientError::Server { code: TABLE_CHANGED, .. } => given_way(table),
        error => io::Error::other(format!("{}.{}: {error}", table.schema, table.name)),
    };
    // The rollback releases the table's lock, and keeps the snapshot.
    let query = format!("{}; ROLLBACK TO SAVEPOINT unlocked", table.select());
    let mut rows = unless_silent(async { reader.query_iter(query).await.map_err(explain) }).await?;
    let mut inserts = Inserts::new(table);
    while let Some(row) = unless_silent(async { rows.next().await.map_err(explain) }).await? {
        // In the text protocol, each value is NULL or bytes.
        let value =
            |index| if let Some(Value::Bytes(bytes)) = row.as_ref(index) { Some(bytes.as_slice()) } else { None };
        let statements = inserts.add(&(0..row.len()).map(value).collect::<Vec<_>>());
        if !statements.is_empty() {
            output.write(&statements).await?;
        }
    }
    unless_silent(async { rows.drop_result().await.map_err(explain) }).await?;
    output.write(&inserts.finish()).await
}

//! Reads the rows of a MariaDB server as they were at one position of its binary log, without keeping its clients waiting.
//! <https://mariadb.com/kb/en/enhancements-for-start-transaction-with-consistent-snapshot/>

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Value};

use super::catalog::{Catalog, Partitions, SYSTEM_SCHEMAS};
use super::digest::Digest;
use super::exchange::{MAX_RUN_TIME, MAX_SILENCE, answer, connect_reader, unless_silent};
use super::manifest::CopiedTable;
use super::rows::Inserts;
use super::table::{Column, Generated, Table};
use crate::mysql::client::error::ClientError;
use crate::mysql::client::row::Row;
use crate::mysql::client::{Flavor, Session, quote, setup};
use crate::mysql::server::gtid::Gtids;
use crate::sdk::hex;

const BEGIN: &str = "START TRANSACTION WITH CONSISTENT SNAPSHOT; SAVEPOINT unlocked";
/// The rows of these engines are those of other tables or servers.
const FOREIGN_ENGINES: &str = "'MRG_MyISAM', 'FEDERATED', 'SPIDER', 'CONNECT', 'SPHINX', 'OQGRAPH'";
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// The errors of a table that was rebuilt or dropped, or has lost a column, after the snapshot was taken.
const TABLE_CHANGED: [u16; 4] = [1412, 1146, 1049, 1054];

/// True if a new snapshot may succeed where this error has ended one.
pub(super) fn is_worth_repeating(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::ResourceBusy
}

fn given_way(table: &Table) -> io::Error {
    let reason = format!("it gave way to a statement that changes or locks the table {}", table.full_name());
    io::Error::new(io::ErrorKind::ResourceBusy, reason)
}

fn changed(object: &str) -> io::Error {
    io::Error::new(io::ErrorKind::ResourceBusy, format!("{object} was changed after the snapshot was taken"))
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
    /// The objects from just before the snapshot.
    pub(super) catalog: Catalog,
    partitions: Partitions,
    /// The source's global `time_zone`.
    default_zone: String,
    tables: Vec<Table>,
}

impl Snapshot {
    /// Takes a snapshot of the server of `session`.
    pub(super) async fn take(session: &Session) -> io::Result<Self> {
        let watcher = Session::open(&session.address, std::slice::from_ref(&session.ip), Instant::now() + MAX_RUN_TIME);
        let mut watcher = unless_silent(async { watcher.await.map_err(io::Error::other) }).await?;
        let zone = watcher.query(&format!("SELECT @@global.time_zone; {}", setup::FOR_LONG_WAIT)).await;
        let default_zone = zone.map_err(io::Error::other)?.pop().unwrap_or_default().first().to_owned();
        let mut reader = connect_reader(session).await?;
        let catalog = Catalog::read_settled(&mut reader).await?;
        let partitions = Partitions::read(&mut reader).await?;
        answer(reader.query_drop(BEGIN)).await?;
        let position = read_position(&mut reader).await?;
        Ok(Self { reader, watcher, position, catalog, partitions, default_zone, tables: Vec::new() })
    }

    /// Lists the tables, and returns the result of `reading` unless the schema has changed by then.
    ///
    /// Definitions are not part of a snapshot. A change after it would be in the copy, and then be replicated again.
    pub(super) async fn with_its_schema<T>(&mut self, reading: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let of_user = format!("NOT IN {SYSTEM_SCHEMAS}");
        let (tables, result) = tokio::join!(list_tables(&mut self.reader, &of_user), reading);
        if let Some(object) = self.catalog.change_until(&Catalog::read(&mut self.reader).await?) {
            return Err(changed(&object));
        }
        self.tables = tables?;
        result
    }

    /// Writes the rows of all tables.
    ///
    /// A table is locked against `ALTER TABLE` while it is read, and every client that comes after such a statement waits
    /// behind it. So a deploy would stop the primary's clients for as long as the table takes, and the copy gives way
    /// (`mariadb_copy_gives_way_to_a_migration`).
    pub(super) async fn write_rows(&mut self, output: &mut impl Output) -> io::Result<Vec<CopiedTable>> {
        answer(self.reader.query_drop("SET SESSION character_set_results = binary")).await?;
        let (reader_id, watcher) = (self.reader.id(), &mut self.watcher);
        let (current, mut watched) = tokio::sync::watch::channel(None::<usize>);
        let read = async {
            let mut written = Vec::new();
            for (index, table) in self.tables.iter().enumerate() {
                current.send_replace(Some(index));
                let (version, inserts) =
                    (self.catalog.version_of(&table.full_name()), Inserts::new(table, &self.default_zone));
                written.push(write_table(&mut self.reader, table, version, inserts, output).await?);
            }
            io::Result::Ok(written)
        };
        let watch = async {
            loop {
                tokio::time::sleep(WATCH_INTERVAL).await;
                let Some(index) = *watched.borrow_and_update() else { continue };
                let table = &self.tables[index];
                let sessions = watcher.query("SHOW FULL PROCESSLIST").await.map_err(io::Error::other)?;
                let is_still_read = !watched.has_changed().unwrap_or(true);
                if is_still_read && sessions.iter().any(|session| waits_for(session, table, reader_id)) {
                    return io::Result::<Vec<_>>::Err(given_way(table));
                }
            }
        };
        let written: Vec<(Digest, u64)> = tokio::select! {
            result = read => result?,
            result = watch => result?,
        };
        if let Some(table) = self.partitions.exchange_until(&Partitions::read(&mut self.reader).await?) {
            return Err(changed(&table));
        }
        let tables = std::mem::take(&mut self.tables).into_iter().zip(written);
        Ok(tables.map(|(table, (digest, bytes))| CopiedTable { table, digest, bytes }).collect())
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

/// `schemas` is the condition that follows `TABLE_SCHEMA`.
pub(super) async fn list_tables(reader: &mut Conn, schemas: &str) -> io::Result<Vec<Table>> {
    let query = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA {schemas} \
         AND TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED') AND IFNULL(ENGINE, '') NOT IN ({FOREIGN_ENGINES})"
    );
    let names: BTreeSet<(String, String)> = answer(reader.query(query)).await?.into_iter().collect();
    // A join would compare the names without their case.
    let query = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME, DATA_TYPE, IFNULL(CHARACTER_SET_NAME, ''), \
         CONCAT_WS(' COLLATE ', COLUMN_TYPE, COLLATION_NAME), GENERATION_EXPRESSION, EXTRA LIKE '%STORED%' \
         FROM information_schema.COLUMNS WHERE TABLE_SCHEMA {schemas} \
         AND IFNULL(GENERATION_EXPRESSION, '') NOT IN ('ROW START', 'ROW END') ORDER BY ORDINAL_POSITION"
    );
    let mut columns: BTreeMap<(String, String), Vec<Column>> = BTreeMap::new();
    for row in
        answer(reader.query::<(String, String, String, String, String, String, Option<String>, bool), _>(query)).await?
    {
        let (schema, table, name, data_type, character_set, sql_type, expression, is_stored) = row;
        let generated = expression.map(|expression| Generated { sql_type, expression, is_stored });
        columns.entry((schema, table)).or_default().push(Column::new(&name, &data_type, &character_set, generated));
    }
    let table = |key: (String, String)| match (columns.remove(&key), key) {
        (Some(columns), (schema, name)) => Ok(Table { schema, name, columns }),
        (None, (schema, name)) => Err(io::Error::other(format!("the columns of {schema}.{name} cannot be read"))),
    };
    names.into_iter().map(table).collect()
}

/// In the text protocol, each value is NULL or bytes.
pub(super) fn values_of(row: &mysql_async::Row) -> Vec<Option<&[u8]>> {
    let value = |index| if let Some(Value::Bytes(bytes)) = row.as_ref(index) { Some(bytes.as_slice()) } else { None };
    (0..row.len()).map(value).collect()
}

/// Writes the rows of a table that must still have this `version`. Returns their digest, and the length of the statements.
async fn write_table(
    reader: &mut Conn,
    table: &Table,
    version: Option<&str>,
    mut inserts: Inserts<'_>,
    output: &mut impl Output,
) -> io::Result<(Digest, u64)> {
    let has_changed = || changed(&format!("the table {}", table.full_name()));
    let explain = |error: mysql_async::Error| match ClientError::from(error) {
        ClientError::Server { code, .. } if TABLE_CHANGED.contains(&code) => has_changed(),
        error => io::Error::other(format!("{}: {error}", table.full_name())),
    };
    // The first statement locks the table, so the version is that of the table whose rows follow. The rollback releases
    // the lock, and keeps the snapshot. All of it is one round trip.
    let query = format!(
        "SELECT SQL_NO_CACHE 1 FROM {} LIMIT 0; SELECT IFNULL(CREATE_TIME, '') FROM information_schema.TABLES \
         WHERE TABLE_SCHEMA = _utf8mb4 x'{}' AND TABLE_NAME = _utf8mb4 x'{}'; {}; ROLLBACK TO SAVEPOINT unlocked",
        table.quoted(),
        hex::encode(table.schema.as_bytes()),
        hex::encode(table.name.as_bytes()),
        table.select()
    );
    let mut rows = unless_silent(async { reader.query_iter(query).await.map_err(explain) }).await?;
    unless_silent(async { rows.collect::<u8>().await.map_err(explain) }).await?;
    let current: Vec<String> = unless_silent(async { rows.collect().await.map_err(explain) }).await?;
    if current.first().map(String::as_str) != version {
        return Err(has_changed());
    }
    let (mut digest, mut bytes, mut statements) = (Digest::default(), 0, inserts.begin());
    while let Some(row) = unless_silent(async { rows.next().await.map_err(explain) }).await? {
        let values = values_of(&row);
        digest.add(&values);
        statements.append(&mut inserts.add(&values));
        if !statements.is_empty() {
            bytes += statements.len() as u64;
            output.write(&std::mem::take(&mut statements)).await?;
        }
    }
    unless_silent(async { rows.drop_result().await.map_err(explain) }).await?;
    statements.append(&mut inserts.finish());
    output.write(&statements).await?;
    Ok((digest, bytes + statements.len() as u64))
}

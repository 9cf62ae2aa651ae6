//! Writes the definitions of ordinary MariaDB tables, and the rows of those in the schema `mysql`, many in one round trip.
//!
//! `mariadb-dump` takes up to fifteen round trips for each table, and its statements cost the loader five more. Across an
//! ocean, a thousand tables would take hours. That program still gets each table that is special in any way.

use std::collections::BTreeSet;
use std::io;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

use super::exchange::answer;
use super::rows::Inserts;
use super::snapshot::{list_tables, values_of};
use super::table::Table;
use crate::mysql::client::quote_identifier;

/// Selects each ordinary table, and whether it has a trigger.
///
/// `--ignore-table` compares names without their case or accents, and would leave out a view or a table with nearly the
/// same name. The limit keeps those options within the size of a command line.
const ORDINARY_TABLES: &str = "SELECT MIN(TABLE_SCHEMA), MIN(TABLE_NAME), SUM(is_trigger) > 0 FROM ( \
      SELECT TABLE_SCHEMA, TABLE_NAME, 0 AS is_trigger, \
        TABLE_TYPE = 'BASE TABLE' AND IFNULL(ENGINE, '') IN ('InnoDB', 'Aria', 'MyISAM') AS is_ordinary \
      FROM information_schema.TABLES WHERE TABLE_SCHEMA NOT IN ('sys', 'information_schema', 'performance_schema') \
      UNION ALL SELECT EVENT_OBJECT_SCHEMA, EVENT_OBJECT_TABLE, 1, 1 FROM information_schema.TRIGGERS) AS objects \
    GROUP BY CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) HAVING SUM(NOT is_trigger) = 1 AND MIN(is_ordinary) \
    ORDER BY 1, 2 LIMIT 10000";
/// The statements of one request.
const STATEMENTS_PER_QUERY: usize = 200;
/// The loader gets statements in batches of this size, which is far below any `max_allowed_packet` that takes the rows.
const BATCH_BYTES: usize = 256 << 10;
/// A table that calls one of these needs its sequence, which `mariadb-dump` creates.
const SEQUENCE_FUNCTIONS: [&[u8]; 3] = [b"nextval(", b"lastval(", b"setval("];
/// The server lets nobody drop or fill these, whatever their engine.
const LOG_TABLES: [&str; 2] = ["mysql.general_log", "mysql.slow_log"];
const SYSTEM_SCHEMA: &str = "mysql";

pub(super) struct PlainTables {
    pub(super) of_user: Written,
    pub(super) of_system: Written,
    /// The names of the user's ordinary tables that have no trigger.
    pub(super) without_triggers: Vec<String>,
}

#[derive(Default)]
pub(super) struct Written {
    /// Each as `schema.table`.
    pub(super) names: Vec<String>,
    pub(super) statements: Vec<u8>,
}

impl PlainTables {
    /// Reads all but the tables `left_out`. Fails if either part has more than `max_bytes`.
    pub(super) async fn read(mut reader: Conn, left_out: &[&str], max_bytes: u64) -> io::Result<Self> {
        let (mut of_user, mut of_system, mut without_triggers) = (Vec::new(), BTreeSet::new(), Vec::new());
        for (schema, name, has_trigger) in answer(reader.query::<(String, String, bool), _>(ORDINARY_TABLES)).await? {
            let full_name = format!("{schema}.{name}");
            if !full_name.is_ascii() || left_out.iter().chain(&LOG_TABLES).any(|other| *other == full_name) {
                continue;
            }
            if schema == SYSTEM_SCHEMA {
                of_system.insert(name);
                continue;
            }
            if !has_trigger {
                without_triggers.push(full_name);
            }
            of_user.push(Table { schema, name, columns: Vec::new() });
        }
        let mut system_tables = list_tables(&mut reader, &format!("= '{SYSTEM_SCHEMA}'")).await?;
        system_tables.retain(|table| {
            table.schema == SYSTEM_SCHEMA && of_system.contains(&table.name) && table.zone_dependent().is_empty()
        });
        answer(reader.query_drop("SET SESSION character_set_results = binary")).await?;
        let of_user = write_definitions(&mut reader, &of_user, max_bytes).await?;
        let of_system = write_with_rows(&mut reader, &system_tables, max_bytes).await?;
        Ok(Self { of_user, of_system, without_triggers })
    }
}

/// `tables` are sorted by their schemas.
async fn write_definitions(reader: &mut Conn, tables: &[Table], max_bytes: u64) -> io::Result<Written> {
    let show_schema = |table: &Table| format!("SHOW CREATE DATABASE IF NOT EXISTS {}", quote_identifier(&table.schema));
    let by_schema: Vec<&[Table]> = tables.chunk_by(|first, second| first.schema == second.schema).collect();
    let schemas = show_each(reader, by_schema.iter().map(|tables| show_schema(&tables[0])).collect()).await?;
    let mut definitions = show_each(reader, tables.iter().map(show_table).collect()).await?.into_iter();
    let (mut names, mut batches) = (Vec::new(), Batches::new(max_bytes));
    for (tables, schema) in by_schema.into_iter().zip(schemas) {
        batches.add(&[&schema, &b";\n"[..]].concat())?;
        batches.enter(&tables[0].schema);
        for (table, definition) in tables.iter().zip(definitions.by_ref()) {
            let calls = |function: &&[u8]| definition.windows(function.len()).any(|text| text == *function);
            if !SEQUENCE_FUNCTIONS.iter().any(calls) {
                batches.add(&replace_table(table, &definition))?;
                names.push(table.full_name());
            }
        }
    }
    Ok(Written { names, statements: batches.finish() })
}

/// A table is replaced in the same request that brings its first rows. So a loader that is killed does not leave a server
/// without its accounts.
async fn write_with_rows(reader: &mut Conn, tables: &[Table], max_bytes: u64) -> io::Result<Written> {
    if tables.is_empty() {
        return Ok(Written::default());
    }
    let definitions = show_each(reader, tables.iter().map(show_table).collect()).await?;
    let mut results =
        answer(reader.query_iter(tables.iter().map(Table::select).collect::<Vec<_>>().join("; "))).await?;
    let mut batches = Batches::new(max_bytes);
    batches.enter(SYSTEM_SCHEMA);
    for (table, definition) in tables.iter().zip(definitions) {
        let (mut statements, mut inserts) = (replace_table(table, &definition), Inserts::new(table, "SYSTEM"));
        while let Some(row) = answer(results.next()).await? {
            let complete = inserts.add(&values_of(&row));
            if !complete.is_empty() {
                statements.extend(complete);
                batches.add(&std::mem::take(&mut statements))?;
            }
        }
        statements.extend(inserts.finish());
        batches.add(&statements)?;
    }
    answer(results.drop_result()).await?;
    Ok(Written { names: tables.iter().map(Table::full_name).collect(), statements: batches.finish() })
}

fn show_table(table: &Table) -> String {
    format!("SHOW CREATE TABLE {}", table.quoted())
}

fn replace_table(table: &Table, definition: &[u8]) -> Vec<u8> {
    [format!("DROP TABLE IF EXISTS {};\n", table.quoted()).as_bytes(), definition, b";\n"].concat()
}

/// Returns the statement that each `SHOW CREATE` shows.
async fn show_each(reader: &mut Conn, queries: Vec<String>) -> io::Result<Vec<Vec<u8>>> {
    let mut definitions = Vec::new();
    for queries in queries.chunks(STATEMENTS_PER_QUERY) {
        let mut results = answer(reader.query_iter(queries.join("; "))).await?;
        for query in queries {
            let row = answer(results.collect::<Row>()).await?.pop();
            let definition = row.and_then(|row| Some(values_of(&row).get(1)?.as_ref()?.to_vec()));
            definitions.push(definition.ok_or_else(|| io::Error::other(format!("{query} shows nothing")))?);
        }
        answer(results.drop_result()).await?;
    }
    Ok(definitions)
}

/// Collects statements for the program `mariadb`, which sends all up to its delimiter as one request, and stops at the
/// first of them that fails.
struct Batches {
    text: Vec<u8>,
    open: Vec<u8>,
    max_bytes: u64,
}

impl Batches {
    fn new(max_bytes: u64) -> Self {
        Self { text: Vec::new(), open: Vec::new(), max_bytes }
    }

    /// Adds whole statements, which stay in one request.
    fn add(&mut self, statements: &[u8]) -> io::Result<()> {
        if self.open.len() + statements.len() > BATCH_BYTES {
            self.close();
        }
        self.open.extend_from_slice(statements);
        if (self.text.len() + self.open.len()) as u64 > self.max_bytes {
            let mebibytes = self.max_bytes >> 20;
            return Err(io::Error::other(format!(
                "its definitions have more than {mebibytes} MiB; use a physical backup"
            )));
        }
        Ok(())
    }

    /// Makes a schema the default. The program takes `USE` for a command of its own, so that begins a request.
    fn enter(&mut self, schema: &str) {
        self.close();
        self.text.extend_from_slice(format!("USE {};\n", quote_identifier(schema)).as_bytes());
    }

    fn close(&mut self) {
        if !self.open.is_empty() {
            self.text.extend([b"DELIMITER ;;\n", &*std::mem::take(&mut self.open), b";;\nDELIMITER ;\n"].concat());
        }
    }

    fn finish(mut self) -> Vec<u8> {
        self.close();
        self.text
    }
}

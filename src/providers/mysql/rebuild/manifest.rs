//! What a dump must hold. A copy counts only once it has been read back and compared with this (S20).

use std::io::{self, SeekFrom};
use std::path::Path;

use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use tokio::fs::File;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncSeekExt, BufReader};

use super::catalog::Catalog;
use super::digest::Digest;
use super::exchange::{answer, connect_reader};
use super::rows::Decoder;
use super::table::Table;
use crate::mysql::client::Session;
use crate::mysql::client::error::ClientError;
use crate::sdk::action::progress;

/// The tables of one query, which costs one round trip.
const TABLES_PER_QUERY: usize = 32;

/// A table as its snapshot had it.
pub(super) struct CopiedTable {
    pub(super) table: Table,
    pub(super) digest: Digest,
    /// The length of its statements in the dump.
    pub(super) bytes: u64,
}

pub(crate) struct Manifest {
    pub(super) catalog: Catalog,
    /// In the order of the dump.
    pub(super) tables: Vec<CopiedTable>,
    /// The offset in the dump at which the rows begin.
    pub(super) rows_at: u64,
    pub(super) total_bytes: u64,
}

impl CopiedTable {
    fn compare(&self, place: &str, found: Digest) -> io::Result<()> {
        let (name, expected) = (self.table.full_name(), self.digest.rows);
        if found == self.digest {
            Ok(())
        } else if found.rows == expected {
            Err(io::Error::other(format!("the table {name} has other values {place} than in the snapshot")))
        } else {
            Err(io::Error::other(format!(
                "the table {name} has {} rows {place}, and {expected} in the snapshot",
                found.rows
            )))
        }
    }
}

impl Manifest {
    /// Compares a server that has loaded the dump. A new connection sees only what was committed.
    pub(super) async fn check_loaded(&self, server: &Session) -> io::Result<()> {
        let mut reader = connect_reader(server).await?;
        if let Some(object) = self.catalog.missing_from(&Catalog::read(&mut reader).await?) {
            return Err(io::Error::other(format!("{object} is missing in the copy")));
        }
        self.check_tables(&mut reader, "in the copy").await?;
        answer(reader.disconnect()).await
    }

    /// Compares the rows in a saved dump, and then those of the fenced server that it came from, on a new connection.
    pub(super) async fn check_saved(&self, path: &Path, server: &Session) -> io::Result<()> {
        progress::report("reading the saved copy back");
        let mut file = BufReader::with_capacity(1 << 20, File::open(path).await?);
        let length = file.get_ref().metadata().await?.len();
        if length != self.total_bytes {
            return Err(io::Error::other(format!("the file has {length} of {} bytes", self.total_bytes)));
        }
        file.seek(SeekFrom::Start(self.rows_at)).await?;
        let mut line = Vec::new();
        for copied in &self.tables {
            let (mut statements, mut decoder) = ((&mut file).take(copied.bytes), Decoder::default());
            while statements.read_until(b'\n', &mut line).await? > 0 {
                decoder.add_line(&line);
                line.clear();
            }
            copied.compare("in the file", decoder.digest)?;
        }
        let mut reader = connect_reader(server).await?;
        self.check_tables(&mut reader, "on the fenced server").await?;
        answer(reader.disconnect()).await
    }

    /// The server computes the digests, so no row travels a second time.
    async fn check_tables(&self, reader: &mut Conn, place: &str) -> io::Result<()> {
        for (batch, tables) in self.tables.chunks(TABLES_PER_QUERY).enumerate() {
            progress::report(&format!(
                "comparing the copy: {} of {} tables",
                batch * TABLES_PER_QUERY,
                self.tables.len()
            ));
            let select = |(index, copied): (usize, &CopiedTable)| copied.table.select_digest(index);
            let query = tables.iter().enumerate().map(select).collect::<Vec<_>>().join(" UNION ALL ");
            // A large table is silent for long. This connection has keepalives.
            let rows = reader.query::<(usize, String, String), _>(query).await;
            let rows = rows
                .map_err(|error| io::Error::other(format!("it cannot be read back: {}", ClientError::from(error))))?;
            for (index, copied) in tables.iter().enumerate() {
                let found = rows.iter().find(|row| row.0 == index).and_then(|(_, rows, sum)| Digest::parse(rows, sum));
                copied.compare(place, found.ok_or_else(|| io::Error::other("a checksum cannot be parsed"))?)?;
            }
        }
        Ok(())
    }
}

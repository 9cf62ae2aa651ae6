//! Reads all of a MariaDB server but the rows of the user's tables: the definitions, and the accounts.
//!
//! `mariadb-dump` writes whatever [`super::plain_tables`] leaves to it, such as views, routines and triggers.
//! <https://mariadb.com/kb/en/mariadb-dump/>

use std::io;

use tokio::io::AsyncReadExt;
use tokio::process::Command;

use super::exchange::{connect_reader, unless_silent};
use super::plain_tables::PlainTables;
use super::programs::{DUMP, command, finish};
use super::wide_characters;
use crate::mysql::client::{Session, setup};
use crate::sdk::host::process::Running;

const DUMP_OPTIONS: [&str; 5] = [
    // Each statement costs the loader a round trip, and these would add four for each table.
    "--skip-add-locks",
    "--skip-disable-keys",
    // It locks no table.
    "--single-transaction",
    "--hex-blob",
    "--max-allowed-packet=1G",
];
const SCHEMA_OPTIONS: &[&str] =
    &["--all-databases", "--ignore-database=mysql", "--no-data", "--skip-triggers", "--routines", "--events"];
/// The schema `mysql` is loaded after the others, because the `DROP` before each routine revokes the grants on it.
/// Without `--events`, its table of events would be dumped empty.
const ACCOUNT_OPTIONS: &[&str] = &["--flush-privileges", "--events", "--databases", "mysql"];
/// Each server has these tables of its own, and their rows describe only that server.
const LOCAL_TABLES: [&str; 4] =
    ["mysql.gtid_slave_pos", "mysql.innodb_index_stats", "mysql.innodb_table_stats", "mysql.transaction_registry"];
/// The first line of a dump, if the program is recent. It keeps what follows from running programs on the machine that loads it.
/// <https://mariadb.org/mariadb-dump-file-compatibility-change/>
const SANDBOX_LINE: &[u8] = b"/*M!999999";
/// The triggers are loaded after the rows, for which they have fired already.
const TRIGGER_OPTIONS: &[&str] =
    &["--all-databases", "--ignore-database=mysql", "--no-data", "--no-create-db", "--no-create-info", "--triggers"];
/// The most that one run of `mariadb-dump` may write. A table's definition has a few kB.
const MAX_DEFINITION_BYTES: u64 = 512 << 20;

/// It is read at once, right after the snapshot is taken.
pub(super) struct Definitions {
    pub(super) before_rows: Vec<u8>,
    pub(super) after_rows: Vec<u8>,
}

impl Definitions {
    pub(super) async fn read(server: &Session, ignored_views: &[String]) -> io::Result<Self> {
        let mut reader = connect_reader(server).await?;
        let corrections = wide_characters::corrections(&mut reader).await?;
        let plain = PlainTables::read(reader, &LOCAL_TABLES, MAX_DEFINITION_BYTES).await?;
        let read = async |options: &[&str], written: &[String]| {
            let ignored = ignored_views.iter().chain(written).map(String::as_str).chain(LOCAL_TABLES);
            let mut command = command(DUMP, server).map_err(io::Error::other)?;
            command.args(DUMP_OPTIONS).args(ignored.map(|table| format!("--ignore-table={table}")));
            capture(command.args(options)).await
        };
        let (schemas, accounts, triggers) = tokio::try_join!(
            read(SCHEMA_OPTIONS, &plain.of_user.names),
            read(ACCOUNT_OPTIONS, &plain.of_system.names),
            read(TRIGGER_OPTIONS, &plain.without_triggers)
        )?;
        let sandbox =
            schemas.split_inclusive(|byte| *byte == b'\n').next().filter(|line| line.starts_with(SANDBOX_LINE));
        let settings = setup::loader();
        let parts = [
            sandbox.unwrap_or_default(),
            // That line begins a statement, and the loader takes no `DELIMITER` within one.
            b"DO 0;\n",
            // A view needs its tables.
            &plain.of_user.statements,
            &schemas,
            // The statements of `mariadb-dump` change some of the settings.
            settings.as_bytes(),
            &corrections,
            &plain.of_system.statements,
            &accounts,
        ];
        Ok(Self { before_rows: parts.concat(), after_rows: triggers })
    }
}

/// Runs `mariadb-dump`, and returns its output.
async fn capture(command: &mut Command) -> io::Result<Vec<u8>> {
    let mut program = Running::start(command)?;
    let mut stdout = program.child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?.take(MAX_DEFINITION_BYTES);
    let read = async move {
        let mut text = Vec::new();
        while unless_silent(stdout.read_buf(&mut text)).await? > 0 {}
        if stdout.limit() == 0 {
            return Err(io::Error::other("its definitions have more than 512 MiB; use a physical backup"));
        }
        Ok(text)
    };
    Ok(tokio::try_join!(read, finish(program, DUMP))?.0)
}

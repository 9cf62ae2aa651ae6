//! Each way in which PostgreSQL's data is dumped or restored keeps every value.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::restore::Fixture;
use super::sql::psql;
use fleet::child::command;
use fleet::servers::postgres::bin_dir;

pub(super) const EVERY_TYPE: &str = include_str!("every_type.sql");
const TABLES: [&str; 4] = ["kinds.numbers", "kinds.times", "kinds.texts", "kinds.\"order; --\""];

/// Returns the server's checksum of each table's rows, and the definitions and grants of the schema.
pub(super) fn describe(url: &str) -> Result<String> {
    let mut description = String::new();
    for table in TABLES {
        let sum = format!("SELECT md5(string_agg(md5(r::text), '' ORDER BY r::text)) FROM {table} r");
        description += &psql(url, &format!("SET extra_float_digits = 3; {sum}"))?;
    }
    description += &psql(url, "SELECT lo_get(4242), (SELECT one FROM kinds.total)")?;
    let dump = command(bin_dir().join("pg_dump")).args(["--schema-only", "--schema=kinds", url]).output()?;
    ensure!(dump.status.success(), "pg_dump: {}", String::from_utf8_lossy(&dump.stderr));
    let definitions = String::from_utf8(dump.stdout)?;
    description.extend(definitions.lines().filter(|line| !line.starts_with('\\')).flat_map(|line| [line, "\n"]));
    Ok(description)
}

#[tokio::test]
async fn every_type_is_dumped_and_restored_exactly() -> Result<()> {
    let fixture = Fixture::new().await?;
    let (server, live) = (fixture.server.url(), fixture.url("shop"));
    psql(&live, EVERY_TYPE)?;
    psql(&server, "CREATE DATABASE copy TEMPLATE shop")?;
    // An owner's defaults must not change how values travel as text.
    psql(&server, "ALTER DATABASE copy SET extra_float_digits = -3; ALTER DATABASE copy SET DateStyle = 'SQL, DMY'")?;
    psql(&server, "ALTER DATABASE copy SET IntervalStyle = sql_standard")?;
    let (original, dump) = (describe(&live)?, fixture.own_dump().await?);
    let names = TABLES.map(|table| table.replace('"', ""));
    let ways = [
        ("restore_rows", json!({ "source": fixture.url("copy"), "tables": names, "mode": "replace" })),
        ("restore", json!({ "dump": dump, "tables": names, "clean": true })),
        ("restore", json!({ "dump": dump, "clean": true })),
    ];
    for (index, (verb, params)) in ways.into_iter().enumerate() {
        psql(&live, &format!("TRUNCATE {}", TABLES.join(", ")))?;
        let (_file, mut step) = fixture.action(verb, &live, params.clone())?;
        step.context.run = Some(format!("RUN-{index}").as_str().into());
        step.run().await.with_context(|| params.to_string())?;
        assert_eq!(describe(&live)?, original, "{params}");
    }
    Ok(())
}

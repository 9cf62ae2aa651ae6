//! `postgres.restore_rows`, and `postgres.restore` with `tables`, on tables as applications have them.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::restore::Fixture;
use super::sql::psql;
use crate::actions::{WAIT_TIMEOUT, expect_done, expect_refused};
use fleet::child::command;
use fleet::servers::postgres::bin_dir;
use fleet::{eventually, merged};

const SCHEMA: &str = r#"
    CREATE SCHEMA eu;
    CREATE TABLE orders (id serial PRIMARY KEY, tenant int REFERENCES companies, "Note" json, price float8,
        doubled float8 GENERATED ALWAYS AS (price * 2) STORED) PARTITION BY RANGE (id);
    CREATE TABLE orders_old PARTITION OF orders FOR VALUES FROM (0) TO (50);
    CREATE TABLE eu.orders_new PARTITION OF orders DEFAULT;
    CREATE INDEX ON orders (tenant);
    CREATE TABLE payments (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, paid int REFERENCES orders ON DELETE CASCADE);
    GRANT USAGE ON SCHEMA eu TO clerk;
    CREATE TYPE eu.state AS ENUM ('open', 'it''s paid');
    CREATE TABLE eu.payments AS SELECT 1 AS id, '{open}'::eu.state[] AS states, '{}'::json AS note FROM generate_series(1, 2);
    CREATE FUNCTION add_tax() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.price = new.price * 1.19; RETURN new; END';
    CREATE TRIGGER add_tax BEFORE INSERT OR UPDATE ON orders FOR EACH ROW EXECUTE FUNCTION add_tax();
    ALTER TABLE orders ENABLE ROW LEVEL SECURITY;
    CREATE POLICY own ON orders USING (tenant = 1);
    GRANT SELECT ON orders TO clerk;
    INSERT INTO orders (tenant, "Note", price) SELECT 1 + i % 2, '{"a":	"\\."}', i / 3.0 FROM generate_series(1, 100) i;
    INSERT INTO payments (paid) SELECT id FROM orders"#;

/// Returns a server whose database `copy` equals `shop`, and the URL of `shop`.
async fn with_copy() -> Result<(Fixture, String)> {
    let fixture = Fixture::new().await?;
    let live = fixture.url("shop");
    psql(&live, SCHEMA)?;
    psql(&fixture.server.url(), "CREATE DATABASE copy TEMPLATE shop")?;
    Ok((fixture, live))
}

/// Fails unless `shop` has the definitions, rows and sequences of `copy`.
fn ensure_as_before(fixture: &Fixture) -> Result<()> {
    let lines = |database| -> Result<Vec<String>> {
        let dump = String::from_utf8(command(bin_dir().join("pg_dump")).arg(fixture.url(database)).output()?.stdout)?;
        let mut lines: Vec<String> = dump.lines().filter(|line| !line.starts_with('\\')).map(str::to_owned).collect();
        lines.sort();
        Ok(lines)
    };
    let (live, copy) = (lines("shop")?, lines("copy")?);
    let differing: Vec<_> =
        live.iter().chain(&copy).filter(|line| live.contains(line) != copy.contains(line)).collect();
    ensure!(live == copy && live.len() > 1500, "{differing:#?}");
    Ok(())
}

fn from_copy(fixture: &Fixture, params: Value) -> Value {
    merged(json!({ "source": fixture.url("copy"), "tables": ["public.payments", "orders"] }), params)
}

#[tokio::test]
async fn damaged_and_dropped_tables_are_as_before() -> Result<()> {
    let (fixture, live) = with_copy().await?;
    let tables = json!(["public.payments", "orders", "eu.payments"]);
    let from_dump = json!({ "dump": fixture.dump("shop.dump", "c")?, "tables": tables, "clean": true });
    let from_copy = from_copy(&fixture, json!({ "tables": tables, "mode": "replace" }));
    let damages = [
        "UPDATE orders SET price = 0; DELETE FROM orders WHERE id > 90; INSERT INTO orders VALUES (0, 1)",
        "TRUNCATE orders, eu.payments RESTART IDENTITY CASCADE",
        "DROP TABLE orders_old CASCADE",
        "DROP TABLE orders CASCADE",
        "DROP TABLE orders, payments; DROP SCHEMA eu CASCADE",
    ];
    for (verb, params) in [("restore_rows", from_copy), ("restore", from_dump)] {
        for (index, damage) in damages.into_iter().enumerate() {
            psql(&live, damage)?;
            let (_file, mut step) = fixture.action(verb, &live, params.clone())?;
            step.context.run = Some(format!("RUN-{verb}-{index}").as_str().into());
            step.run().await.and_then(|_| ensure_as_before(&fixture)).with_context(|| format!("{verb}: {damage}"))?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn only_matching_rows_return_and_newer_ones_stay() -> Result<()> {
    let (fixture, live) = with_copy().await?;
    psql(
        &live,
        "DELETE FROM orders WHERE id <= 20; UPDATE orders SET price = 0; INSERT INTO orders (tenant) VALUES (1)",
    )?;
    let counts = "SELECT count(*), count(*) FILTER (WHERE price = 0), nextval('orders_id_seq') FROM orders";
    for (mode, expected) in [("missing", "91|80|102"), ("overwrite", "91|40|103")] {
        let params = json!({ "tables": ["orders"], "where": "tenant = 1 -- the caller's", "mode": mode });
        let (_file, mut step) = fixture.action("restore_rows", &live, from_copy(&fixture, params))?;
        step.context.step = mode.into();
        step.run().await?;
        expect_done(step.observe().await)?;
        assert_eq!(psql(&live, counts)?, expected);
    }
    let mut load = command("psql");
    load.args(["-XAtq", "-d", &live, "-f"]).arg(fixture.replaced_file()?);
    let output = load.args(["-c", "SELECT count(*), max(price) FROM replaced_orders"]).output()?;
    assert_eq!(String::from_utf8(output.stdout)?.trim(), "40|0");
    Ok(())
}

#[tokio::test]
async fn dropped_table_gets_no_default_privileges_and_names_its_publication() -> Result<()> {
    let (fixture, live) = with_copy().await?;
    psql(
        &fixture.url("copy"),
        "CREATE PUBLICATION feed FOR TABLE eu.payments; GRANT SELECT (id) ON eu.payments TO clerk",
    )?;
    psql(&live, "DROP TABLE eu.payments; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO clerk")?;
    let params = from_copy(&fixture, json!({ "tables": ["eu.payments"] }));
    let (_file, step) = fixture.action("restore_rows", &live, params)?;
    step.run().await?;
    assert_eq!(psql(&live, "SELECT has_table_privilege('clerk', 'eu.payments', 'SELECT')")?, "f");
    assert_eq!(psql(&live, "SELECT has_column_privilege('clerk', 'eu.payments', 'id', 'SELECT')")?, "t");
    let said = format!("{:?}", step.verify().await?);
    ensure!(said.contains("no longer in the publication feed"), "{said}");
    Ok(())
}

#[tokio::test]
async fn table_without_a_key_gets_its_rows_and_a_warning() -> Result<()> {
    let (fixture, live) = with_copy().await?;
    psql(&live, "DELETE FROM eu.payments WHERE ctid = '(0,1)'")?;
    let params = from_copy(&fixture, json!({ "tables": ["eu.payments"] }));
    let (_file, step) = fixture.action("restore_rows", &live, params)?;
    step.run().await?;
    let said = format!("{:?}", step.verify().await?);
    ensure!(said.contains("1 inserted") && said.contains("has no primary key"), "{said}");
    ensure_as_before(&fixture)
}

#[tokio::test]
async fn client_that_writes_in_another_order_causes_no_deadlock() -> Result<()> {
    let (fixture, live) = with_copy().await?;
    psql(&live, "DELETE FROM orders WHERE id <= 20")?;
    // It has the second table, and asks for the first once the restore waits.
    let transaction = "BEGIN; LOCK payments IN ROW EXCLUSIVE MODE; \
        DO 'BEGIN WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted) LOOP PERFORM pg_sleep(0.01); END LOOP; END'; \
        LOCK orders IN ROW EXCLUSIVE MODE; COMMIT";
    let url = live.clone();
    let client =
        tokio::task::spawn_blocking(move || psql(&url, &format!("SET statement_timeout = '60s'; {transaction}")));
    eventually(WAIT_TIMEOUT, "the client's lock", async || {
        ensure!(psql(&live, "SELECT count(*) FROM pg_locks WHERE relation = 'payments'::regclass")? != "0");
        Ok(())
    })
    .await?;
    let params = from_copy(&fixture, json!({ "tables": ["orders", "public.payments"] }));
    let (_file, step) = fixture.action("restore_rows", &live, params)?;
    let applied = format!("{:?}", step.apply().await);
    client.await??;
    assert_eq!(psql(&live, "SELECT count(*) FROM orders")?, "100", "{applied}");
    Ok(())
}

#[tokio::test]
async fn refused_transfer_changes_nothing() -> Result<()> {
    let (fixture, live) = with_copy().await?;
    psql(
        &live,
        "INSERT INTO orders VALUES (101); INSERT INTO payments (paid) VALUES (101); DELETE FROM orders WHERE id < 3",
    )?;
    for (params, expected) in [
        (json!({ "tables": ["orders"], "mode": "replace" }), "would change or delete 1 other rows"),
        (json!({ "tables": ["public.payments"] }), "violates foreign key"),
        (json!({ "tables": ["payments"] }), "add its schema"),
        (json!({ "tables": ["orders", "orders_old"] }), "twice"),
        (json!({ "tables": ["eu.payments"], "mode": "overwrite" }), "no primary key"),
        (json!({ "where": "id > 100", "mode": "replace" }), "no such rows"),
        (json!({ "source": live }), "the live database itself"),
    ] {
        let (_file, mut step) = fixture.action("restore_rows", &live, from_copy(&fixture, params))?;
        step.context.step = expected.replace(' ', "-").as_str().into();
        let reason = expect_refused(step.apply().await, false).context(expected)?;
        ensure!(reason.contains(expected), "{reason}");
        assert_eq!(psql(&live, "SELECT count(*), (SELECT count(*) FROM payments) FROM orders")?, "99|99");
    }
    assert_eq!(psql(&live, "SELECT count(*) FROM pg_trigger WHERE tgenabled = 'D'")?, "0");
    Ok(())
}

#[tokio::test]
async fn numbers_of_lost_rows_are_not_given_out_again() -> Result<()> {
    let (fixture, live) = with_copy().await?;
    psql(&fixture.url("copy"), "CREATE VIEW sales AS TABLE orders")?;
    psql(
        &live,
        "INSERT INTO orders VALUES (150); INSERT INTO payments (paid) VALUES (150); DROP TABLE orders CASCADE",
    )?;
    let (_file, step) = fixture.action("restore_rows", &live, from_copy(&fixture, json!({ "tables": ["orders"] })))?;
    step.run().await?;
    let summary = step.verify().await?;
    ensure!(summary.contains("is NOT VALID") && summary.contains("view public.sales is still missing"), "{summary}");
    assert_eq!(psql(&live, "INSERT INTO orders DEFAULT VALUES RETURNING id")?, "151");
    Ok(())
}

#[tokio::test]
async fn owner_needs_no_superuser() -> Result<()> {
    let fixture = Fixture::new().await?;
    psql(&fixture.url("shop"), "ALTER TABLE companies OWNER TO clerk; ALTER DATABASE shop OWNER TO clerk")?;
    let owner = format!("{}&options=-crole%3Dclerk", fixture.url("shop"));
    let params = json!({ "dump": fixture.dump("shop.dump", "c")?, "tables": ["companies"], "clean": true });
    psql(&owner, "UPDATE companies SET name = ''")?;
    let (_file, step) = fixture.action("restore", &owner, params)?;
    ensure!(step.not_ready_reasons().await.contains("CREATEDB"));
    psql(&fixture.url("shop"), "ALTER ROLE clerk CREATEDB")?;
    step.run().await?;
    assert_eq!(psql(&owner, "SELECT count(DISTINCT name) FROM companies")?, "1000");
    Ok(())
}

#[tokio::test]
async fn partitions_are_restored_in_place() -> Result<()> {
    let (fixture, live) = with_copy().await?;
    let (_file, step) =
        fixture.action("restore", &live, json!({ "dump": fixture.dump("shop.dump", "c")?, "clean": true }))?;
    psql(&live, "DELETE FROM orders; CREATE TABLE newer ()")?;
    step.run().await?;
    psql(&live, "DROP TABLE newer")?;
    ensure_as_before(&fixture)
}

#[tokio::test]
async fn rows_return_with_their_large_objects() -> Result<()> {
    let fixture = Fixture::new().await?;
    let live = fixture.url("shop");
    psql(
        &live,
        "CREATE TABLE files (id int PRIMARY KEY, body oid); INSERT INTO files VALUES (1, lo_from_bytea(7, 'a'))",
    )?;
    psql(&live, "GRANT SELECT ON files TO clerk; GRANT SELECT ON LARGE OBJECT 7 TO clerk")?;
    psql(&fixture.server.url(), "CREATE DATABASE copy TEMPLATE shop")?;
    let from_dump = json!({ "dump": fixture.dump("shop.dump", "c")?, "tables": ["files"], "clean": true });
    for (verb, params) in
        [("restore_rows", from_copy(&fixture, json!({ "tables": ["files"] }))), ("restore", from_dump)]
    {
        psql(&live, "DELETE FROM files; SELECT lo_unlink(7)")?;
        let (_file, mut step) = fixture.action(verb, &live, params)?;
        step.context.step = verb.into();
        step.run().await?;
        assert_eq!(psql(&live, "SET ROLE clerk; SELECT encode(lo_get(body), 'escape') FROM files")?, "a");
    }
    Ok(())
}

#[tokio::test]
async fn rows_that_still_differ_are_named() -> Result<()> {
    let (fixture, live) = with_copy().await?;
    psql(&live, "DELETE FROM orders WHERE id <= 20; UPDATE orders SET price = 0 WHERE id > 97")?;
    let (_file, step) = fixture.action("restore_rows", &live, from_copy(&fixture, json!({ "tables": ["orders"] })))?;
    step.run().await?;
    let said = format!("{:?}", step.verify().await?);
    for expected in ["3 rows of public.orders still differ", "payments refers to orders and was not restored"] {
        ensure!(said.contains(expected), "{said}");
    }
    Ok(())
}

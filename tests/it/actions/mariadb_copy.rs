//! A copy of MariaDB is exact, and so is a saved one. Making it does not hold up the primary's clients.

use std::time::Duration;

use anyhow::{Result, ensure};
use fleet::child::{command, run};
use fleet::servers::mysql::{Mysql, Product};
use fleet::{eventually, scratch_dir};
use rustix::process::Signal;
use serde_json::json;

use super::mysql::{action, pair_with_purged_log};
use super::pause::FarDaemon;
use super::{WAIT_TIMEOUT, expect_accepted, expect_refused};

const EVERY_TYPE: &str = include_str!("every_type.sql");
const USER_SCHEMAS: &str = "NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema', 'failoverd')";
/// Defaults that our sessions must not depend on.
const OWNERS_DEFAULTS: &str = "SET GLOBAL autocommit = 0, GLOBAL completion_type = 'CHAIN', GLOBAL sql_safe_updates = 1, \
    GLOBAL tx_isolation = 'SERIALIZABLE', GLOBAL explicit_defaults_for_timestamp = 0, GLOBAL wait_timeout = 1";

async fn rows(server: &Mysql, query: &str) -> Result<Vec<Vec<String>>> {
    let text = |value| mysql_async::from_value::<Option<String>>(value).unwrap_or_default();
    Ok(server.sql(query).await?.into_iter().map(|row| row.unwrap().into_iter().map(text).collect()).collect())
}

/// Returns the server's own checksum and definition of each table, its other objects, and its grants.
async fn describe(server: &Mysql) -> Result<Vec<Vec<String>>> {
    let tables = format!(
        "SELECT CONCAT(sys.quote_identifier(TABLE_SCHEMA), '.', sys.quote_identifier(TABLE_NAME)) \
         FROM information_schema.TABLES WHERE TABLE_TYPE = 'BASE TABLE' AND TABLE_SCHEMA {USER_SCHEMAS} ORDER BY 1"
    );
    let mut queries = vec![
        "SELECT next_not_cached_value FROM shop.tickets".to_owned(),
        "SELECT COUNT(*) FROM shop.a_view".to_owned(),
        "SELECT TRIGGER_NAME, ACTION_STATEMENT FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = 'shop'"
            .to_owned(),
        "SELECT name, body, definer FROM mysql.proc WHERE db = 'shop' ORDER BY 1".to_owned(),
        "SELECT name, body FROM mysql.event".to_owned(),
        "SELECT Routine_name, Proc_priv FROM mysql.procs_priv WHERE User = 'clerk' ORDER BY 1".to_owned(),
        "SHOW GRANTS FOR clerk".to_owned(),
        "SHOW GRANTS FOR auditor".to_owned(),
    ];
    for table in rows(server, &tables).await?.concat() {
        queries.extend([format!("CHECKSUM TABLE {table} EXTENDED"), format!("SHOW CREATE TABLE {table}")]);
    }
    let mut description = Vec::new();
    for query in queries {
        let mut rows = rows(server, &query).await?;
        ensure!(!rows.is_empty(), "{query} has no result");
        rows.sort();
        description.extend(rows);
    }
    Ok(description)
}

#[track_caller]
fn assert_same(copy: &[Vec<String>], original: &[Vec<String>]) {
    let differences: Vec<_> = original.iter().filter(|row| !copy.contains(row)).collect();
    assert!(copy == original, "the copy lacks {differences:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_is_copied_and_saved_exactly() -> Result<()> {
    let ([primary, replica], dir) = (pair_with_purged_log(Product::Mariadb).await?, scratch_dir("stranded")?);
    primary.sql(EVERY_TYPE).await?;
    replica.sql(&format!("STOP REPLICA; SET sql_log_bin = 0; {EVERY_TYPE}; START REPLICA")).await?;
    replica.sql("SET sql_log_bin = 0; UPDATE shop.numbers SET f = 52.520048 WHERE id = 1").await?;
    let stranded = describe(&replica).await?;
    for server in [&primary, &replica] {
        server.sql(OWNERS_DEFAULTS).await?;
    }

    let rejoin = action("rejoin", json!({ "url": replica.url(), "source": primary.url(), "save_to": dir.path() }));
    rejoin.run().await?;
    assert_same(&describe(&replica).await?, &describe(&primary).await?);

    // An operator loads the saved copy into a new server.
    let (saved, new) =
        (rejoin.verify_with_outputs().await?.1["saved_to"].clone(), Mysql::primary(Product::Mariadb).await?);
    new.sql(OWNERS_DEFAULTS).await?;
    let mut load = command("sh");
    load.args(["-c", r#"mariadb --no-defaults --user=root --socket="$0" <"$1""#])
        .arg(new.dir().join("socket"))
        .arg(saved);
    run(load, WAIT_TIMEOUT * 5).await?;
    assert_same(&describe(&new).await?, &stranded);
    Ok(())
}

/// Returns the round trips of a rebuild in which both servers have so many more tables.
async fn round_trips_of_rebuild(tables: usize) -> Result<u32> {
    let ([primary, replica], dir) = (pair_with_purged_log(Product::Mariadb).await?, scratch_dir("stranded")?);
    let create: String =
        (0..tables).map(|n| format!("CREATE TABLE shop.t{n} (id INT PRIMARY KEY) AS SELECT {n} AS id; ")).collect();
    for server in [&primary, &replica] {
        server.sql(&format!("SET sql_log_bin = 0; {create} DO 0")).await?;
    }
    let mut daemon = FarDaemon::default();
    let [url, source] = [replica.url(), primary.url()];
    let (url, source) = (daemon.reach_in(&url, Duration::ZERO).await?, daemon.reach_in(&source, Duration::ZERO).await?);
    expect_accepted(action("rejoin", json!({ "url": url, "source": source, "save_to": dir.path() })).apply().await)?;
    Ok(daemon.round_trips())
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_rebuild_takes_at_most_five_round_trips_for_each_table() -> Result<()> {
    const TABLES: u32 = 100;
    let (few, many) = tokio::try_join!(round_trips_of_rebuild(0), round_trips_of_rebuild(TABLES as usize))?;
    println!("{few} round trips, and {many} with {TABLES} more tables");
    assert!(many <= few + 5 * TABLES, "{few} and {many}");
    Ok(())
}

/// The definitions of ordinary tables are ours, and the others are those of `mariadb-dump`. None may fall between the two.
#[tokio::test(flavor = "multi_thread")]
async fn mariadb_copy_has_tables_whose_names_are_alike_and_every_system_table() -> Result<()> {
    let ([primary, replica], dir) = (pair_with_purged_log(Product::Mariadb).await?, scratch_dir("stranded")?);
    let objects = "USE shop; CREATE TABLE Carts (id INT); CREATE VIEW carts AS SELECT 1 AS id; \
        CREATE TABLE cafe (id INT); CREATE TABLE `café` (id INT); CREATE TABLE `a;;b` (id INT COMMENT ';;\\nDELIMITER x'); \
        CREATE TABLE Notes (id INT); CREATE TABLE notes (id INT); CREATE TRIGGER noted BEFORE INSERT ON notes FOR EACH ROW DO 1; \
        CREATE TABLE logs (id INT); CREATE TRIGGER logged BEFORE INSERT ON logs FOR EACH ROW DO 1; \
        CREATE SEQUENCE numbers; CREATE TABLE bills (id INT DEFAULT NEXTVAL(numbers)); \
        CREATE DATABASE `shop.a` CHARACTER SET ascii; CREATE TABLE `shop.a`.b (id INT); CREATE VIEW `a.b` AS SELECT 1; \
        CREATE DATABASE `my shop` CHARACTER SET greek; CREATE TABLE `my shop`.t (name TEXT); \
        CREATE TABLE mysql.own (price FLOAT, note TEXT); INSERT INTO mysql.own VALUES (12345.67, ';;'); \
        CREATE ROLE reader; GRANT SELECT (id) ON shop.logs TO reader; ANALYZE TABLE shop.writes PERSISTENT FOR ALL";
    primary.sql(objects).await?;
    action("rejoin", json!({ "url": replica.url(), "source": primary.url(), "save_to": dir.path() })).run().await?;
    let describe = async |server| {
        let system = "SELECT GROUP_CONCAT('mysql.', TABLE_NAME ORDER BY TABLE_NAME) FROM information_schema.TABLES \
            WHERE TABLE_SCHEMA = 'mysql' AND ENGINE = 'Aria' OR TABLE_NAME = 'own'";
        let queries = [
            format!("CHECKSUM TABLE {} EXTENDED", rows(server, system).await?.concat().concat()),
            format!(
                "SELECT TABLE_SCHEMA, TABLE_NAME, TABLE_TYPE FROM information_schema.TABLES WHERE TABLE_SCHEMA {USER_SCHEMAS}"
            ),
            "SELECT SCHEMA_NAME, DEFAULT_COLLATION_NAME FROM information_schema.SCHEMATA".to_owned(),
            "SELECT TRIGGER_NAME FROM information_schema.TRIGGERS".to_owned(),
            "SHOW CREATE TABLE shop.`a;;b`".to_owned(),
        ];
        let mut description = Vec::new();
        for query in queries {
            description.extend(rows(server, &query).await?);
        }
        description.sort();
        anyhow::Ok(description)
    };
    assert_same(&describe(&replica).await?, &describe(&primary).await?);
    Ok(())
}

/// An owner has converted the slow log, lowered the largest packet, and has many time zones.
#[tokio::test(flavor = "multi_thread")]
async fn mariadb_copy_passes_over_the_log_tables_and_fits_a_small_packet() -> Result<()> {
    let ([primary, replica], dir) = (pair_with_purged_log(Product::Mariadb).await?, scratch_dir("stranded")?);
    let setup = "SET sql_log_bin = 0; ALTER TABLE mysql.slow_log ENGINE = MyISAM; SET GLOBAL log_output = 'TABLE', \
        GLOBAL slow_query_log = 1, GLOBAL max_allowed_packet = 1048576";
    let zones: Vec<String> = (0..150_000).map(|time| format!("(1,{time},1)")).collect();
    primary
        .sql(&format!("SET sql_log_bin = 0; INSERT INTO mysql.time_zone_transition VALUES {}", zones.join(",")))
        .await?;
    for server in [&primary, &replica] {
        server.sql(setup).await?;
    }
    action("rejoin", json!({ "url": replica.url(), "source": primary.url(), "save_to": dir.path() })).run().await?;
    assert_eq!(rows(&replica, "SELECT COUNT(*) FROM mysql.time_zone_transition").await?, [["150000"]]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_copy_keeps_an_emoji_in_a_default_and_in_a_label() -> Result<()> {
    let ([primary, replica], dir) = (pair_with_purged_log(Product::Mariadb).await?, scratch_dir("stranded")?);
    let create = "SET NAMES utf8mb4, sql_log_bin = 0; CREATE TABLE shop.likes (icon VARCHAR(9) NOT NULL DEFAULT 'a😀', \
        asked ENUM('why?', 'no'), mood ENUM('it''s', '😀', '👍') NOT NULL DEFAULT '👍' COMMENT 'a, b' CHECK (mood <> 'x'), \
        tags SET('😀', 'b', '👍') DEFAULT '😀,b', wide ENUM('a', '😀') CHARACTER SET utf16) \
        CHARACTER SET utf8mb4 COLLATE utf8mb4_bin; INSERT INTO shop.likes VALUES ('', 'no', '😀', 'b,👍', '😀')";
    for server in [&primary, &replica] {
        server.sql(create).await?;
    }
    action("rejoin", json!({ "url": replica.url(), "source": primary.url(), "save_to": dir.path() })).run().await?;
    let describe = async |server: &Mysql| {
        server.sql("SET sql_log_bin = 0; INSERT INTO shop.likes () VALUES ()").await?;
        let values = "SELECT HEX(icon), asked, HEX(CONCAT(mood)), HEX(CONCAT(tags)), HEX(CONCAT(wide)) FROM shop.likes";
        anyhow::Ok([rows(server, values).await?, rows(server, "SHOW CREATE TABLE shop.likes").await?].concat())
    };
    let copy = describe(&replica).await?;
    assert_eq!(copy[1], ["61F09F9880", "", "F09F918D", "F09F98802C62", ""]);
    assert_same(&copy, &describe(&primary).await?);
    Ok(())
}

/// The replica is frozen until the migration has ended, so the copy cannot have released its lock by finishing the table.
#[tokio::test(flavor = "multi_thread")]
async fn mariadb_copy_gives_way_to_a_migration() -> Result<()> {
    let ([primary, mut replica], dir) = (pair_with_purged_log(Product::Mariadb).await?, scratch_dir("stranded")?);
    primary.sql("USE shop; CREATE TABLE orders AS SELECT seq, REPEAT('x', 1000) AS body FROM seq_1_to_40000").await?;
    let rejoin = action("rejoin", json!({ "url": replica.url(), "source": primary.url(), "save_to": dir.path() }));
    let migrate = async {
        wait_for_reader(&primary).await?;
        replica.signal(Signal::STOP)?;
        let migrated = primary.sql("SET lock_wait_timeout = 60; ALTER TABLE shop.orders ADD note INT DEFAULT 7").await;
        replica.signal(Signal::CONT)?;
        migrated
    };
    tokio::try_join!(rejoin.run(), migrate)?;
    assert_eq!(rows(&replica, "SELECT SUM(note) FROM shop.orders").await?, [["280000"]]);
    Ok(())
}

/// Waits until the copy reads `shop.orders`, which is too large to be buffered.
async fn wait_for_reader(primary: &Mysql) -> Result<()> {
    eventually(WAIT_TIMEOUT * 5, "the copy to read the table", async || {
        let sessions = rows(primary, "SHOW FULL PROCESSLIST").await?.concat();
        ensure!(sessions.iter().any(|text| text.contains("`body` FROM `shop`.`orders`")), "it does not");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_copy_notices_swapped_tables() -> Result<()> {
    swap_during_copy("", "RENAME TABLE prices TO spare, prices_next TO prices, spare TO prices_next").await?;
    swap_during_copy(
        "PARTITION BY HASH (price) PARTITIONS 2",
        "ALTER TABLE prices EXCHANGE PARTITION p0 WITH TABLE prices_next",
    )
    .await
}

/// The replica also insists on primary keys, which the table that stages the generated column needs too.
async fn swap_during_copy(partitions: &str, swap: &str) -> Result<()> {
    let ([primary, mut replica], dir) = (pair_with_purged_log(Product::Mariadb).await?, scratch_dir("stranded")?);
    let create = format!(
        "USE shop; CREATE TABLE orders (seq INT PRIMARY KEY) AS SELECT seq, REPEAT('x', 1000) AS body FROM seq_1_to_40000; \
         CREATE TABLE prices (price INT PRIMARY KEY) {partitions}; CREATE TABLE prices_next (price INT PRIMARY KEY); \
         CREATE TABLE visits (id INT PRIMARY KEY, seen TIMESTAMP, day DATE AS (DATE(seen)) STORED); \
         INSERT INTO prices VALUES (10); INSERT INTO prices_next VALUES (12); INSERT INTO visits (id, seen) VALUES (1, NOW())"
    );
    primary.sql(&create).await?;
    replica.sql("SET GLOBAL innodb_force_primary_key = ON").await?;
    let rejoin = action("rejoin", json!({ "url": replica.url(), "source": primary.url(), "save_to": dir.path() }));
    let swap = async {
        wait_for_reader(&primary).await?;
        replica.signal(Signal::STOP)?;
        let swapped = primary.sql(&format!("USE shop; {swap}")).await;
        replica.signal(Signal::CONT)?;
        swapped
    };
    tokio::try_join!(rejoin.run(), swap)?;
    assert_eq!(rows(&replica, "SELECT price FROM shop.prices").await?, [["12"]]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_copy_that_cannot_be_exact_stops_and_names_the_table() -> Result<()> {
    let ([primary, replica], dir) = (pair_with_purged_log(Product::Mariadb).await?, scratch_dir("stranded")?);
    let rejoin = || action("rejoin", json!({ "url": replica.url(), "source": primary.url(), "save_to": dir.path() }));
    // The stored value is from a time zone whose offset no load tries.
    let create = "CREATE TABLE shop.odd (paid TIMESTAMP, minute INT AS (MINUTE(paid)) STORED)";
    primary
        .sql(&format!("{create}; SET time_zone = '+00:07'; INSERT INTO shop.odd (paid) VALUES ('2024-01-01')"))
        .await?;
    let refusal = expect_refused(rejoin().apply().await, false)?;
    ensure!(
        refusal.contains("shop.odd has other values in the copy") && refusal.contains("own data again"),
        "{refusal}"
    );
    assert_eq!(replica.ids().await?, [771]);

    primary.sql("DROP TABLE shop.odd; SET GLOBAL sql_select_limit = 1").await?;
    let refusal = expect_refused(rejoin().apply().await, false)?;
    ensure!(refusal.contains("sql_select_limit = 1"), "{refusal}");

    primary.sql("SET GLOBAL sql_select_limit = DEFAULT").await?;
    let migrate = async {
        loop {
            primary.sql("USE shop; RENAME TABLE writes TO spare, spare TO writes; DO SLEEP(0.3)").await?;
        }
    };
    let rejoin = rejoin();
    let refusal = tokio::select! {
        applied = rejoin.apply() => expect_refused(applied, false)?,
        failed = migrate => return failed,
    };
    ensure!(refusal.contains("the table shop.writes was changed after the snapshot"), "{refusal}");
    Ok(())
}

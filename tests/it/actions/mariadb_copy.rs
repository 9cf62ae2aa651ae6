//! A copy of MariaDB is exact, and so is a saved one. Making it does not hold up the primary's clients.

use anyhow::{Result, ensure};
use fleet::child::{command, run};
use fleet::servers::mysql::{Mysql, Product};
use fleet::{eventually, scratch_dir};
use rustix::process::Signal;
use serde_json::json;

use super::WAIT_TIMEOUT;
use super::mysql::{action, pair_with_purged_log};

const EVERY_TYPE: &str = include_str!("every_type.sql");
const USER_SCHEMAS: &str = "NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema', 'failoverd')";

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

    let rejoin = action("rejoin", json!({ "url": replica.url(), "source": primary.url(), "save_to": dir.path() }));
    rejoin.run().await?;
    assert_same(&describe(&replica).await?, &describe(&primary).await?);

    // An operator loads the saved copy into a new server.
    let (saved, new) =
        (rejoin.verify_with_outputs().await?.1["saved_to"].clone(), Mysql::primary(Product::Mariadb).await?);
    let mut load = command("sh");
    load.args(["-c", r#"mariadb --no-defaults --user=root --socket="$0" <"$1""#])
        .arg(new.dir().join("socket"))
        .arg(saved);
    run(load, WAIT_TIMEOUT * 5).await?;
    assert_same(&describe(&new).await?, &stranded);
    Ok(())
}

/// The replica is frozen until the migration has ended, so the copy cannot have released its lock by finishing the table.
#[tokio::test(flavor = "multi_thread")]
async fn mariadb_copy_gives_way_to_a_migration() -> Result<()> {
    let ([primary, mut replica], dir) = (pair_with_purged_log(Product::Mariadb).await?, scratch_dir("stranded")?);
    primary.sql("USE shop; CREATE TABLE orders AS SELECT seq, REPEAT('x', 1000) AS body FROM seq_1_to_40000").await?;
    let rejoin = action("rejoin", json!({ "url": replica.url(), "source": primary.url(), "save_to": dir.path() }));
    let migrate = async {
        eventually(WAIT_TIMEOUT * 5, "the copy to read the table", async || {
            let sessions = rows(&primary, "SHOW FULL PROCESSLIST").await?.concat();
            ensure!(sessions.iter().any(|text| text.contains("FROM `shop`.`orders`")), "it does not");
            Ok(())
        })
        .await?;
        replica.signal(Signal::STOP)?;
        let migrated = primary.sql("SET lock_wait_timeout = 60; ALTER TABLE shop.orders ADD note INT DEFAULT 7").await;
        replica.signal(Signal::CONT)?;
        migrated
    };
    tokio::try_join!(rejoin.run(), migrate)?;
    assert_eq!(rows(&replica, "SELECT SUM(note) FROM shop.orders").await?, [["280000"]]);
    Ok(())
}

//! The `mysql.*` actions on real servers. A server takes seconds to start, so each test has several stages.

use std::sync::{Arc, mpsc};

use anyhow::{Context, Result, ensure};
use kernel::model::{ProbeFacts, Role, Symptom, Verified};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use providers::sdk::action::progress::with_progress;
use providers::sdk::clients::{Home, LocalFiles};
use serde_json::{Value, json};

use super::{
    ActionUnderTest, WAIT_TIMEOUT, clients, expect_done, expect_impossible, expect_in_progress, expect_not_yet,
    expect_refused,
};
use crate::probes::{build_probe, expect_facts};
use fleet::inject::proxy::Mode;
use fleet::inject::small_disk::SmallDisk;
use fleet::servers::mysql::{Mysql, PASSWORD, Product};
use fleet::{eventually, merged, scratch_dir, wait_until};

pub(super) fn action(verb: &str, params: Value) -> ActionUnderTest {
    ActionUnderTest::new(&format!("mysql.{verb}"), params, &Arc::new(clients())).with_timeout(WAIT_TIMEOUT * 10)
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "`{part}` is not in: {text}");
}

async fn status(server: &Mysql, name: &str) -> Result<String> {
    let rows = server.sql(&format!("SHOW GLOBAL STATUS LIKE '{name}'")).await?;
    rows.first().and_then(|row| row.get(1)).context("there is no such status")
}

/// Promotes a replica whose threads were both stopped with transactions in the relay log.
async fn promote_with_backlog(old: &mut Mysql, new: &Mysql) -> Result<()> {
    let promote = action("promote", json!({ "url": new.url(), "source": old.url() }));
    assert_eq!(promote.not_ready_reasons().await, "");
    // The replica acknowledges what it has received, so each commit below is in its relay log.
    new.sql("SET GLOBAL rpl_semi_sync_replica_enabled = 1; STOP REPLICA; START REPLICA IO_THREAD").await?;
    old.sql("SET GLOBAL rpl_semi_sync_source_timeout = 3600000; SET GLOBAL rpl_semi_sync_source_enabled = 1").await?;
    for id in 1..=4 {
        old.write(id).await?;
    }
    let catch_up = action("catch_up", json!({ "url": new.url(), "source": old.url() }));
    assert_contains(&expect_not_yet(catch_up.verify_once().await)?, "4 transactions behind");
    old.kill9();
    new.sql("STOP REPLICA").await?;
    new.sql("SET GLOBAL rpl_semi_sync_source_timeout = 3600000; SET GLOBAL rpl_semi_sync_source_enabled = 1").await?;
    promote.run().await?;
    assert_eq!(new.ids().await?, [1, 2, 3, 4]);
    new.write(5).await?;
    expect_done(promote.observe().await)?;
    let stale = action("fence", json!({ "url": new.url() })).at_epoch(4);
    assert_contains(&expect_refused(stale.apply().await, false)?, "fenced by epoch 5");
    Ok(())
}

/// Brings the old primary back with two transactions of its own.
async fn rejoin_with_errant_transactions(old: &mut Mysql, new: &Mysql) -> Result<()> {
    old.start().await?;
    old.sql("SET GLOBAL read_only = 0").await?;
    old.write(771).await?;
    old.write(772).await?;
    let urls = json!({ "url": old.url(), "source": new.url() });
    let Verified::Failed { reason } = action("catch_up", urls.clone()).verify_once().await else { panic!("it passes") };
    assert_contains(&reason, "errant transactions");
    assert_contains(&expect_refused(action("follow", urls).apply().await, false)?, "2 errant transactions");
    let swapped = action("rejoin", json!({ "url": new.url(), "source": old.url() }));
    assert_contains(&expect_impossible(swapped.observe().await)?, "not a writable primary");

    let dir = scratch_dir("stranded")?;
    let rejoin = |save_to: &std::path::Path| {
        let replication = json!({ "semi_synchronous": true });
        let params = json!({ "url": old.url(), "source": new.url(), "save_to": save_to, "replication": replication });
        let clients = clients().with_local_files(LocalFiles { stranded: Some(dir.path().into()), vantage_tls: None });
        ActionUnderTest::new("mysql.rejoin", params, &Arc::new(clients)).with_timeout(WAIT_TIMEOUT * 10)
    };
    std::fs::write(dir.path().join("file"), "")?;
    assert_contains(&expect_refused(rejoin(&dir.path().join("file")).apply().await, false)?, "--discard");
    assert_eq!(old.ids().await?, [1, 2, 3, 4, 771, 772]);

    let rejoin = rejoin(dir.path());
    assert_eq!(rejoin.not_ready_reasons().await, "");
    rejoin.run().await?;
    let (_, outputs) = rejoin.verify_with_outputs().await?;
    assert_eq!(outputs["stranded"], "2 transactions");
    let listing = std::fs::read_to_string(outputs["note"].trim_start_matches("They are listed in "))?;
    assert!(listing.contains("(771)") && listing.contains("(772)") && !listing.contains("(4)"), "{listing}");
    let saved = outputs["saved_to"].trim_start_matches("127.0.0.1:");
    match old.product {
        Product::Mariadb => assert_contains(&String::from_utf8_lossy(&std::fs::read(saved)?), "(772)"),
        _ => assert!(std::path::Path::new(saved).join("shop/writes.ibd").exists(), "{saved}"),
    }
    assert_eq!(old.ids().await?, [1, 2, 3, 4, 5]);
    assert!(old.write(6).await.is_err());
    assert_eq!(status(new, "Rpl_semi_sync_source_status").await?, "ON");
    Ok(())
}

/// Fences a primary on which a commit waits for a replica and another transaction is open.
async fn fence_despite_running_writes(primary: &mut Mysql, replica: &mut Mysql) -> Result<()> {
    replica.kill9();
    let fence = action("fence", json!({ "url": primary.url(), "starts_read_only": true }));
    let mut holder = Conn::from_url(primary.app_url(true)).await?;
    holder.query_drop("START TRANSACTION; INSERT INTO writes VALUES (70)").await?;
    let fenced = async {
        eventually(WAIT_TIMEOUT, "a commit to wait", async || {
            ensure!(status(primary, "Rpl_semi_sync_source_wait_sessions").await? != "0", "none does");
            Ok(())
        })
        .await?;
        fence.run().await
    };
    let (write, before) = tokio::join!(primary.write(7), fenced);
    let before = before?;
    assert!(write.is_err(), "a commit that no replica has was acknowledged");
    // The fence ends sessions only until it is set, so this one may be left. It cannot commit in either case.
    assert!(holder.query_drop("COMMIT").await.is_err(), "an open transaction has passed the fence");
    primary.kill9();
    primary.start().await?;
    assert!(primary.write(8).await.is_err(), "the restart has lifted the fence");
    primary.sql("SET GLOBAL rpl_semi_sync_source_enabled = 0").await?;
    fence.compensate(&before).await?;
    primary.write(8).await
}

#[tokio::test]
async fn mysql_is_fenced_without_room_for_a_temporary_table() -> Result<()> {
    let [mut primary, _replica] = Mysql::pair(Product::Mysql84).await?;
    primary.kill9();
    let disk = SmallDisk::mount(&primary.data().join("#innodb_temp"), 4)?;
    primary.start().await?;
    primary.sql("SET GLOBAL read_only = 0").await?;
    let mut holder = Conn::from_url(primary.app_url(true)).await?;
    holder.query_drop("LOCK TABLES writes WRITE").await?;
    disk.fill()?;
    assert!(primary.sql("SELECT ID FROM information_schema.PROCESSLIST").await.is_err(), "there is room");
    action("fence", json!({ "url": primary.url() })).run().await?;
    assert!(holder.query_drop("INSERT INTO writes VALUES (1)").await.is_err());
    assert!(primary.write(2).await.is_err());
    Ok(())
}

async fn query_checks_and_changes(server: &Mysql) -> Result<()> {
    let url = format!("mysql://app:{PASSWORD}@127.0.0.1:{}/shop", server.entry.port());
    let count = json!({ "url": url, "statement": "SELECT COUNT(*) FROM \"writes\" WHERE id = ?", "parameters": [9], "expect": "1" });
    expect_not_yet(action("query", count.clone()).verify_once().await)?;
    let done_when = "SELECT COUNT(*) FROM writes WHERE id = 9";
    let insert = json!({ "url": url, "statement": "INSERT INTO writes VALUES (?)", "parameters": ["9"], "done_when": done_when });
    action("query", insert.clone()).run().await?;
    expect_done(action("query", insert).observe().await)?;
    action("query", count).verify().await?;
    let two = json!({ "url": url, "statement": "SELECT 1; COMMIT; DELETE FROM writes" });
    expect_not_yet(action("query", two).verify_once().await)?;
    assert!(server.ids().await?.contains(&9));
    action("verify_write", json!({ "url": server.url() })).verify().await.map(drop)
}

async fn there_and_back(product: Product) -> Result<Mysql> {
    let [mut old, mut new] = Mysql::pair(product).await?;
    promote_with_backlog(&mut old, &new).await.context("promote")?;
    rejoin_with_errant_transactions(&mut old, &new).await.context("rejoin")?;
    fence_despite_running_writes(&mut new, &mut old).await.context("fence")?;
    query_checks_and_changes(&new).await.context("query")?;
    Ok(new)
}

async fn on_mysql(product: Product) -> Result<()> {
    let server = there_and_back(product).await?;
    let fence = action("fence", json!({ "url": server.url() }));
    assert_eq!(fence.not_ready_reasons().await, "");
    server.sql("REVOKE SUPER, CONNECTION_ADMIN ON *.* FROM dr").await?;
    assert_contains(&fence.not_ready_reasons().await, "lacks CONNECTION_ADMIN");
    server.sql("CREATE DATABASE mysql_innodb_cluster_metadata").await?;
    assert_contains(&expect_impossible(fence.observe().await)?, "InnoDB ReplicaSet manages");
    server.sql("INSTALL PLUGIN group_replication SONAME 'group_replication.so'").await?;
    server.sql("SET GLOBAL group_replication_group_name = 'aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa'").await?;
    assert_contains(
        &action("promote", json!({ "url": server.url() })).not_ready_reasons().await,
        "Group Replication manages",
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_8_4_is_promoted_rebuilt_and_fenced() -> Result<()> {
    on_mysql(Product::Mysql84).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn mysql_9_is_promoted_rebuilt_and_fenced() -> Result<()> {
    on_mysql(Product::Mysql9).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_is_promoted_rebuilt_and_fenced() -> Result<()> {
    let server = there_and_back(Product::Mariadb).await?;
    assert_contains(
        &action("fence", json!({ "url": server.url() })).not_ready_reasons().await,
        "will not survive a restart",
    );
    let fence = action("fence", json!({ "url": server.url(), "starts_read_only": true }));
    assert_eq!(fence.not_ready_reasons().await, "");
    for (grant, revoke, name) in [
        ("GRANT ALL ON *.* TO app", "REVOKE READ_ONLY ADMIN ON *.* FROM app", "'app'@'%'"),
        ("CREATE ROLE a, b; GRANT ALL ON *.* TO a; GRANT a TO b; GRANT b TO app", "DROP ROLE b", "'app'@'%'"),
        ("GRANT a TO PUBLIC", "DROP ROLE a", "'PUBLIC'"),
        ("CREATE PROCEDURE shop.buy() INSERT INTO writes VALUES (0)", "DROP PROCEDURE shop.buy", "calls of shop.buy"),
    ] {
        server.sql(grant).await?;
        assert_contains(&fence.not_ready_reasons().await, &format!("does not stop {name}"));
        server.sql(revoke).await?;
        assert_eq!(fence.not_ready_reasons().await, "");
    }
    Ok(())
}

/// Returns a primary, and a replica that needs a purged binary log and has a row that no log shows.
pub(super) async fn pair_with_purged_log(product: Product) -> Result<[Mysql; 2]> {
    let [primary, replica] = Mysql::pair(product).await?;
    replica
        .sql("STOP REPLICA; SET GLOBAL read_only = 0; SET sql_log_bin = 0; INSERT INTO shop.writes VALUES (771)")
        .await?;
    replica.sql("SET GLOBAL read_only = 1").await?;
    primary.write(1).await?;
    primary.sql("FLUSH BINARY LOGS").await?;
    eventually(WAIT_TIMEOUT, "the old binary logs to be purged", async || {
        primary.write(2).await.ok();
        primary.sql("PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY").await?;
        ensure!(primary.sql("SHOW BINARY LOGS").await?.len() == 1, "they are in use");
        Ok(())
    })
    .await?;
    replica.sql("START REPLICA").await?;
    wait_until_broken(&replica).await?;
    let follow = action("follow", json!({ "url": replica.url(), "source": primary.url() }));
    assert_contains(&expect_refused(follow.apply().await, false)?, "purged");
    Ok([primary, replica])
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_keeps_its_data_until_a_copy_has_loaded() -> Result<()> {
    let ([primary, replica], dir) = (pair_with_purged_log(Product::Mariadb).await?, scratch_dir("stranded")?);
    let rejoin = || action("rejoin", json!({ "url": replica.url(), "source": primary.url(), "save_to": dir.path() }));
    for server in [&primary, &replica] {
        let sql = "CREATE TABLE gone (id INT); CREATE VIEW broken AS SELECT id FROM gone; DROP TABLE gone";
        server.sql(&format!("SET sql_log_bin = 0; USE shop; {sql}")).await?;
    }
    assert_contains(&rejoin().not_ready_reasons().await, "shop.broken is invalid");
    assert_contains(&expect_refused(rejoin().apply().await, false)?, "shop.broken is invalid");
    assert_eq!(replica.ids().await?, [771]);

    // This row can be dumped, but not loaded.
    primary.sql("DROP VIEW shop.broken; CREATE TABLE shop.large AS SELECT REPEAT('x', 5 << 20) AS body").await?;
    replica.sql("SET GLOBAL max_allowed_packet = 4 << 20").await?;
    let refusal = expect_refused(rejoin().apply().await, false)?;
    assert_contains(&refusal, "raise max_allowed_packet of this server; the server has its own data again");
    assert_eq!(replica.ids().await?, [771]);

    primary.sql("DROP TABLE shop.large").await?;
    // Somebody frees the disk before the retry.
    std::fs::remove_dir_all(dir.path())?;
    rejoin().run().await?;
    assert_eq!(replica.ids().await?, [1, 2]);
    // Each of these actions has a memory of its own, like another daemon.
    let (_, outputs) = rejoin().verify_with_outputs().await?;
    assert_contains(&outputs["note"], "may have had writes");
    let saved = std::fs::read(&outputs["saved_to"])?;
    assert_contains(&String::from_utf8_lossy(&saved), "(771)");
    assert_eq!(outputs["saved_bytes"], saved.len().to_string());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn replica_whose_binary_log_was_purged_is_rebuilt() -> Result<()> {
    let ([primary, replica], dir) = (pair_with_purged_log(Product::Mysql84).await?, scratch_dir("stranded")?);
    let rejoin = action("rejoin", json!({ "url": replica.url(), "source": primary.url(), "save_to": dir.path() }));
    // A copy that fails half way is not repeated, and what it leaves is never promoted.
    fail_clone(&rejoin, &replica).await?;
    assert_eq!(facts(&replica).await.offset, None);
    let promote = action("promote", json!({ "url": replica.url() }));
    assert_contains(&expect_impossible(promote.observe().await)?, "a part of the data");
    replica.sql("SET GLOBAL clone_max_network_bandwidth = 0").await?;
    rejoin.run().await?;
    assert_contains(&rejoin.verify_with_outputs().await?.1["saved_to"], "failoverd-stranded-");
    assert_eq!(replica.ids().await?, [1, 2]);
    Ok(())
}

async fn enabled_events(server: &Mysql) -> Result<String> {
    let sql = "SELECT CONCAT(EVENT_NAME, ' by ', DEFINER) FROM information_schema.EVENTS WHERE STATUS = 'ENABLED'";
    Ok(server.sql(sql).await?.iter().filter_map(|row| row.get::<String, _>(0)).collect())
}

/// Fails over from a primary that crashes with `sync_binlog = 0`, and switches back.
async fn events_follow_the_primary(product: Product) -> Result<()> {
    const FEE: &str = "fee by app@%";
    let ([mut east, west], dir) = (Mysql::pair(product).await?, scratch_dir("stranded")?);
    let clients = Arc::new(clients().with_home(Home { capacity: Some(dir.path().into()), ..Home::default() }));
    let urls = |server: &Mysql, source: &Mysql| json!({ "url": server.url(), "source": source.url() });
    let rejoin = async |server: &Mysql, source: &Mysql| {
        let rejoin = action("rejoin", merged(urls(server, source), json!({ "save_to": dir.path() })));
        rejoin.run().await?;
        anyhow::Ok(rejoin.verify_with_outputs().await?.1)
    };
    let stopped = if product == Product::Mariadb { "" } else { FEE };
    east.sql("SET GLOBAL event_scheduler = ON").await?;
    for (name, status) in [("fee", "ENABLE"), ("retired", "DISABLE"), ("forgotten", "DISABLE ON SLAVE")] {
        east.sql(&format!("CREATE DEFINER = app EVENT shop.{name} ON SCHEDULE EVERY 1 DAY {status} DO DO 1")).await?;
    }
    action("catch_up", urls(&west, &east)).verify().await?;
    let promote = ActionUnderTest::new("mysql.promote", urls(&west, &east), &clients);
    promote.measure().await?;
    east.kill9();
    promote.run().await?;
    assert_eq!(enabled_events(&west).await?, FEE);

    east.start().await?;
    assert_contains(&rejoin(&east, &west).await?["note"], "restarted with sync_binlog = 0");
    assert_eq!(enabled_events(&east).await?, stopped);

    let fence = action("fence", json!({ "url": west.url() }));
    let before = fence.run().await?;
    assert_eq!(enabled_events(&west).await?, stopped);
    fence.compensate(&before).await?;
    assert_eq!(enabled_events(&west).await?, FEE);
    fence.run().await?;
    action("catch_up", urls(&east, &west)).verify().await?;
    action("promote", urls(&east, &west)).run().await?;
    assert_eq!(enabled_events(&east).await?, FEE);
    let scheduler = "SELECT 1 FROM information_schema.PROCESSLIST WHERE USER = 'event_scheduler'";
    wait_until(WAIT_TIMEOUT, "the scheduler to run", async || {
        east.sql(scheduler).await.is_ok_and(|rows| !rows.is_empty())
    })
    .await?;
    assert_eq!(rejoin(&west, &east).await?["stranded"], "0");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_events_follow_the_primary_and_an_unsynced_log_is_not_trusted() -> Result<()> {
    events_follow_the_primary(Product::Mariadb).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn mysql_events_follow_the_primary_and_an_unsynced_log_is_not_trusted() -> Result<()> {
    events_follow_the_primary(Product::Mysql84).await
}

async fn writable_replica_then_empty_primary(product: Product) -> Result<()> {
    let ([mut primary, replica], dir) = (Mysql::pair(product).await?, scratch_dir("stranded")?);
    let [source, standby] = [&primary, &replica].map(|server| build_probe(json!({ "mysql": { "url": server.url() } })));
    replica.sql("SET GLOBAL read_only = 0").await?;
    replica.write(771).await?;
    let facts = expect_facts(&standby).await;
    assert_eq!((facts.role, facts.read_only), (Some(Role::Replica), Some(false)));
    primary.write(1).await?;
    action("fence", json!({ "url": replica.url() })).run().await?;
    assert!(replica.write(772).await.is_err());
    let rejoin = action("rejoin", json!({ "url": replica.url(), "source": primary.url(), "save_to": dir.path() }));
    rejoin.run().await?;
    assert_eq!(rejoin.verify_with_outputs().await?.1["stranded"], "1 transaction");
    assert_eq!((replica.ids().await?, expect_facts(&standby).await.read_only), (vec![1], None));

    primary.restart_empty().await?;
    replica.sql("STOP REPLICA; START REPLICA").await?;
    let promote = action("promote", json!({ "url": replica.url(), "source": primary.url() }));
    eventually(WAIT_TIMEOUT, "the replica to be ahead of its new source", async || {
        let (source, standby) = (expect_facts(&source).await, expect_facts(&standby).await);
        let is_ahead = standby.history == source.history && standby.offset > source.offset;
        // An empty MariaDB source accepts any position, so only the offsets show the loss.
        ensure!(
            is_ahead && (standby.streaming == Some(false) || product == Product::Mariadb),
            "{source:?} {standby:?}"
        );
        Ok(())
    })
    .await?;
    assert_contains(&promote.not_ready_reasons().await, "keep this replica");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_replica_is_rebuilt_for_its_own_writes_but_not_for_those_of_its_primary() -> Result<()> {
    writable_replica_then_empty_primary(Product::Mysql84).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_replica_is_rebuilt_for_its_own_writes_but_not_for_those_of_its_primary() -> Result<()> {
    writable_replica_then_empty_primary(Product::Mariadb).await
}

async fn facts(server: &Mysql) -> ProbeFacts {
    expect_facts(&build_probe(json!({ "mysql": { "url": server.url() } }))).await
}

async fn wait_until_broken(replica: &Mysql) -> Result<()> {
    eventually(WAIT_TIMEOUT, "replication to be broken", async || {
        ensure!(facts(replica).await.has(Symptom::ReplicationBroken));
        Ok(())
    })
    .await
}

/// Runs a rejoin whose copy ends after the replica's data is gone.
async fn fail_clone(rejoin: &ActionUnderTest, replica: &Mysql) -> Result<()> {
    replica.sql("SET GLOBAL super_read_only = 0; INSTALL PLUGIN clone SONAME 'mysql_clone.so'").await?;
    replica.sql("SET GLOBAL clone_max_network_bandwidth = 1").await?;
    let (sender, reports) = mpsc::channel::<String>();
    let kill = eventually(WAIT_TIMEOUT, "the clone to copy", async || {
        ensure!(
            reports.try_iter().any(|report| report.starts_with("copying the source:") && !report.contains(": 0 of"))
        );
        let rows = replica.sql("SELECT PID FROM performance_schema.clone_status").await?;
        replica.sql(&format!("KILL QUERY {}", rows[0].get::<u64, _>(0).context("no ID")?)).await
    });
    let (applied, killed) = tokio::join!(with_progress(move |report| drop(sender.send(report)), rejoin.apply()), kill);
    killed?;
    expect_refused(applied, false).map(drop)
}

async fn restart_with(server: &mut Mysql, option: &str) -> Result<()> {
    let file = server.dir().join("my.cnf");
    std::fs::write(&file, format!("{}{option}\n", std::fs::read_to_string(&file)?))?;
    server.kill9();
    server.start().await
}

async fn hold_fence_and_broken_link(product: Product) -> Result<()> {
    let [mut primary, replica] = Mysql::pair(product).await?;
    let lift = |primary: &Mysql, epoch| {
        action("promote", json!({ "url": primary.url(), "source": replica.url() })).at_epoch(epoch)
    };
    let fence = action("fence", json!({ "url": primary.url() }));
    restart_with(&mut primary, "read_only\nbinlog_ignore_db=billing").await?;
    let held = facts(&primary).await;
    assert_eq!((held.role, held.read_only, held.has(Symptom::Held)), (Some(Role::Primary), Some(true), true));
    fence.run().await?;
    assert!(!facts(&primary).await.has(Symptom::Held));
    replica.sql("STOP REPLICA; START REPLICA").await?;
    lift(&primary, 6).run().await?;
    primary.write(1).await?;
    let urls = json!({ "url": replica.url(), "source": primary.url() });
    action("catch_up", urls.clone()).verify().await?;
    primary.sql("SET GLOBAL read_only = 1").await?;
    assert!(!facts(&primary).await.has(Symptom::Held));
    assert_contains(&expect_impossible(lift(&primary, 5).observe().await)?, "fenced by epoch 6");
    lift(&primary, 7).run().await?;

    let promote = action("promote", urls.clone());
    assert_contains(&promote.not_ready_reasons().await, "binlog_ignore_db = billing");
    let variable = if product == Product::Mariadb { "tx_read_only" } else { "transaction_read_only" };
    replica.sql(&format!("SET GLOBAL {variable} = 1")).await?;
    assert_contains(&promote.not_ready_reasons().await, variable);
    replica.sql(&format!("SET GLOBAL {variable} = 0")).await?;

    // Only the replica uses the proxy from here on.
    let direct = primary.app_url(true).replace("//app:", "//dr:").replace("?prefer_socket=false", "");
    let dir = scratch_dir("stranded")?;
    let rejoin = action("rejoin", json!({ "url": replica.url(), "source": direct, "save_to": dir.path() })).at_epoch(8);
    primary.entry.set(Mode::Refuse).await?;
    replica.sql("STOP REPLICA; START REPLICA").await?;
    wait_until_broken(&replica).await?;
    expect_in_progress(rejoin.observe().await)?;
    assert_contains(&expect_not_yet(rejoin.verify_once().await)?, "cannot reach its source");
    replica.sql("STOP REPLICA").await?;
    assert!(!facts(&replica).await.has(Symptom::ReplicationBroken));
    rejoin.run().await?;

    replica.sql("SET GLOBAL read_only = 0; SET sql_log_bin = 0; INSERT INTO shop.writes VALUES (2); SET GLOBAL read_only = 1").await?;
    primary.write(2).await?;
    wait_until_broken(&replica).await?;
    rejoin.run().await?;
    assert_contains(&rejoin.verify_with_outputs().await?.1["note"], "its applier has stopped");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_tells_a_hold_from_a_fence_and_a_broken_replica_from_a_stopped_one() -> Result<()> {
    hold_fence_and_broken_link(Product::Mariadb).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn mysql_tells_a_hold_from_a_fence_and_a_broken_replica_from_a_stopped_one() -> Result<()> {
    hold_fence_and_broken_link(Product::Mysql84).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn mysql_is_cloned_and_replicates_with_a_client_certificate() -> Result<()> {
    let ([primary, replica], dir) = (Mysql::pair(Product::Mysql84).await?, scratch_dir("stranded")?);
    replica.sql("SET GLOBAL read_only = 0").await?;
    replica.write(771).await?;
    primary.sql("ALTER USER dr REQUIRE X509").await?;
    let files = format!("ssl-cert={0}/client-cert.pem&ssl-key={0}/client-key.pem", primary.data().display());
    let [source, url] = [&primary, &replica].map(|server| server.url().replace("ssl-mode=DISABLED", &files));
    let (_file, password) = super::secret_file(PASSWORD)?;
    let unknown = json!({ "url": url, "source": source, "replication": { "user": "nobody", "password": password } });
    assert_contains(&action("rejoin", unknown).not_ready_reasons().await, "does not exist");
    action("rejoin", json!({ "url": url, "source": source, "save_to": dir.path() })).run().await?;
    assert!(replica.is_replicating().await? && replica.ids().await?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn former_primary_that_lost_its_last_transactions_is_rebuilt() -> Result<()> {
    let ([old, new], dir) = (Mysql::pair(Product::Mariadb).await?, scratch_dir("stranded")?);
    let earlier: String = old.sql("SELECT @@gtid_binlog_state").await?[0].get(0).context("a state")?;
    old.write(1).await?;
    action("fence", json!({ "url": old.url(), "starts_read_only": true })).run().await?;
    eventually(WAIT_TIMEOUT, "the row", async || new.ids().await?.pop().context("there is none")).await?;
    action("promote", json!({ "url": new.url() })).run().await?;
    // What an older disk would hold. A restart would be a reason of its own for the rebuild.
    old.sql(&format!("DELETE FROM shop.writes; RESET MASTER; SET GLOBAL gtid_binlog_state = '{earlier}'")).await?;
    let urls = json!({ "url": old.url(), "source": new.url() });
    assert_contains(&expect_refused(action("follow", urls).apply().await, false)?, "lost transactions of its own");
    action("rejoin", json!({ "url": old.url(), "source": new.url(), "save_to": dir.path() })).run().await?;
    assert_eq!(old.ids().await?, [1]);
    Ok(())
}

async fn wait_for_ids(server: &Mysql, expected: &[i64]) -> Result<()> {
    eventually(WAIT_TIMEOUT, "the rows", async || {
        let ids = server.ids().await?;
        ensure!(ids == expected, "it has {ids:?}");
        Ok(())
    })
    .await
}

/// Returns a primary with the rows 2 and 3, and a replica that streams from it with equal GTIDs and the rows 1 and 3.
async fn pair_with_reused_gtid(product: Product) -> Result<[Mysql; 2]> {
    let [mut primary, replica] = Mysql::pair(product).await?;
    reuse_gtid(&mut primary, &replica).await?;
    Ok([primary, replica])
}

async fn reuse_gtid(primary: &mut Mysql, replica: &Mysql) -> Result<()> {
    primary.snapshot().await?;
    primary.write(1).await?;
    let written_at = jiff::Timestamp::now().as_second();
    wait_for_ids(replica, &[1]).await?;
    replica.sql("STOP REPLICA").await?;
    eventually(WAIT_TIMEOUT, "the next second", async || {
        ensure!(jiff::Timestamp::now().as_second() > written_at, "the logs count whole seconds");
        Ok(())
    })
    .await?;
    primary.restart_from_snapshot().await?;
    primary.sql("SET GLOBAL read_only = 0").await?;
    primary.write(2).await?;
    // A later restart, which loses nothing, must neither hide the first nor count itself.
    primary.kill9();
    primary.start().await?;
    primary.sql("SET GLOBAL read_only = 0").await?;
    primary.write(3).await?;
    replica.sql("START REPLICA").await?;
    wait_for_ids(replica, &[1, 3]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn server_from_mariadb_backup_is_attached_without_a_copy() -> Result<()> {
    let ([primary, mut restored], dir) = (Mysql::pair(Product::Mariadb).await?, scratch_dir("stranded")?);
    primary.write(1).await?;
    restored.kill9();
    std::fs::remove_dir_all(restored.data())?;
    let target = format!("--target-dir={}", restored.data().display());
    let source = [("datadir", primary.data()), ("socket", primary.data().with_file_name("socket"))];
    let source = source.map(|(option, path)| format!("--{option}={}", path.display()));
    for stage in [&["--backup", "--user=root", &source[0], &source[1]][..], &["--prepare"]] {
        let mut tool = tokio::process::Command::new("mariadb-backup");
        let output = tool.arg("--no-defaults").args(stage).arg(&target).output().await?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    primary.write(2).await?;
    restored.start().await?;

    action("rejoin", json!({ "url": restored.url(), "source": primary.url(), "save_to": dir.path() })).run().await?;
    assert_eq!(restored.ids().await?, [1, 2]);
    assert_eq!(std::fs::read_dir(dir.path())?.count(), 0, "a rebuild would have saved it");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn third_mariadb_is_rebuilt_from_a_replica_that_had_diverged() -> Result<()> {
    let ([mut primary, diverged, third], dir) =
        (Mysql::with_replicas(Product::Mariadb).await?, scratch_dir("stranded")?);
    third.sql("STOP REPLICA").await?;
    reuse_gtid(&mut primary, &diverged).await?;
    third.sql("START REPLICA").await?;
    wait_for_ids(&third, &[2, 3]).await?;
    let [source, standby] =
        [&primary, &diverged].map(|server| build_probe(json!({ "mysql": { "url": server.url() } })));
    eventually(WAIT_TIMEOUT, "the comparison", async || {
        expect_facts(&source).await;
        ensure!(expect_facts(&standby).await.has(Symptom::Diverged));
        Ok(())
    })
    .await?;
    primary.kill9();
    action("promote", json!({ "url": diverged.url() })).run().await?;
    action("rejoin", json!({ "url": third.url(), "source": diverged.url(), "save_to": dir.path() })).run().await?;
    assert_eq!(third.ids().await?, [1, 3]);
    Ok(())
}

async fn replica_with_reused_gtid_is_reported_and_rebuilt(product: Product) -> Result<()> {
    let ([mut primary, replica], dir) = (pair_with_reused_gtid(product).await?, scratch_dir("stranded")?);
    let [source, standby] = [&primary, &replica].map(|server| build_probe(json!({ "mysql": { "url": server.url() } })));
    let wait_for_flag = async |expected: bool| {
        eventually(WAIT_TIMEOUT, "the comparison", async || {
            expect_facts(&source).await;
            ensure!(expect_facts(&standby).await.has(Symptom::Diverged) == expected, "it is not {expected}");
            Ok(())
        })
        .await
    };
    wait_for_flag(true).await?;
    let follow = action("follow", json!({ "url": replica.url(), "source": primary.url() }));
    assert_contains(&expect_refused(follow.apply().await, false)?, "under the same GTIDs");
    let rejoin = action("rejoin", json!({ "url": replica.url(), "source": primary.url(), "save_to": dir.path() }));
    rejoin.run().await?;
    assert_eq!(replica.ids().await?, [2, 3]);
    assert_contains(&rejoin.verify_with_outputs().await?.1["saved_to"], &dir.path().to_string_lossy());
    wait_for_flag(false).await?;

    primary.kill9();
    primary.start().await?;
    primary.sql("SET GLOBAL read_only = 0").await?;
    primary.write(4).await?;
    replica.sql("STOP REPLICA; START REPLICA").await?;
    wait_for_ids(&replica, &[2, 3, 4]).await?;
    expect_in_progress(follow.observe().await).context("a restart that loses nothing is no divergence")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_replica_with_a_reused_gtid_is_reported_and_rebuilt() -> Result<()> {
    replica_with_reused_gtid_is_reported_and_rebuilt(Product::Mariadb).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_replica_with_a_reused_gtid_is_reported_and_rebuilt() -> Result<()> {
    replica_with_reused_gtid_is_reported_and_rebuilt(Product::Mysql84).await
}

#[tokio::test(flavor = "multi_thread")]
async fn former_primary_with_a_reused_gtid_is_saved_and_rebuilt() -> Result<()> {
    let ([old, new], dir) = (pair_with_reused_gtid(Product::Mysql9).await?, scratch_dir("stranded")?);
    action("promote", json!({ "url": new.url() })).run().await?;
    let rejoin = action("rejoin", json!({ "url": old.url(), "source": new.url(), "save_to": dir.path() }));
    rejoin.run().await?;
    assert_contains(&rejoin.verify_with_outputs().await?.1["note"], "under the same GTIDs");
    assert_eq!(old.ids().await?, [1, 3]);
    Ok(())
}

/// The primary's data is older than its binary log, so GTIDs do not show that the new server lacks it.
async fn first_copy(product: Product) -> Result<()> {
    let [primary, mut new] = Mysql::pair(product).await?;
    primary.write(1).await?;
    new.restart_empty().await?;
    primary.sql(if product == Product::Mariadb { "RESET MASTER" } else { "RESET BINARY LOGS AND GTIDS" }).await?;
    let urls = json!({ "url": new.url(), "source": primary.url() });
    let rejoin = action("rejoin", urls.clone());
    let unlogged = "SET GLOBAL read_only = 0; SET sql_log_bin = 0";
    new.sql(&format!("{unlogged}; CREATE DATABASE blog; CREATE TABLE blog.posts (id INT)")).await?;
    assert_contains(&expect_refused(rejoin.apply().await, false)?, "has blog, and the source 127.0.0.1 has shop");
    new.sql(&format!("{unlogged}; DROP DATABASE blog")).await?;

    assert_contains(&expect_refused(action("follow", urls.clone()).apply().await, false)?, "lacks the schema shop");
    assert_contains(&action("promote", urls).not_ready_reasons().await, "lacks the schema shop");
    let probes = [&primary, &new].map(|server| build_probe(json!({ "mysql": { "url": server.url() } })));
    eventually(WAIT_TIMEOUT, "the probe to miss the tables", async || {
        expect_facts(&probes[0]).await;
        let facts = expect_facts(&probes[1]).await;
        ensure!(facts.streaming == Some(false) && facts.replication_error.is_some(), "{facts:?}");
        Ok(())
    })
    .await?;

    rejoin.run().await?;
    assert_eq!(rejoin.verify_with_outputs().await?.1["saved_to"], "");
    primary.write(2).await?;
    wait_for_ids(&new, &[1, 2]).await
}

#[tokio::test]
async fn empty_mariadb_is_no_standby_until_it_has_the_copy() -> Result<()> {
    first_copy(Product::Mariadb).await
}

#[tokio::test]
async fn empty_mysql_is_no_standby_until_it_has_the_copy() -> Result<()> {
    first_copy(Product::Mysql84).await
}

/// Returns the statements with which the manual lifts a fence by hand.
fn remedy(product: Product) -> Result<String> {
    let section = include_str!("../../../docs/mysql.md").split_once("```sql\n").context("the manual has no remedy")?.1;
    let lines = section.lines().take_while(|line| *line != "```");
    let lines = lines.filter(|line| product != Product::Mariadb || !line.ends_with("-- MySQL only"));
    Ok(lines.filter_map(|line| line.split(';').next()).collect::<Vec<_>>().join("; "))
}

async fn persisted(server: &Mysql) -> Result<Vec<String>> {
    let query =
        "SELECT CONCAT(VARIABLE_NAME, '=', VARIABLE_VALUE) FROM performance_schema.persisted_variables ORDER BY 1";
    Ok(server.sql(query).await?.iter().filter_map(|row| row.get(0)).collect())
}

async fn is_semi_sync_on(server: &Mysql) -> Result<bool> {
    Ok(server.sql("SELECT @@global.rpl_semi_sync_source_enabled").await?.first().and_then(|row| row.get(0)) == Some(1))
}

/// Switches over and back with the owner's semi-synchronous replication, and rotates the password.
async fn semi_sync_returns_unless_the_owner_has_changed_it(product: Product) -> Result<[Mysql; 2]> {
    let ([first, mut second], dir) = (Mysql::pair(product).await?, scratch_dir("state")?);
    let clients = Arc::new(clients().with_home(Home { capacity: Some(dir.path().into()), ..Home::default() }));
    let step = |verb: &str, params: Value| {
        ActionUnderTest::new(&format!("mysql.{verb}"), params, &clients).with_timeout(WAIT_TIMEOUT * 10)
    };
    let urls = |server: &Mysql, source: &Mysql| json!({ "url": server.url(), "source": source.url() });
    let promote = async |new: &Mysql, old: &Mysql| {
        step("fence", json!({ "url": old.url() })).run().await?;
        step("catch_up", urls(new, old)).verify().await?;
        step("promote", urls(new, old)).run().await
    };
    for server in [&first, &second] {
        let variables = "rpl_semi_sync_source_timeout = 100, GLOBAL rpl_semi_sync_replica_enabled = 1";
        server.sql(&format!("SET GLOBAL {variables}, GLOBAL rpl_semi_sync_source_enabled = 1")).await?;
    }
    first.write(1).await?;
    promote(&second, &first).await?;
    assert!(!is_semi_sync_on(&second).await?);
    step("rejoin", urls(&first, &second)).run().await?;
    assert_eq!((is_semi_sync_on(&first).await?, is_semi_sync_on(&second).await?), (false, true));
    promote(&first, &second).await?;
    step("rejoin", urls(&second, &first)).run().await?;
    assert_eq!((is_semi_sync_on(&first).await?, is_semi_sync_on(&second).await?), (true, false));

    // The option file does not turn it on, so after a restart it is off by the owner's choice.
    second.kill9();
    second.start().await?;
    promote(&second, &first).await?;
    step("rejoin", urls(&first, &second)).run().await?;
    assert!(!is_semi_sync_on(&second).await?);

    second.sql("CREATE USER copier IDENTIFIED BY 'first'; GRANT REPLICATION SLAVE ON *.* TO copier").await?;
    let rejoin = |server: &Mysql, source: &Mysql, password: &str| {
        let file = dir.path().join(password);
        let replication = json!({ "user": "copier", "password": { "file": file } });
        fleet::two_way::agent::secret_reference(&file, password)?;
        anyhow::Ok(step("rejoin", merged(urls(server, source), json!({ "replication": replication }))))
    };
    first.sql("STOP REPLICA").await?;
    rejoin(&first, &second, "first")?.run().await?;
    assert_eq!(rejoin(&second, &first, "first")?.not_ready_reasons().await, "");
    assert_contains(
        &expect_refused(rejoin(&first, &second, "second")?.apply().await, false)?,
        "keeps its stored password",
    );
    second.write(2).await?;
    wait_for_ids(&first, &[1, 2]).await?;
    second.sql("ALTER USER copier IDENTIFIED BY 'second'").await?;
    assert_contains(&rejoin(&second, &first, "second")?.not_ready_reasons().await, "another replication password");
    rejoin(&first, &second, "second")?.run().await?;
    first.sql("STOP REPLICA; START REPLICA").await?;
    second.write(3).await?;
    wait_for_ids(&first, &[1, 2, 3]).await?;

    step("fence", json!({ "url": second.url() })).run().await?;
    assert!(second.write(4).await.is_err());
    second.sql(&remedy(product)?).await?;
    second.write(4).await?;
    Ok([second, first])
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_gets_its_owners_settings_back() -> Result<()> {
    semi_sync_returns_unless_the_owner_has_changed_it(Product::Mariadb).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_keeps_no_line_of_ours_on_its_primary() -> Result<()> {
    let [primary, replica] = semi_sync_returns_unless_the_owner_has_changed_it(Product::Mysql84).await?;
    assert_eq!(persisted(&primary).await?, [""; 0]);
    assert_contains(&persisted(&replica).await?.concat(), "super_read_only=ON");

    // As 0.5.0 left a promoted server, beside a line of the owner.
    let ours = primary.app_url(true).replace("//app:", "//dr:");
    fleet::servers::mysql::sql(&ours, "SET PERSIST super_read_only = 0; SET PERSIST rpl_semi_sync_source_enabled = 0")
        .await?;
    primary.sql("SET PERSIST read_only = 0").await?;
    replica.sql("STOP REPLICA").await?;
    action("rejoin", json!({ "url": replica.url(), "source": primary.url() })).run().await?;
    assert_eq!(persisted(&primary).await?, ["read_only=OFF"]);
    Ok(())
}
